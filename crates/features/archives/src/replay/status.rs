//! Derives a replay's state, counts, time estimate and rate shares from the progress of the shard groups.

use std::collections::VecDeque;

use bascule_model::time::{BootMillis, Millis};
use bascule_statemachine::codec::replay::{ReplayRecord, ReplayState};
use bascule_statemachine::codec::shard::replay::{ReplayCounts, ReplayProgress, RuleCount};

use crate::replay::interruptions::NAMED_LIMIT_RULES;

const COUNTED_LIMIT_RULES: usize = 300;
const ESTIMATE_SAMPLES: usize = 40;

/// With this share, a group only counts its events.
pub(super) const WAITING_SHARE: u64 = 1;

/// Splits a rate by the events that each group has left, so that the groups finish together. The shares are in
/// thousandths of an event per second, and zero only if the rate is.
///
/// A group waits for those of a lower generation, which have the older events of its ordering keys.
pub(super) fn shares(rate_per_second: u32, groups: &[ReplayProgress], generations: &[usize]) -> Vec<u64> {
    let counted = groups.iter().all(|group| group.step > 0);
    let groups = || groups.iter().zip(generations);
    let current = groups().filter(|(group, _)| !group.is_done()).map(|(_, generation)| generation).min();
    let weight = |(group, generation): (&ReplayProgress, &usize)| match group.is_done() || Some(generation) != current {
        true => 0,
        false if counted => u128::from(group.counts.total.saturating_sub(group.counts.examined).max(1)),
        false => 1,
    };
    let (sum, rate) = (groups().map(weight).sum::<u128>().max(1), u128::from(rate_per_second) * 1_000);
    let share = |group| (rate * weight(group) / sum).max(rate.min(WAITING_SHARE.into()));
    groups().map(|group| u64::try_from(share(group)).unwrap_or(u64::MAX)).collect()
}

/// Adds to a rule's count. Only the first rules by name are kept, so their counts stay exact.
pub(super) fn count_rule(rules: &mut Vec<RuleCount>, name: &str, events: u64) {
    match rules.binary_search_by(|rule| rule.name.as_str().cmp(name)) {
        Ok(at) => rules[at].events += events,
        Err(at) => rules.insert(at, RuleCount { name: name.to_owned(), events }),
    }
    rules.truncate(COUNTED_LIMIT_RULES);
}

fn sum(groups: &[ReplayProgress]) -> ReplayCounts {
    let mut sum = ReplayCounts::default();
    for ReplayProgress { counts, .. } in groups {
        sum.total += counts.total;
        sum.examined += counts.examined;
        sum.replayed += counts.replayed;
        sum.deliveries += counts.deliveries;
        sum.skipped += counts.skipped;
        sum.latest_ms = sum.latest_ms.max(counts.latest_ms);
        counts.rules.iter().for_each(|rule| count_rule(&mut sum.rules, &rule.name, rule.events));
    }
    sum
}

/// Returns the new status. `groups` is `None` unless every group has confirmed the state of `old`.
pub(super) fn updated(
    old: &ReplayRecord,
    groups: Option<&[ReplayProgress]>,
    failure: Option<&str>,
    now: Millis,
) -> ReplayRecord {
    let Some(groups) = groups else {
        return ReplayRecord { reason: "Waiting for a shard group that is unavailable.".to_owned(), ..old.clone() };
    };
    let counts = sum(groups);
    let waiting = groups.iter().map(|group| &group.waiting_for).find(|what| !what.is_empty());
    let waiting = waiting.map(|what| format!("Waiting for {what}.")).unwrap_or_default();
    let (state, reason) = match (old.state(), failure) {
        (ReplayState::Cancelling, _) => (ReplayState::Cancelled, String::new()),
        (_, Some(failure)) => (ReplayState::Failed, failure.to_owned()),
        _ if groups.iter().all(ReplayProgress::is_done) => (ReplayState::Completed, omissions(&counts, old)),
        (ReplayState::Pausing | ReplayState::Paused, _) => (ReplayState::Paused, String::new()),
        _ if groups.iter().all(|group| group.step > 0) => (ReplayState::Running, waiting),
        (state, _) => (state, waiting),
    };
    let ended_ms = if state.is_finished() { now.0 } else { 0 };
    ReplayRecord { state: state.into(), reason, counts, ended_ms, ..old.clone() }
}

