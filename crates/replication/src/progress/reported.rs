//! Corrects the reports of leaders that run version 0.2.0 or older. They call a replica caught up if it responds and
//! lacks few entries, however long it has lacked them.

use std::collections::BTreeMap;

use bascule_api::peer::v1::{GroupState, Replica};
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId};

use super::{LaggingReplica, ProgressTracker, ReplicaHealth};

/// The progress that one such leader has reported.
#[derive(Debug, Default)]
pub(crate) struct ReportedProgress {
    /// When the last report arrived.
    heard: Option<BootMillis>,
    /// By group and term.
    groups: BTreeMap<(u32, u64), ProgressTracker>,
}

/// Returns the position of a replica that lacks entries, unless the leader has judged its progress.
fn unjudged_position(state: &GroupState, replica: &Replica) -> Option<u64> {
    let lag = replica.lag_entries.filter(|lag| *lag > 0 && replica.stalled.is_none())?;
    Some(state.last.saturating_sub(lag))
}

impl ReportedProgress {
    /// Records one check. It counts only if the report is new, because an old one cannot show progress.
    pub(crate) fn observe(
        &mut self,
        heard: BootMillis,
        states: &[GroupState],
        is_paused: &dyn Fn(GroupId, NodeId) -> bool,
    ) {
        if self.heard.replace(heard) == Some(heard) {
            return;
        }
        let mut before = std::mem::take(&mut self.groups);
        for state in states.iter().filter(|state| state.leads) {
            let lagging = state.replicas.iter().filter_map(|replica| {
                let (node, matched) = (NodeId(replica.node), unjudged_position(state, replica)?);
                let is_ready = replica.caught_up && !is_paused(GroupId(state.group), node);
                Some(LaggingReplica { node, matched, is_ready, snapshot_activity: None })
            });
            let mut tracker = before.remove(&(state.group, state.term)).unwrap_or_default();
            tracker.observe(&lagging.collect::<Vec<_>>());
            self.groups.insert((state.group, state.term), tracker);
        }
    }

    /// Returns a group's state as a leader that judges by progress would report it.
    pub(crate) fn corrected(&self, state: &GroupState) -> GroupState {
        let mut corrected = state.clone();
        let Some(tracker) = self.groups.get(&(state.group, state.term)) else { return corrected };
        for replica in &mut corrected.replicas {
            if let Some(matched) = unjudged_position(state, replica) {
                let health = tracker.health(NodeId(replica.node), matched);
                replica.caught_up &= health == ReplicaHealth::Advancing;
                replica.stalled = Some(health == ReplicaHealth::Stalled);
            }
        }
        corrected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_leaders_report_is_judged_by_progress() {
        // Each case gives, for every check, the time of the latest report, the last index and the replica's lag.
        type History = fn(u64) -> (u64, u64, u64);
        let stuck: History = |at| (at, 100 + at, 1 + at);
        let cases: [(&str, History, Option<bool>, bool, _); 6] = [
            ("idle", |at| (at, 100, 0), None, false, (true, false)),
            ("busy", |at| (at, 100 + at, 1), None, false, (true, false)),
            ("stuck", stuck, None, false, (false, true)),
            ("its disk is full", stuck, None, true, (false, false)),
            ("the leader has gone silent", |_| (0, 100, 1), None, false, (true, false)),
            ("the leader judges by itself", stuck, Some(false), false, (true, false)),
        ];
        for (case, history, stalled, is_paused, expected) in cases {
            let (mut progress, mut state) = (ReportedProgress::default(), GroupState::default());
            for (heard, last, lag) in (0..20).map(history) {
                let replica = Replica { node: 3, votes: true, lag_entries: Some(lag), caught_up: true, stalled };
                state = GroupState { group: 1, last, leads: true, replicas: vec![replica], ..GroupState::default() };
                progress.observe(BootMillis(heard), std::slice::from_ref(&state), &|_, _| is_paused);
            }
            let corrected = progress.corrected(&state);
            assert_eq!((corrected.replicas[0].caught_up, corrected.replicas[0].stalled()), expected, "{case}");
        }
    }
}
