//! All reasons for refusing a call, which `ingress` maps to API errors.

use std::fmt;

use crate::cause::Cause;
use crate::limits::FAULT_VALUE_LIMIT_CHARS;
use crate::uid::ControlIndex;

/// The type of resource that an error concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The cluster itself.
    Cluster,
    /// An event bus.
    Bus,
    /// A rule.
    Rule,
    /// A rule's target.
    Target,
    /// A connection.
    Connection,
    /// An API destination.
    Destination,
    /// A built-in queue.
    Queue,
    /// An event.
    Event,
    /// A data key.
    DataKey,
    /// A deleted resource, identified by its uid.
    Tombstone,
    /// The organization.
    Organization,
    /// An organizational unit.
    Unit,
    /// An account.
    Account,
    /// A role.
    Role,
    /// A user.
    User,
    /// A policy: managed, inline, or of a resource.
    Policy,
    /// A version of a managed policy.
    PolicyVersion,
    /// A certificate identity of a user.
    Identity,
    /// An access key of a user.
    AccessKey,
    /// A node of the cluster.
    Node,
    /// A join token.
    JoinToken,
    /// A resource handled by the generic resource code; its name includes its type.
    Resource,
}

impl Kind {
    /// Every kind, in declaration order.
    pub const ALL: [Self; 22] = [
        Self::Cluster,
        Self::Bus,
        Self::Rule,
        Self::Target,
        Self::Connection,
        Self::Destination,
        Self::Queue,
        Self::Event,
        Self::DataKey,
        Self::Tombstone,
        Self::Organization,
        Self::Unit,
        Self::Account,
        Self::Role,
        Self::User,
        Self::Policy,
        Self::PolicyVersion,
        Self::Identity,
        Self::AccessKey,
        Self::Node,
        Self::JoinToken,
        Self::Resource,
    ];

    /// The name used in messages.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Bus => "event bus",
            Self::Rule => "rule",
            Self::Target => "target",
            Self::Connection => "connection",
            Self::Destination => "api destination",
            Self::Queue => "queue",
            Self::Event => "event",
            Self::DataKey => "data key",
            Self::Tombstone => "tombstone",
            Self::Organization => "organization",
            Self::Unit => "organizational unit",
            Self::Account => "account",
            Self::Role => "role",
            Self::User => "user",
            Self::Policy => "policy",
            Self::PolicyVersion => "policy version",
            Self::Identity => "certificate identity",
            Self::AccessKey => "access key",
            Self::Node => "node",
            Self::JoinToken => "join token",
            Self::Resource => "resource",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.word())
    }
}

/// Why a call was refused. A refused call has no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The resource does not exist, or the caller is not allowed to see it.
    #[error("{kind} `{name}` does not exist")]
    NotFound {
        /// The resource type.
        kind: Kind,
        /// The name given.
        name: String,
    },
    /// A resource with that name already exists.
    #[error("{kind} `{name}` already exists")]
    AlreadyExists {
        /// The resource type.
        kind: Kind,
        /// The resource name.
        name: String,
    },
    /// A quota would be exceeded.
    #[error("{limit} would be `{value}`, the limit is {max}")]
    LimitExceeded {
        /// The quota's name, such as `rules per bus`.
        limit: String,
        /// The value that would result.
        value: u64,
        /// The maximum allowed.
        max: u64,
    },
    /// A field's value is invalid.
    #[error("{field} `{value}` is refused: {reason}")]
    Invalid {
        /// The field, as the API names it.
        field: String,
        /// The constraint that the value violates.
        reason: String,
        /// The value, cut to [`FAULT_VALUE_LIMIT_CHARS`].
        value: String,
        /// The cause, if some code acts on it.
        cause: Option<Cause>,
    },
    /// An event pattern does not compile.
    #[error("event pattern is refused: {reason}")]
    InvalidPattern {
        /// The compiler's message, with the location in the pattern.
        reason: String,
    },
    /// The resource's state does not allow the call.
    #[error("{kind} `{name}` {reason}")]
    InvalidState {
        /// The resource type.
        kind: Kind,
        /// The resource name.
        name: String,
        /// The obstacle, worded to follow the resource's name, such as `still has rules`.
        reason: String,
        /// The cause, if some code acts on it.
        cause: Option<Cause>,
    },
    /// The resource changed since the caller read it, or keeps changing.
    #[error("{kind} `{name}` was changed by another call")]
    ConcurrentModification {
        /// The resource type.
        kind: Kind,
        /// The resource name.
        name: String,
    },
    /// Permissions may have changed since the call was authorized. It must be authorized again at `index`.
    #[error("permissions changed at control index `{index}`, after the call was authorized")]
    Conflict {
        /// The index at which to authorize again.
        index: ControlIndex,
    },
    /// The request id was already used for a different request.
    #[error("request id `{request_id}` was used for another request")]
    RequestReused {
        /// The id.
        request_id: String,
    },
    /// The caller lacks permission.
    #[error("access denied: {reason}")]
    AccessDenied {
        /// The explanation that is safe to show to the caller.
        reason: String,
    },
    /// Too many calls.
    #[error("too many calls, try again in {retry_after_ms} ms")]
    Throttled {
        /// The delay before retrying, in milliseconds.
        retry_after_ms: u64,
    },
    /// A temporary failure; a retry may succeed.
    #[error("not available: {reason}")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// An internal error. The node's log has the details.
    #[error("internal failure: {reason}")]
    Internal {
        /// A short description that contains no user data.
        reason: String,
    },
}