fn omissions(counts: &ReplayCounts, record: &ReplayRecord) -> String {
    let kinds = [
        (
            "Events that are missing from the archive or cannot be decrypted or matched, that a policy denies, or \
             whose target no longer exists",
            counts.skipped,
        ),
        ("Events that expired or were removed during the replay", counts.total.saturating_sub(counts.examined)),
        (
            "Event IDs that were not found or match no target",
            (record.event_ids.len() as u64).saturating_sub(counts.replayed + counts.skipped),
        ),
    ];
    let found = kinds.iter().filter(|(_, count)| *count > 0);
    let mut sentences: Vec<String> = found.map(|(what, count)| format!("{what}: {count}.")).collect();
    let rules = &record.interrupted_rules;
    if !rules.is_empty() {
        sentences.push(format!(
            "Rules that were disabled or lost a target during the replay, and may have missed events: {}{}.",
            rules.join(", "),
            if rules.len() >= NAMED_LIMIT_RULES { ", and perhaps more" } else { "" }
        ));
    }
    sentences.join(" ")
}

/// Estimates the remaining time from recent samples of the number of examined events.
#[derive(Default)]
pub(super) struct Estimator(VecDeque<(BootMillis, u64)>);

impl Estimator {
    /// Adds a sample. Returns zero if there is no estimate.
    pub(super) fn remaining_s(&mut self, record: &ReplayRecord, now: BootMillis) -> u64 {
        if record.state() != ReplayState::Running {
            self.0.clear();
            return 0;
        }
        let ReplayCounts { total, examined, .. } = record.counts;
        let (since, before) = self.0.front().copied().unwrap_or((now, examined));
        self.0.push_back((now, examined));
        if self.0.len() > ESTIMATE_SAMPLES {
            self.0.pop_front();
        }
        let scaled = total.saturating_sub(examined).saturating_mul(now.since(since));
        scaled.checked_div(examined.saturating_sub(before)).map_or(0, |ms| ms.div_ceil(1_000))
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::codec::replay::ReplayState::*;
    use bascule_statemachine::codec::shard::replay::ReplayPosition;

    use super::*;

    fn group(examined: u64, total: u64) -> ReplayProgress {
        let at = |minor| ReplayPosition { major: 0, minor };
        let counts = ReplayCounts { examined, total, ..ReplayCounts::default() };
        ReplayProgress { step: 1, next: at(examined), end: at(total), counts, waiting_for: String::new() }
    }

    #[test]
    fn the_rate_is_split_by_remaining_events() {
        assert_eq!(shares(8, &[group(0, 30), group(10, 20), group(5, 5)], &[0; 3]), [6_000, 2_000, 1]);
        assert_eq!(shares(1, &[group(0, 30), ReplayProgress::default()], &[0; 2]), [500, 500]);
        assert_eq!(shares(1, &[group(0, u64::MAX), group(0, 1)], &[0; 2]), [999, 1]);
        assert_eq!(shares(0, &[group(0, 30), group(5, 5)], &[0; 2]), [0, 0]);
    }

    #[test]
    fn a_group_waits_for_those_that_had_its_keys_before() {
        assert_eq!(shares(8, &[group(0, 30), group(5, 5), group(0, 90)], &[0, 0, 1]), [8_000, 1, 1]);
        assert_eq!(shares(8, &[group(5, 5), group(0, 90), group(0, 90)], &[0, 1, 2]), [1, 8_000, 1]);
    }

    #[test]
    fn the_state_changes_only_when_all_groups_have_confirmed() {
        for (old, second, failure, expected) in [
            (Starting, ReplayProgress::default(), None, Starting),
            (Starting, group(0, 2), None, Running),
            (Running, group(2, 2), None, Completed),
            (Running, group(2, 2), Some("gone"), Failed),
            (Pausing, group(1, 2), None, Paused),
            (Pausing, group(2, 2), None, Completed),
            (Cancelling, group(2, 2), Some("gone"), Cancelled),
        ] {
            let record = ReplayRecord { state: old.into(), ..ReplayRecord::default() };
            assert_eq!(updated(&record, None, failure, Millis(9)).state(), old);
            let new = updated(&record, Some(&[group(1, 1), second]), failure, Millis(9));
            assert_eq!((new.state(), new.ended_ms == 9), (expected, expected.is_finished()));
        }
    }

    #[test]
    fn a_completed_replay_reports_events_that_expired() {
        let short = ReplayProgress { counts: group(2, 5).counts, ..group(5, 5) };
        let new = updated(&ReplayRecord::default(), Some(&[short]), None, Millis(9));
        assert_eq!(new.reason, "Events that expired or were removed during the replay: 3.");
    }

    #[test]
    fn the_estimate_follows_the_recent_speed() {
        let mut estimator = Estimator::default();
        let mut sample = |second: u64, examined| {
            let counts = group(examined, 1_000).counts;
            let record = ReplayRecord { state: Running.into(), counts, ..ReplayRecord::default() };
            estimator.remaining_s(&record, BootMillis(second * 1_000))
        };
        assert_eq!([sample(0, 100), sample(1, 200), sample(2, 200)], [0, 8, 16]);
        let stalled: Vec<u64> = (3..50).map(|second| sample(second, 200)).collect();
        assert_eq!(stalled.last(), Some(&0));
    }
}
