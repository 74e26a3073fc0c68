//! Adds up a group's pending deliveries per rule, for the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_authz::target_authz::acting_account;
use bascule_model::name::AccountId;
use bascule_model::shares::in_turns;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_ports::backlogs::RuleBacklog;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read};
use bascule_view::{Lane, View};

use crate::limits::{BACKLOG_LIMIT_RULES, COUNT_CHUNK_ROWS, EVENTS_CHUNK_ROWS};

/// A sample in the making.
pub(crate) struct RuleBacklogs<'a> {
    rows: &'a dyn Read,
    view: &'a View,
    now: Millis,
    /// By rule.
    found: BTreeMap<Uid, (AccountId, RuleBacklog)>,
}

impl<'a> RuleBacklogs<'a> {
    pub(crate) fn new(rows: &'a dyn Read, view: &'a View, now: Millis) -> Self {
        Self { rows, view, now, found: BTreeMap::new() }
    }

    fn add(&mut self, lane: &Lane, pending: u64, age_ms: u64, has_more: bool) {
        let empty = RuleBacklog { bus: lane.bus, rule: Some(lane.rule), pending: 0, age_ms: 0, has_more };
        let (_, backlog) = self.found.entry(lane.rule).or_insert_with(|| (acting_account(self.view, lane), empty));
        backlog.pending += pending;
        backlog.age_ms = backlog.age_ms.max(age_ms);
        backlog.has_more |= has_more;
    }

    /// Adds a target that has `count` references, or perhaps more. The oldest has `age_ms`.
    pub(crate) fn add_references(&mut self, target: Uid, count: u64, age_ms: u64, has_more: bool) {
        if let Some(lane) = self.view.lane(target) {
            self.add(lane, count, age_ms, has_more);
        }
    }

    /// Adds the deliveries above the watermark that have no reference, and returns the sample. Lanes that fall behind
    /// get references, so one chunk of events is usually all of them.
    pub(crate) fn finish(mut self) -> Result<Arc<[RuleBacklog]>, Error> {
        let (rows, view, mut from) = (self.rows, self.view, Sequence(0));
        for _ in 0..COUNT_CHUNK_ROWS / EVENTS_CHUNK_ROWS {
            let events = read::pending_events(rows, from, EVENTS_CHUNK_ROWS)?;
            for read::PendingEvent { sequence, stored, done } in &events {
                let rules = stored.stamp.rules.iter().filter_map(|rule| view.rule(Uid(*rule)));
                for lane in rules.flat_map(|rule| rule.targets.values()) {
                    if lane.created_at <= stored.stamped_at()
                        && done.binary_search(&lane.uid).is_err()
                        && (stored.owners == 0 || read::reference(rows, lane.uid, *sequence)?.is_none())
                    {
                        self.add(lane, 1, self.now.since(stored.accepted), false);
                    }
                }
            }
            let Some(last) = events.get(EVENTS_CHUNK_ROWS - 1) else { break };
            from = Sequence(last.sequence.0 + 1);
        }
        Ok(self.within_limit())
    }

    /// Lists rules of each account in turn. The rules beyond the limit are added up for their bus.
    fn within_limit(self) -> Arc<[RuleBacklog]> {
        let mut sums = BTreeMap::new();
        for (position, (_, backlog)) in in_turns(self.found.into_values(), |it| it.0).into_iter().enumerate() {
            let (bus, rule) = (backlog.bus, backlog.rule.filter(|_| position < BACKLOG_LIMIT_RULES));
            let sum = sums.entry((bus, rule)).or_insert(RuleBacklog { rule, pending: 0, ..backlog });
            sum.has_more |= backlog.has_more;
            (sum.pending, sum.age_ms) = (sum.pending + backlog.pending, sum.age_ms.max(backlog.age_ms));
        }
        sums.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::overlay::InMemory;

    use super::*;
    use crate::sharing::tests::busy_and_quiet;

    #[test]
    fn an_account_lists_as_many_rules_as_the_others_leave() {
        let (rows, (view, targets)) = (InMemory::default(), busy_and_quiet(3, BACKLOG_LIMIT_RULES + 9));
        let mut backlogs = RuleBacklogs::new(&rows, &view, Millis(0));
        targets.into_iter().for_each(|target| backlogs.add_references(target, 2, 0, false));
        let sample = backlogs.finish().unwrap();
        let unlisted = sample.iter().filter(|it| it.rule.is_none()).map(|it| (it.bus, it.pending));
        assert_eq!((sample.len(), Vec::from_iter(unlisted)), (BACKLOG_LIMIT_RULES + 1, vec![(Uid(1), 20)]));
    }
}
