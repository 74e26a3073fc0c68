//! Notices the rules that are disabled or lose a target during a replay, which does not wait for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bascule_model::uid::Uid;
use bascule_statemachine::codec::replay::ReplayRecord;
use bascule_statemachine::level::Feature;
use bascule_view::{Bus, Lane, Rule, View};

pub(super) const NAMED_LIMIT_RULES: usize = 20;

/// Compares each version of a replay's bus with the one that it saw before.
#[derive(Default)]
pub(super) struct Interruptions {
    seen: Option<Arc<Bus>>,
    /// Kept here too, because a write of the replay's record can fail.
    names: BTreeSet<String>,
}

impl Interruptions {
    pub(super) fn observe(&mut self, record: &ReplayRecord, view: &View) {
        let applies = record.archive != 0 && !record.dry_run && view.has(Feature::InterruptedRules);
        let bus = view.bus_by_uid(Uid(record.bus)).filter(|_| applies);
        let before = std::mem::replace(&mut self.seen, bus.cloned());
        if let Some((before, _)) = before.zip(bus).filter(|(before, bus)| !Arc::ptr_eq(before, bus)) {
            let interrupted = before.rules.values().filter(|rule| is_interrupted(record, rule, view));
            self.names.extend(interrupted.map(|rule| rule.name.to_string()));
        }
        self.names.extend(record.interrupted_rules.iter().cloned());
        while self.names.len() > NAMED_LIMIT_RULES {
            self.names.pop_last();
        }
    }

    pub(super) fn added_to(&self, record: &ReplayRecord) -> ReplayRecord {
        ReplayRecord { interrupted_rules: self.names.iter().cloned().collect(), ..record.clone() }
    }
}

fn is_interrupted(record: &ReplayRecord, before: &Rule, view: &View) -> bool {
    let served = || before.targets.values().filter(|lane| record.chooses(before.uid.0, lane.uid.0));
    let is_gone = |lane: &Arc<Lane>| view.lane(lane.uid).is_none();
    if before.pattern.is_none() || served().next().is_none() {
        return false;
    }
    if !record.rules.is_empty() {
        // The replay waits while a chosen rule is disabled or has no target.
        return served().any(is_gone) && !served().all(is_gone);
    }
    // `anchored` also shows a rule that has already been enabled again.
    let has_stayed_on = |now: &Arc<Rule>| now.settings.state.is_on() && now.anchored == before.anchored;
    before.settings.state.is_on() && (served().any(is_gone) || !view.rule(before.uid).is_some_and(has_stayed_on))
}
