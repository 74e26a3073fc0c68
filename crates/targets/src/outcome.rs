//! The outcome of a delivery attempt, with the error details for a dead letter.

use std::fmt::Display;

use bascule_model::arn::Arn;
use bascule_model::uid::ControlIndex;
use bascule_routing::quotas::Exceeded;
use bascule_view::View;

use crate::code::DeadLetterCode;

pub use bascule_routing::event_text::{EventText, Quotation};

/// Ends the finding of a check that passed without seeing anything that stores the events. Such a target is healthy
/// only after a success.
pub const NEEDS_SUCCESS: &str = "Only an event or a test shows whether events arrive.";

const INTERRUPTED: &str = "the target, its permissions or the leader changed while the event waited for a call";

/// The outcome of a delivery attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// The target accepted the event.
    Accepted,
    /// The attempt completed the delivery with its own command, or the delivery was already complete.
    Settled,
    /// The attempt failed and can be retried.
    Failed {
        /// The error code that a dead letter would have.
        code: DeadLetterCode,
        /// The error message.
        message: EventText,
        /// The delay that the target requested before retrying this delivery.
        retry_after_ms: Option<u64>,
        /// The pause that the target requested for all deliveries.
        quiet_ms: u64,
    },
    /// A forwarder's region takes none of its events now. The whole lane waits, and the attempt is not counted.
    Unreachable {
        /// The error code that a dead letter would have.
        code: DeadLetterCode,
        /// The error message.
        message: EventText,
        /// The delay that the region requested.
        retry_after_ms: Option<u64>,
    },
    /// A temporary problem on this node prevented the attempt, which is not counted.
    Postponed {
        /// The error message.
        message: String,
        /// Whether this is [`AttemptOutcome::interrupted`].
        is_interrupted: bool,
    },
    /// The attempt failed permanently.
    Refused {
        /// The error code of the dead letter.
        code: DeadLetterCode,
        /// The error message.
        message: EventText,
    },
    /// A policy currently denies the delivery, so no attempt was made.
    Forbidden {
        /// Whether the denial covers the whole lane.
        scope: DeliveryScope,
        /// The control index of the view that denied the delivery.
        index: ControlIndex,
        /// The reason for the denial.
        message: String,
    },
    /// The target was removed.
    Cancelled,
    /// The event's encrypted frame failed authentication.
    Undecryptable,
    /// The bus's key cannot be used now.
    NoKey {
        /// The key provider's error.
        message: String,
    },
}

/// Whether something applies to a whole lane or to individual deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryScope {
    /// All current and future deliveries to the target.
    Lane,
    /// Single deliveries.
    Single,
}

impl AttemptOutcome {
    /// The receiving account or one of its archives is full. The delivery is tried again, as for a full queue.
    pub(crate) fn over_quota(exceeded: &Exceeded) -> Self {
        Self::failed(DeadLetterCode::ResourceLimitExceeded, exceeded.to_string())
    }

    /// A retryable failure with no delay requested by the target.
    #[must_use]
    pub fn failed(code: DeadLetterCode, message: impl Into<EventText>) -> Self {
        Self::Failed { code, message: message.into(), retry_after_ms: None, quiet_ms: 0 }
    }

    /// A permanent failure.
    #[must_use]
    pub fn refused(code: DeadLetterCode, message: impl Into<EventText>) -> Self {
        Self::Refused { code, message: message.into() }
    }

    /// Makes a forwarder's lane wait, with no delay requested by its region.
    #[must_use]
    pub fn unreachable(code: DeadLetterCode, message: String) -> Self {
        Self::Unreachable { code, message: message.into(), retry_after_ms: None }
    }

    /// A permanent failure because the target or something it needs does not exist.
    #[must_use]
    pub fn missing(what: &str) -> Self {
        Self::refused(DeadLetterCode::NoResource, format!("{what} does not exist"))
    }

    /// The failure for a target that does not exist. If the ARN has the wrong region, the message says so.
    #[must_use]
    pub fn missing_target(view: &View, arn: &Arn, what: &str) -> Self {
        match (arn.scope(), &view.cluster) {
            (Some(scope), Some(cluster)) if scope.region() != cluster.scope.region() => {
                let (given, own) = (scope.region(), cluster.scope.region());
                let message = format!("the target's ARN says {given}, but this cluster is in {own}. Correct the ARN");
                Self::refused(DeadLetterCode::NoResource, message)
            }
            _ => Self::missing(what),
        }
    }

    /// The attempt was cancelled before its call, or its call was dropped with another attempt. Nothing is wrong, so
    /// it can start again at once.
    #[must_use]
    pub fn interrupted() -> Self {
        Self::Postponed { message: INTERRUPTED.to_owned(), is_interrupted: true }
    }

    /// The attempt does not count, and is repeated later.
    pub fn postponed(message: impl Into<String>) -> Self {
        Self::Postponed { message: message.into(), is_interrupted: false }
    }

    /// The message of a failure, which may quote the event.
    pub const fn failure_message(&mut self) -> Option<&mut EventText> {
        match self {
            Self::Failed { message, .. } | Self::Unreachable { message, .. } | Self::Refused { message, .. } => {
                Some(message)
            }
            _ => None,
        }
    }

    /// Whether this is [`AttemptOutcome::interrupted`].
    #[must_use]
    pub const fn is_interrupted(&self) -> bool {
        matches!(self, Self::Postponed { is_interrupted: true, .. })
    }

    /// A temporary problem on this node. The cause is only logged, because users can read dead letters.
    pub fn internal(why: impl Display) -> Self {
        tracing::warn!(%why, "delivery attempt postponed because of a problem on this node");
        Self::postponed("internal error; see the node's log")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bascule_model::arn::Scope;
    use bascule_model::id::ClusterId;
    use bascule_model::limits::Quotas;
    use bascule_model::name::AccountId;
    use bascule_statemachine::control::topology::Cluster;

    use super::*;

    /// `PutTargets` rejects an ARN of another region, but earlier versions stored it.
    #[test]
    fn a_stored_target_in_another_region_is_explained() {
        let mut view = View::default();
        view.cluster = Some(Arc::new(Cluster {
            id: ClusterId([1; 16]),
            scope: Scope::new("aws", "us-east-1", AccountId::parse("000000000000").unwrap()).unwrap(),
            groups: Vec::new(),
            layout: Default::default(),
            quotas: Quotas::default(),
            time_ms: 0,
            placement: ControlIndex(0),
            level: 0,
            level_build: String::new(),
            rotation: Default::default(),
            ordering_since_ms: 0,
            ordering_secret: None,
        }));
        for (region, message) in [
            ("eu-west-1", "the target's ARN says eu-west-1, but this cluster is in us-east-1. Correct the ARN"),
            ("us-east-1", "queue `q` does not exist"),
        ] {
            let arn = Arn::parse("Arn", &format!("arn:aws:sqs:{region}:000000000000:q")).unwrap();
            let expected = AttemptOutcome::refused(DeadLetterCode::NoResource, message.to_owned());
            assert_eq!(AttemptOutcome::missing_target(&view, &arn, "queue `q`"), expected);
        }
    }
}
