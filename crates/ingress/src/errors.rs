//! Maps all internal errors to API errors.

use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::{MessageForm, Refusal};
use bascule_model::cause::Cause;
use bascule_model::event::EntryCode;
use bascule_model::fault::{Fault, Kind};
use bascule_model::older_sentences;
use bascule_pattern::Invalid;
use bascule_policy::error::InvalidPolicy;
use bascule_policy::limits::REPEATED_VALUE_MAX_CHARS;
use bascule_routing::error::{EntryError, Error as PutError, PayloadCryptoError};
use bascule_routing::quotas::Exceeded;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_view::keys::{KeyError, KeyProblem};

use crate::limits::{BUSY_RETRY_MS, FULL_RETRY_MS};

/// What errors call a customer-managed key.
pub const ENCRYPTION_KEY: &str = "encryption key";

/// Maps an error from model validation or the control state machine.
pub fn fault(fault: Fault) -> Refusal {
    let fault = older_sentences::reword(fault);
    let text = fault.to_string();
    match fault {
        Fault::NotFound { kind, name } => of(Reason::ResourceNotFound, text, kind, name),
        Fault::AlreadyExists { kind, name } => of(Reason::ResourceAlreadyExists, text, kind, name),
        Fault::LimitExceeded { limit, value, max } => Refusal::new(Reason::LimitExceeded, text.clone())
            .with_metadata("limit", limit.clone())
            .with_metadata("value", value.to_string())
            .with_metadata("max", max.to_string())
            .with_quota(limit, text),
        Fault::Invalid { field, reason, value, cause } => invalid(&field, &reason, &value, cause, text),
        Fault::InvalidPattern { reason } => {
            let message = format!("Event pattern is not valid. Reason: {reason}");
            Refusal::new(Reason::EventPatternInvalid, message.clone()).with_field("event_pattern", message)
        }
        Fault::InvalidState { kind, name, cause, .. } => {
            let reason = match kind {
                // For an archive, programs written against earlier releases expect the next reason.
                Kind::Bus if cause == Some(Cause::BusInUse) => Reason::ResourceInUse,
                Kind::Bus if cause.is_some() => Reason::BusHasRules,
                Kind::Rule => Reason::RuleHasTargets,
                // For these kinds, the only invalid state is being in use.
                Kind::Connection | Kind::Resource => Reason::ResourceInUse,
                _ => Reason::InvalidState,
            };
            of(reason, text, kind, name).because(cause)
        }
        Fault::ConcurrentModification { kind, name } => of(Reason::ConcurrentModification, text, kind, name),
        Fault::Conflict { .. } => Refusal::new(Reason::ConcurrentModification, text),
        Fault::RequestReused { request_id } => Refusal::new(Reason::RequestIdReused, text.clone())
            .with_metadata("request_id", request_id)
            .with_field("request_id", text),
        Fault::AccessDenied { .. } => Refusal::new(Reason::AccessDenied, text),
        Fault::Throttled { retry_after_ms } => {
            Refusal::new(Reason::Throttled, text).with_retry_after(Duration::from_millis(retry_after_ms))
        }
        Fault::Unavailable { .. } => Refusal::new(Reason::NoLeader, text),
        Fault::Internal { reason } => internal(&reason),
    }
}

fn of(reason: Reason, text: String, kind: Kind, name: String) -> Refusal {
    Refusal::new(reason, text).with_metadata("name", name.clone()).with_resource(kind.word(), name)
}

fn invalid(field: &str, reason: &str, value: &str, cause: Option<Cause>, text: String) -> Refusal {
    let code = match field {
        "ScheduleExpression" => Reason::ScheduleInvalid,
        _ if cause == Some(Cause::EntriesTooLarge) => Reason::RequestTooLarge,
        _ => Reason::ValidationFailed,
    };
    // A reason that starts with a capital letter is a complete message, usually AWS's own, and gets no prefix.
    let own = reason.starts_with(|first: char| first.is_ascii_uppercase());
    let message = match value {
        _ if own => reason.to_owned(),
        // The value is absent, or withheld as too long or secret.
        "" => format!("{field} is refused: {reason}"),
        _ => text,
    };
    let form = if own { MessageForm::Free } else { MessageForm::Field };
    let refusal = Refusal { cause, form, ..Refusal::new(code, message.clone()) };
    let refusal = refusal.with_field(field, message).with_metadata("field", field);
    if value.is_empty() { refusal } else { refusal.with_metadata("value", value) }
}

/// Returns the error for an invalid field.
pub fn field(field: &str, reason: impl Into<String>, value: &str) -> Refusal {
    fault(Fault::invalid(field, reason, value))
}

