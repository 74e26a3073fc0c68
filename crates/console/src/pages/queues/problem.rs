//! Names the problem of a queue in a few words, and says how severe it is.

use bascule_api::v1::{QueueProblem, QueueStatus};

use crate::pages::severity::Severity;

/// Returns nothing only for a queue that was checked in full and is in order.
pub(in crate::pages) fn of(status: &QueueStatus) -> Option<(Severity, &'static str)> {
    let Ok(problem) = QueueProblem::try_from(status.problem) else {
        // A newer node has found something that this one has no name for.
        return Some((Severity::Warning, "needs attention"));
    };
    Some(match problem {
        QueueProblem::None if status.notes.is_empty() => return None,
        QueueProblem::None => (Severity::Unchecked, "partly checked"),
        QueueProblem::Unspecified | QueueProblem::Unknown => (Severity::Unchecked, "not checked"),
        QueueProblem::DeadLetters => (Severity::Bad, "dead letters"),
        QueueProblem::NoConsumer => (Severity::Bad, "no consumer"),
        QueueProblem::HandlerFailing => (Severity::Bad, "handler failing"),
        QueueProblem::DeleteDenied => (Severity::Bad, "delete denied"),
        QueueProblem::NotDeleted => (Severity::Warning, "not deleted in time"),
        QueueProblem::ConsumersStuck => (Severity::Bad, "consumers stuck"),
        QueueProblem::ConsumersSlow => (Severity::Warning, "consumers too slow"),
        QueueProblem::KeyUnavailable => (Severity::Bad, "key unavailable"),
        QueueProblem::Full => (Severity::Bad, "full"),
    })
}

/// What to do. Some of the API's advice names commands for what the queue's page already shows or offers.
pub(in crate::pages) fn advice(status: &QueueStatus) -> &str {
    match status.problem() {
        QueueProblem::DeadLetters => {
            "Fix the cause that their errors show. A message without an error has crashed its consumer, timed out, or \
             was done but not deleted, so look in the consumer's log. Then send them back, or purge them if they are done."
        }
        _ => &status.advice,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_check_without_findings_is_in_order() {
        for (problem, notes, expected) in [
            (QueueProblem::None.into(), 0, None),
            (QueueProblem::None.into(), 1, Some(Severity::Unchecked)),
            (QueueProblem::Unknown.into(), 0, Some(Severity::Unchecked)),
            (QueueProblem::Unspecified.into(), 0, Some(Severity::Unchecked)),
            (QueueProblem::ConsumersSlow.into(), 0, Some(Severity::Warning)),
            (QueueProblem::DeadLetters.into(), 1, Some(Severity::Bad)),
            (99, 0, Some(Severity::Warning)),
        ] {
            let status = QueueStatus { problem, notes: vec![String::new(); notes], ..Default::default() };
            assert_eq!(of(&status).map(|(severity, _)| severity), expected, "{problem}");
        }
    }
}