impl Fault {
    /// Creates a [`Fault::Invalid`], truncating the value.
    #[must_use]
    pub fn invalid(field: impl Into<String>, reason: impl Into<String>, value: &str) -> Self {
        Self::Invalid {
            field: field.into(),
            reason: reason.into(),
            value: value.chars().take(FAULT_VALUE_LIMIT_CHARS).collect(),
            cause: None,
        }
    }

    /// Creates a [`Fault::InvalidState`].
    #[must_use]
    pub fn invalid_state(kind: Kind, name: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::InvalidState { kind, name: name.into(), reason: reason.into(), cause: None }
    }

    /// Sets the cause of a [`Fault::Invalid`] or [`Fault::InvalidState`].
    #[must_use]
    pub fn because(mut self, new: impl Into<Option<Cause>>) -> Self {
        if let Self::Invalid { cause, .. } | Self::InvalidState { cause, .. } = &mut self {
            *cause = new.into();
        }
        self
    }

    /// Returns the cause, if it has one.
    #[must_use]
    pub const fn cause(&self) -> Option<Cause> {
        if let Self::Invalid { cause, .. } | Self::InvalidState { cause, .. } = self { *cause } else { None }
    }

    /// Creates a [`Fault::NotFound`].
    #[must_use]
    pub fn not_found(kind: Kind, name: impl Into<String>) -> Self {
        Self::NotFound { kind, name: name.into() }
    }

    /// Creates a [`Fault::AlreadyExists`].
    #[must_use]
    pub fn already_exists(kind: Kind, name: impl Into<String>) -> Self {
        Self::AlreadyExists { kind, name: name.into() }
    }

    /// Creates a [`Fault::LimitExceeded`].
    #[must_use]
    pub fn limit(limit: &str, value: impl Into<u64>, max: impl Into<u64>) -> Self {
        Self::LimitExceeded { limit: limit.to_owned(), value: value.into(), max: max.into() }
    }

    /// Refuses `text` if it has more than `max` characters.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn check_max_chars(field: &str, text: &str, max: usize) -> Result<(), Self> {
        if text.chars().count() > max {
            return Err(Self::invalid(field, format!("it must have at most {max} characters"), text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_field_limit_and_value() {
        let long = "x".repeat(999);
        for (fault, message) in [
            (Fault::not_found(Kind::Bus, "b"), "event bus `b` does not exist".to_owned()),
            (Fault::already_exists(Kind::Rule, "r"), "rule `r` already exists".to_owned()),
            (
                Fault::limit("rules per bus", 301_u32, 300_u32),
                "rules per bus would be `301`, the limit is 300".to_owned(),
            ),
            (Fault::invalid("Name", "why", &long), format!("Name `{}` is refused: why", "x".repeat(128))),
            (Fault::Throttled { retry_after_ms: 7 }, "too many calls, try again in 7 ms".to_owned()),
        ] {
            assert_eq!(fault.to_string(), message);
        }
        assert_eq!(Fault::check_max_chars("D", "äöü", 3), Ok(()));
        assert!(Fault::check_max_chars("D", "äöü", 2).is_err());
    }
}