/// Maps an invalid pattern to EventBridge's message, adding the exceeded limit if there is one.
pub fn pattern(why: &Invalid) -> Refusal {
    let refusal = fault(Fault::InvalidPattern { reason: why.to_string() });
    let Some(excess) = why.excess() else { return refusal };
    refusal
        .with_field("event_pattern", excess.to_string())
        .with_metadata("field", excess.field.clone())
        .with_metadata("value", excess.found.to_string())
        .with_metadata("limit", excess.limit.to_string())
}

/// Maps an invalid policy, with the location, offending value and limit as metadata.
pub fn policy(field: &str, why: &InvalidPolicy) -> Refusal {
    let text = why.to_string();
    let reason = match why {
        InvalidPolicy::TooLarge { .. } => Reason::PolicyTooLong,
        _ => Reason::PolicyInvalid,
    };
    let refusal = Refusal::new(reason, text.clone()).with_field(field, text).with_metadata("field", field);
    match why {
        InvalidPolicy::Json { at, .. } => refusal.with_metadata("place", format!("byte {at}")),
        InvalidPolicy::TooDeep { at, limit } => {
            refusal.with_metadata("place", format!("byte {at}")).with_metadata("limit", limit.to_string())
        }
        InvalidPolicy::TooLarge { found, unit, limit, .. } => refusal
            .with_metadata("value", found.to_string())
            .with_metadata("limit", limit.to_string())
            .with_metadata("unit", *unit),
        InvalidPolicy::Repeated { path, element } | InvalidPolicy::Unknown { path, element, .. } => {
            refusal.with_metadata("place", path).with_metadata("value", element)
        }
        InvalidPolicy::Missing { path, element } | InvalidPolicy::Misplaced { path, element, .. } => {
            refusal.with_metadata("place", path).with_metadata("value", *element)
        }
        InvalidPolicy::Value { path, found, .. } => refusal.with_metadata("place", path).with_metadata("value", found),
    }
}

/// Returns the error for a well-formed policy with a value that is not allowed for its resource.
pub fn policy_value(field: &str, place: &str, found: &str, reason: &str) -> Refusal {
    let found = found.chars().take(REPEATED_VALUE_MAX_CHARS).collect();
    policy(field, &InvalidPolicy::Value { path: place.to_owned(), found, reason: reason.to_owned() })
}

/// Logs the cause of an internal error and returns a generic error that does not reveal it.
pub fn internal(why: &str) -> Refusal {
    tracing::error!(%why, "internal error while handling a request");
    Refusal::new(Reason::Internal, "internal error; see this node's log for the cause")
}

/// Returns the error for a view that did not reach the required index in time.
pub fn stale() -> Refusal {
    let retry = Duration::from_millis(BUSY_RETRY_MS);
    Refusal::new(Reason::StaleView, "this node has not caught up with the latest configuration change; try again")
        .with_retry_after(retry)
}

/// Maps a failed proposal.
pub fn proposal_error(error: &ProposeError) -> Refusal {
    let text = error.to_string();
    let retry = Duration::from_millis(BUSY_RETRY_MS);
    match error {
        ProposeError::NotLeading { .. } => Refusal::new(Reason::NoLeader, text).with_retry_after(retry),
        ProposeError::Busy { .. } => Refusal::new(Reason::Overloaded, text).with_retry_after(retry),
        ProposeError::NoSpace { shortage, .. } => {
            let retry = Duration::from_millis(FULL_RETRY_MS);
            let refusal = Refusal::new(
                Reason::StorageFull,
                format!("{text}; free some disk space on that node, or try again later"),
            );
            refusal.with_metadata("node", shortage.node.0.to_string()).with_retry_after(retry)
        }
        ProposeError::TooLarge { bytes, limit_bytes, .. } => Refusal::new(Reason::RequestTooLarge, text.clone())
            .with_metadata("value", bytes.to_string())
            .with_metadata("limit", limit_bytes.to_string()),
        ProposeError::FeatureNotReady { level, needed, .. } => Refusal::new(Reason::FeatureNotReady, text)
            .with_metadata("level", level.to_string())
            .with_metadata("needed_level", needed.to_string()),
        ProposeError::Unknown { .. } => Refusal::new(Reason::OutcomeUnknown, text),
    }
}

/// Maps a failed leader query.
pub fn query_error(error: &LeaderQueryError) -> Refusal {
    match error {
        LeaderQueryError::Propose(error) => proposal_error(error),
        LeaderQueryError::NoLeader { .. } => Refusal::new(Reason::NoLeader, error.to_string()),
        LeaderQueryError::Behind { .. } => stale(),
        LeaderQueryError::NoQueue => Refusal::new(Reason::ResourceNotFound, error.to_string()),
        LeaderQueryError::Tables(_) | LeaderQueryError::Rows { .. } => internal(&error.to_string()),
    }
}

