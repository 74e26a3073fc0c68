//! Tells from a response or an error whether an event is stored, is not, or may be.

use bascule_api::client::retry::{Repeat, Schedule};
use bascule_api::error::Error;
use bascule_api::reasons::{Again, Reason};
use bascule_api::status::Refusal;
use bascule_api::v1::PutEventsResponse;
use tonic::Status;

use super::SentEvent;
use crate::ledger::PutStatus;

/// The reason of a put that reached no node.
pub const NO_CONNECTION: &str = "no connection";

/// The reason of a put whose sender has set no outcome.
pub const NO_RESULT: &str = "no result";

/// Whether a put rejected for this reason may be retried later or on another node.
#[must_use]
pub fn is_retryable(reason: &str) -> bool {
    reason == NO_CONNECTION || Reason::from_name(reason).is_some_and(|reason| reason.again() == Again::Later)
}

/// Gives each event the outcome of its entry.
pub fn set_each(events: &mut [SentEvent], response: &PutEventsResponse) {
    for (at, event) in events.iter_mut().enumerate() {
        event.put.fate = response
            .entries
            .get(at)
            .map_or_else(|| of_entry("", "no entry"), |it| of_entry(&it.event_id, &it.error_code));
    }
}

/// Gives all events the outcome of their call.
pub fn set_all(events: &mut [SentEvent], fate: &PutStatus) {
    events.iter_mut().for_each(|event| event.put.fate.clone_from(fate));
}

/// The outcome of an entry, from the event id and error code of its result.
#[must_use]
pub fn of_entry(id: &str, code: &str) -> PutStatus {
    match Reason::from_name(code) {
        _ if !id.is_empty() => PutStatus::Acknowledged(id.to_owned()),
        // These have an unknown outcome, even though they are not marked so.
        None | Some(Reason::Cancelled | Reason::Internal) => PutStatus::Unknown(code.to_owned()),
        Some(reason) if reason.again() == Again::Unknown => PutStatus::Unknown(code.to_owned()),
        Some(_) => PutStatus::Refused(code.to_owned()),
    }
}

/// The outcome of a call of one node that failed.
#[must_use]
pub fn of_status(status: &Status) -> PutStatus {
    match Refusal::from_status(status) {
        Ok(refusal) => of_entry("", refusal.reason.name()),
        // The client's retry policy knows which transport errors come before a call is processed.
        Err(_) if Schedule::default().wait(1, Repeat::IfRefused, status, 0).is_some() => {
            PutStatus::Refused(NO_CONNECTION.to_owned())
        }
        Err(_) => PutStatus::Unknown(format!("{:?}: {}", status.code(), status.message())),
    }
}

/// The outcome of a call that failed in the client library.
#[must_use]
pub fn of_error(error: &Error) -> PutStatus {
    match error {
        Error::Refused(refusal) => of_entry("", refusal.reason.name()),
        Error::Unreachable { .. } | Error::Silent { .. } => PutStatus::Refused(NO_CONNECTION.to_owned()),
        Error::Deadline { .. } => PutStatus::Unknown("no answer in time".to_owned()),
        other => PutStatus::Unknown(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_definitely_unwritten_puts_are_retried() {
        let word = |told: PutStatus| match told {
            PutStatus::Acknowledged(_) => "acknowledged",
            PutStatus::Refused(why) if is_retryable(&why) => "again",
            PutStatus::Refused(_) => "refused",
            PutStatus::Unknown(_) => "unknown",
        };
        for (id, code, told) in [
            ("a", "", "acknowledged"),
            ("", "NO_LEADER", "again"),
            ("", "STALE_VIEW", "again"),
            ("", "OUTCOME_UNKNOWN", "unknown"),
            ("", "CANCELLED", "unknown"),
            ("", "INTERNAL", "unknown"),
            ("", "ACCESS_DENIED", "refused"),
            ("", "SOMETHING_NEWER", "unknown"),
        ] {
            assert_eq!(word(of_entry(id, code)), told, "{id} {code}");
        }
        let broken = Error::Foreign { code: tonic::Code::Unavailable, message: "connection reset".to_owned() };
        assert_eq!(word(of_error(&broken)), "unknown");
        assert_eq!(word(of_error(&Error::Deadline { deadline_ms: 1 })), "unknown");
        assert_eq!(word(of_error(&Error::Silent { endpoint: String::new(), deadline_ms: 1 })), "again");
    }
}
