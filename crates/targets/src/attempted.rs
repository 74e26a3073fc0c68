//! How an attempt to deliver went, with what a dead letter would say of it.

use std::fmt::Display;

use bascule_model::arn::Arn;
use bascule_model::uid::ControlIndex;
use bascule_routing::view::View;

use crate::code::Code;

/// How an attempt went.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attempted {
    /// The target took it.
    Taken,
    /// It ended by a command that the attempt proposed itself, or had ended before.
    Settled,
    /// It failed in a way that may pass.
    Failed {
        /// The error code that a dead letter would have.
        code: Code,
        /// What happened.
        message: String,
        /// What the target asked for, for this delivery.
        retry_after_ms: Option<u64>,
        /// And for all that it is sent.
        quiet_ms: u64,
    },
    /// It was not made, by a fault of this node that may pass: it is no attempt.
    Held {
        /// What happened.
        message: String,
    },
    /// It failed in a way that will not pass.
    Refused {
        /// The error code of the dead letter.
        code: Code,
        /// What happened.
        message: String,
    },
    /// It was not made: a policy refuses it, which may pass.
    Forbidden {
        /// What is refused.
        scope: Scope,
        /// By the view of this index.
        index: ControlIndex,
        /// Why.
        message: String,
    },
    /// The target was removed.
    Cancelled,
    /// The event's frame is not what was sealed.
    Undecryptable,
    /// The bus's key cannot be used now.
    NoKey {
        /// What the provider said.
        message: String,
    },
}

/// Whether a whole lane is meant, or single deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Everything that is owed to the target, now and later.
    Lane,
    /// Single deliveries.
    Single,
}

impl Attempted {
    /// A failure that may pass, after which the target asks for nothing.
    #[must_use]
    pub const fn failed(code: Code, message: String) -> Self {
        Self::Failed { code, message, retry_after_ms: None, quiet_ms: 0 }
    }

    /// The target, or what it needs, does not exist: no retry changes that.
    #[must_use]
    pub fn missing(what: &str) -> Self {
        Self::Refused { code: Code::NoResource, message: format!("{what} does not exist") }
    }

    /// The resource that a target's ARN names was not found. Says so if the cause is the ARN's region.
    #[must_use]
    pub fn missing_target(view: &View, arn: &Arn, what: &str) -> Self {
        match (arn.scope(), &view.cluster) {
            (Some(scope), Some(cluster)) if scope.region() != cluster.scope.region() => {
                let (given, own) = (scope.region(), cluster.scope.region());
                let message = format!("the target's ARN says {given}, but this cluster is in {own}. Correct the ARN");
                Self::Refused { code: Code::NoResource, message }
            }
            _ => Self::missing(what),
        }
    }

    /// A fault of this node, which may pass. What it is goes to the log alone: a dead letter is read by others.
    pub fn internal(why: impl Display) -> Self {
        tracing::warn!(%why, "an attempt was not made");
        Self::Held { message: "a fault of this node, see its log".to_owned() }
    }
}