/// Maps an encryption or decryption failure.
pub fn crypto_error(error: &PayloadCryptoError) -> Refusal {
    error.key_error().map_or_else(|| internal(&error.to_string()), |error| key_error(&error))
}

/// Maps a key that cannot be used.
pub fn key_error(error: &KeyError) -> Refusal {
    let refusal = Refusal::new(key_reason(error), error.to_string()).with_metadata("key", error.key.clone());
    refusal.with_resource(ENCRYPTION_KEY, error.key.clone())
}

/// Clients should retry only if the problem can end without the key's owner.
const fn key_reason(error: &KeyError) -> Reason {
    match error.problem {
        KeyProblem::Unavailable => Reason::KeyUnavailable,
        KeyProblem::Disabled | KeyProblem::Destroyed => Reason::InvalidState,
    }
}

/// Maps the failure of a whole PutEvents request.
pub fn put(error: PutError) -> Refusal {
    match error {
        PutError::Fault(inner) => fault(inner),
        PutError::Stale { .. } => stale(),
        PutError::NotInitialised => Refusal::new(Reason::NoLeader, error.to_string()),
    }
}

/// Maps the failure of one PutEvents entry.
pub const fn entry(error: &EntryError) -> Reason {
    match error {
        EntryError::Refused(refusal) => match refusal.code {
            EntryCode::InvalidArgument => Reason::EntryInvalid,
            EntryCode::MalformedDetail => Reason::EntryDetailMalformed,
            EntryCode::SchemaViolated => Reason::EntrySchemaViolated,
            EntryCode::NotAuthorizedForSource => Reason::EntrySourceReserved,
            EntryCode::InternalFailure => Reason::Internal,
            EntryCode::Throttling => Reason::Throttled,
        },
        EntryError::Denied(_) => Reason::AccessDenied,
        EntryError::TokenReused(_) => Reason::EntryTokenReused,
        // Clients then repeat both entries, without having to know their keys.
        EntryError::PredecessorFailed { is_temporary: true, .. } => Reason::Throttled,
        EntryError::PredecessorFailed { .. } => Reason::EntryPredecessorFailed,
        EntryError::NeedsUpgrade(_) => Reason::FeatureNotReady,
        EntryError::NoBus(_) => Reason::ResourceNotFound,
        EntryError::TooManyCombinations | EntryError::TooManyMatches { .. } => Reason::EntryInvalid,
        EntryError::Key(error) => key_reason(error),
        EntryError::Busy => Reason::Overloaded,
        EntryError::StorageFull(_) => Reason::StorageFull,
        EntryError::Quota(Exceeded::EventsPerSecond(..) | Exceeded::DeduplicationIds) => Reason::Throttled,
        EntryError::Quota(Exceeded::DiskShare(_)) => Reason::StorageFull,
        EntryError::Quota(_) => Reason::LimitExceeded,
        EntryError::NoLeader => Reason::NoLeader,
        EntryError::Unknown => Reason::OutcomeUnknown,
        EntryError::Internal(_) => Reason::Internal,
    }
}

/// Maps a failed write that fails the whole call.
pub fn write_error(error: &EntryError) -> Refusal {
    match error {
        EntryError::Internal(why) => internal(why),
        EntryError::Key(error) => key_error(error),
        EntryError::Busy => {
            Refusal::new(Reason::Overloaded, error.to_string()).with_retry_after(Duration::from_millis(BUSY_RETRY_MS))
        }
        EntryError::Quota(exceeded) => {
            let refusal = Refusal::new(entry(error), error.to_string())
                .with_quota(exceeded.name(), error.to_string())
                .with_metadata("quota", exceeded.name());
            if let Exceeded::EventsPerSecond(.., wait) = exceeded { refusal.with_retry_after(*wait) } else { refusal }
        }
        _ => Refusal::new(entry(error), error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bus_in_use_keeps_the_reason_of_earlier_releases() {
        for (cause, expected) in [
            (Cause::BusHasRules, Reason::BusHasRules),
            (Cause::BusHasArchive, Reason::BusHasRules),
            (Cause::BusInUse, Reason::ResourceInUse),
        ] {
            let refusal = fault(Fault::invalid_state(Kind::Bus, "b", "is in use").because(cause));
            assert_eq!((refusal.reason, refusal.cause), (expected, Some(cause)));
        }
    }

    #[test]
    fn conflicting_settings_of_a_bus_do_not_blame_its_rules() {
        assert_eq!(fault(Fault::invalid_state(Kind::Bus, "b", "cannot have both")).reason, Reason::InvalidState);
    }
}
