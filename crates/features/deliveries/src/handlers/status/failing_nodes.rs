//! Finds the nodes whose calls to a target fail while those of other nodes succeed.

use std::collections::BTreeSet;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::query::{LastAttempts, TargetBacklog};
use bascule_targets::code::DeadLetterCode;

/// A target that limits all nodes together refuses each for shorter times than this.
const THROTTLED_LIMIT_MS: u64 = 60_000;
/// A target that refuses events for their content rarely refuses this many in a row on one node only.
const REFUSED_LIMIT_CALLS: u32 = 10;
const SAME_TIME_MS: u64 = 60_000;

/// Returns the groups whose leader has another node call the target, is the only one that it refuses, or has not reached
/// it since their oldest event came while another leader has. A leader reports its attempts for all its groups together.
pub(super) fn cut_off_groups(groups: &[(GroupId, TargetBacklog)]) -> BTreeSet<GroupId> {
    let attempts = groups.iter().filter_map(|(_, group)| group.last_attempts.as_ref());
    let working = attempts.clone().filter(|last| last.succeeded_ms > last.failed_ms);
    let reached_ms = working.map(|last| last.succeeded_ms).max().unwrap_or(0);
    let is_cut_off = |group: &TargetBacklog| {
        group.last_attempts.as_ref().is_some_and(|last| {
            let code = DeadLetterCode::parse(&last.error_code);
            let has_no_connection = last.is_breaker_open
                || matches!(code, Some(DeadLetterCode::ConnectionFailure | DeadLetterCode::NoPermissions));
            let waits = last.succeeded_ms < group.oldest_ms.min(last.failed_ms) && group.oldest_ms <= reached_ms;
            let is_throttled = code == Some(DeadLetterCode::Throttling)
                && last.failed_ms.min(reached_ms).saturating_sub(group.oldest_ms) >= THROTTLED_LIMIT_MS;
            last.is_relayed
                || is_refused_alone(last, attempts.clone())
                || ((has_no_connection || is_throttled) && waits)
        })
    };
    groups.iter().filter(|(_, group)| is_cut_off(group)).map(|(id, _)| *id).collect()
}

fn is_refused_alone<'a>(last: &LastAttempts, mut all: impl Iterator<Item = &'a LastAttempts>) -> bool {
    let has_lasted = match DeadLetterCode::parse(&last.error_code) {
        Some(DeadLetterCode::SdkClientError | DeadLetterCode::NoResource) => {
            last.failures_in_a_row >= REFUSED_LIMIT_CALLS
        }
        Some(DeadLetterCode::Throttling) => last.failed_ms.saturating_sub(last.failing_since_ms) >= THROTTLED_LIMIT_MS,
        _ => false,
    };
    // A much later success, or one after the same answer, only shows that the target has recovered.
    let was_spared = |other: &LastAttempts| {
        (last.failing_since_ms..=last.failed_ms.saturating_add(SAME_TIME_MS)).contains(&other.succeeded_ms)
            && (other.failed_ms < last.failing_since_ms || other.error_code != last.error_code)
    };
    has_lasted && last.failures_in_a_row > 0 && all.any(was_spared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_blamed_only_if_another_has_delivered_since_its_events_wait() {
        let group = |(succeeded_ms, failed_ms, code): (u64, u64, &str), oldest_ms| {
            let last = LastAttempts { succeeded_ms, failed_ms, error_code: code.to_owned(), ..LastAttempts::default() };
            TargetBacklog { oldest_ms, last_attempts: Some(last), ..TargetBacklog::default() }
        };
        for (own, oldest_ms, other, is_blamed) in [
            ((0, 9, "CONNECTION_FAILURE"), 5, (6, 0, ""), true),
            ((4, 9, "NO_PERMISSIONS"), 5, (8, 7, "TIMEOUT"), true),
            ((0, 70_000, "THROTTLING"), 5, (65_000, 0, ""), true),
            ((0, 50_000, "THROTTLING"), 5, (65_000, 0, ""), false),
            ((0, 70_000, "THROTTLING"), 5, (6, 0, ""), false),
            ((0, 9, "ERROR_FROM_TARGET"), 5, (6, 0, ""), false),
            ((0, 9, "CONNECTION_FAILURE"), 5, (4, 0, ""), false),
            ((0, 9, "CONNECTION_FAILURE"), 5, (6, 8, "CONNECTION_FAILURE"), false),
            ((7, 9, "CONNECTION_FAILURE"), 5, (6, 0, ""), false),
            ((0, 9, "CONNECTION_FAILURE"), 0, (6, 0, ""), false),
        ] {
            let groups = [(GroupId(1), group(own, oldest_ms)), (GroupId(2), group(other, 0))];
            assert_eq!(cut_off_groups(&groups).len(), usize::from(is_blamed), "{own:?} {oldest_ms} {other:?}");
        }
    }

    #[test]
    fn a_refused_node_is_blamed_only_if_another_was_not_refused_at_that_time() {
        for (code, failures_in_a_row, (failing_since_ms, failed_ms), other, is_blamed) in [
            ("SDK_CLIENT_ERROR", 10, (5, 9), (6, 0, ""), true),
            ("NO_RESOURCE", 10, (5, 9), (8, 7, "TIMEOUT"), true),
            ("NO_RESOURCE", 10, (5, 9), (11, 7, "NO_RESOURCE"), false),
            ("NO_RESOURCE", 10, (5, 9), (70_000, 0, ""), false),
            ("NO_RESOURCE", 9, (5, 9), (6, 0, ""), false),
            ("NO_RESOURCE", 10, (5, 9), (4, 0, ""), false),
            ("ERROR_FROM_TARGET", 10, (5, 9), (6, 0, ""), false),
            ("THROTTLING", 3, (5, 70_000), (6, 0, ""), true),
            ("THROTTLING", 30, (5, 50_000), (6, 0, ""), false),
            ("THROTTLING", 0, (0, 70_000), (6, 0, ""), false),
        ] {
            let error_code = code.to_owned();
            let own = LastAttempts { error_code, failures_in_a_row, failing_since_ms, failed_ms, ..Default::default() };
            let other = LastAttempts {
                succeeded_ms: other.0,
                failed_ms: other.1,
                error_code: other.2.to_owned(),
                ..Default::default()
            };
            let groups = [(1, own), (2, other)]
                .map(|(id, last)| (GroupId(id), TargetBacklog { last_attempts: Some(last), ..Default::default() }));
            assert_eq!(
                Vec::from_iter(cut_off_groups(&groups)),
                Vec::from_iter(is_blamed.then_some(GroupId(1))),
                "{groups:?}"
            );
        }
    }
}
