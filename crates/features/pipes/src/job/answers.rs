//! Decides what the answer of a target means for the records that it was sent.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use serde_json::value::RawValue;

use bascule_model::target::Route;
use bascule_routing::error::EntryError;
use bascule_routing::event_text::EventText;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::job::{Blocked, Setback};
use crate::retries::Failure;

/// Sorts an outcome. What would meet every record alike blocks the pipe, and so uses up no record's retries.
pub(super) fn of_call(outcome: AttemptOutcome, route: Route) -> Result<(), Setback> {
    use DeadLetterCode::{FailedToAssumeRole, NoPermissions, NoResource, ResourceLimitExceeded, Throttling};
    Err(match outcome {
        AttemptOutcome::Accepted | AttemptOutcome::Settled => return Ok(()),
        AttemptOutcome::Failed {
            code: FailedToAssumeRole | NoPermissions | ResourceLimitExceeded | Throttling,
            message,
            quiet_ms,
            ..
        } => Setback::Blocked(Blocked { why: Some(message.to_string()), wait_ms: quiet_ms }),
        AttemptOutcome::Failed { message, retry_after_ms, .. }
        | AttemptOutcome::Unreachable { message, retry_after_ms, .. } => {
            Setback::Failed(Failure { wait_ms: retry_after_ms.unwrap_or(0), ..Failure::temporary(message.to_string()) })
        }
        // A webhook's 404 can be about the record.
        AttemptOutcome::Refused { code: NoPermissions | NoResource, message } if route != Route::Local => {
            Setback::blocked(message.to_string())
        }
        AttemptOutcome::Refused { message, .. } => Setback::unusable(message.to_string()),
        AttemptOutcome::Postponed { is_interrupted: true, .. }
        | AttemptOutcome::Cancelled
        | AttemptOutcome::Undecryptable => Setback::Blocked(Blocked::default()),
        AttemptOutcome::Postponed { message, .. }
        | AttemptOutcome::Forbidden { message, .. }
        | AttemptOutcome::NoKey { message } => Setback::blocked(message),
    })
}

/// Does the same for the error of a built-in bus.
pub(super) fn of_put(error: EntryError) -> Setback {
    match error {
        EntryError::PredecessorFailed { .. } => Setback::NotTried,
        EntryError::Refused(refusal) => Setback::unusable(EventText::of_refusal(&refusal.message).to_string()),
        EntryError::TokenReused(_) | EntryError::TooManyCombinations | EntryError::TooManyMatches { .. } => {
            Setback::unusable(error.to_string())
        }
        EntryError::Internal(_) => Setback::Failed(Failure::temporary(error.to_string())),
        // The key can be another account's.
        EntryError::Key(_) => Setback::blocked("the key of the target bus is disabled or unavailable".to_owned()),
        _ => Setback::blocked(error.to_string()),
    }
}

/// Returns the names in the answer's `batchItemFailures`. `None` if that member is wrong, which fails the whole batch.
pub(super) fn failed_names(answer: &[u8], is_known: impl Fn(&str) -> bool) -> Option<BTreeSet<String>> {
    let answer = answer.strip_prefix("\u{feff}".as_bytes()).unwrap_or(answer);
    let Ok(parsed) = serde_json::from_slice::<Value>(answer) else {
        // A damaged list must not count as a success.
        return (!String::from_utf8_lossy(answer).contains("batchItemFailures")).then(BTreeSet::new);
    };
    let name = |item: &Value| Some(item.get("itemIdentifier")?.as_str().filter(|name| is_known(name))?.to_owned());
    match parsed.get("batchItemFailures") {
        None | Some(Value::Null) => Some(BTreeSet::new()),
        Some(list) => list.as_array()?.iter().map(name).collect(),
    }
}

/// Whether the answer has any `batchItemFailures`. For an enrichment, or a single record, their names do not matter.
pub(super) fn names_failures(answer: &[u8]) -> bool {
    let answer = answer.strip_prefix("\u{feff}".as_bytes()).unwrap_or(answer);
    let members = serde_json::from_slice::<BTreeMap<String, &RawValue>>(answer).unwrap_or_default();
    let list = members.get("batchItemFailures").map(|list| serde_json::from_str::<Vec<&RawValue>>(list.get()));
    list.is_some_and(|list| list.is_ok_and(|list| !list.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_failures_that_cannot_be_trusted_fails_the_batch() {
        for (answer, expected) in [
            ("", Some("")),
            ("OK", Some("")),
            ("null", Some("")),
            (r#"{"batchItemFailures":null}"#, Some("")),
            (r#"{"batchItemFailures":[]}"#, Some("")),
            ("\u{feff}{\"batchItemFailures\":[{\"itemIdentifier\":\"b\"},{\"itemIdentifier\":\"a\"}]}", Some("ab")),
            (r#"{"batchItemFailures":[{"itemIdentifier":"x"}]}"#, None),
            (r#"{"batchItemFailures":[{"itemIdentifier":null}]}"#, None),
            (r#"{"batchItemFailures":[{"id":"a"}]}"#, None),
            (r#"{"batchItemFailures":"a"}"#, None),
            (r#"{"batchItemFailures":[{"itemIdentifier":"a"}"#, None),
        ] {
            let found = failed_names(answer.as_bytes(), |name| ["a", "b"].contains(&name));
            assert_eq!(found.map(String::from_iter).as_deref(), expected, "{answer}");
        }
    }

    #[test]
    fn only_a_list_with_items_names_failures() {
        for (answer, expected) in [
            (r#"{"batchItemFailures":[{"itemIdentifier":"a"}]}"#, true),
            (r#"{"batchItemFailures":[]}"#, false),
            (r#"[{"batchItemFailures":[1]}]"#, false),
            ("batchItemFailures", false),
        ] {
            assert_eq!(names_failures(answer.as_bytes()), expected, "{answer}");
        }
    }

    #[test]
    fn only_what_a_record_can_cause_counts_against_it() {
        let (aws, text) = (Route::Aws { connection: Default::default() }, String::new);
        for (outcome, route, expected) in [
            (AttemptOutcome::failed(DeadLetterCode::Timeout, text()), Route::Local, "retried"),
            (AttemptOutcome::refused(DeadLetterCode::NoResource, text()), Route::Local, "permanent"),
            (AttemptOutcome::refused(DeadLetterCode::NoResource, text()), aws, "blocked"),
            (AttemptOutcome::failed(DeadLetterCode::ResourceLimitExceeded, text()), Route::Local, "blocked"),
            (AttemptOutcome::NoKey { message: text() }, Route::Local, "blocked"),
            (AttemptOutcome::interrupted(), Route::Local, "blocked"),
        ] {
            let found = match of_call(outcome.clone(), route) {
                Err(Setback::Failed(Failure { is_permanent: true, .. })) => "permanent",
                Err(Setback::Failed(_)) => "retried",
                Err(Setback::Blocked(_)) => "blocked",
                _ => "done",
            };
            assert_eq!(found, expected, "{outcome:?}");
        }
    }
}
