//! Adds up a group's pending deliveries per rule, for the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_authz::target_authz::acting_account;
use bascule_model::shares::Shares;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::ports::backlogs::RuleBacklog;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read};
use bascule_view::{Lane, View};

use crate::limits::{BACKLOG_LIMIT_RULES, COUNT_CHUNK_ROWS, EVENTS_CHUNK_ROWS};

/// A sample in the making.
pub(crate) struct RuleBacklogs<'a> {
    rows: &'a dyn Read,
    view: &'a View,
    now: Millis,
    /// By bus and rule.
    found: BTreeMap<(Uid, Option<Uid>), RuleBacklog>,
    listed_rules: Shares,
}

impl<'a> RuleBacklogs<'a> {
    pub(crate) fn new(rows: &'a dyn Read, view: &'a View, now: Millis) -> Self {
        Self { rows, view, now, found: BTreeMap::new(), listed_rules: Shares::new(BACKLOG_LIMIT_RULES as u64) }
    }

    fn add(&mut self, lane: &Lane, pending: u64, oldest: Millis) {
        let has_room = self.found.contains_key(&(lane.bus, Some(lane.rule)))
            || self.listed_rules.take(acting_account(self.view, lane), 1, self.view.sharing_accounts()).is_ok();
        let (bus, rule) = (lane.bus, has_room.then_some(lane.rule));
        let backlog = self.found.entry((bus, rule)).or_insert(RuleBacklog { bus, rule, pending: 0, age_ms: 0 });
        backlog.pending += pending;
        backlog.age_ms = backlog.age_ms.max(self.now.since(oldest));
    }

    /// Adds a target that has `count` references.
    pub(crate) fn add_references(&mut self, target: Uid, count: u64) -> Result<(), Error> {
        let (rows, view) = (self.rows, self.view);
        let Some(lane) = view.lane(target) else { return Ok(()) };
        let first = read::refs_of(rows, target, Sequence(0), 1)?;
        let oldest = first.first().map(|(sequence, _)| read::event(rows, *sequence)).transpose()?.flatten();
        self.add(lane, count, oldest.map_or(self.now, |event| event.accepted));
        Ok(())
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
                        self.add(lane, 1, stored.accepted);
                    }
                }
            }
            let Some(last) = events.get(EVENTS_CHUNK_ROWS - 1) else { break };
            from = Sequence(last.sequence.0 + 1);
        }
        Ok(self.found.into_values().collect())
    }
}
