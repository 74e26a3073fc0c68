//! Judges a group's replicas by the entries that they store, without I/O.
//!
//! Raft heartbeats have their own stream and task, so a replica can answer them while it receives no entries. Time is
//! counted in checks, so that a pause of this process does not count against a replica.
//!
//! In: the replicas' positions at each check, as this node or another leader sees them.
//! Out: which replicas are behind or stalled, and what their leader does about it.
//! Never: a clock, the network or openraft.

pub(crate) mod reported;
pub(crate) mod watchdog;

use std::collections::BTreeMap;

use bascule_model::uid::NodeId;

use crate::limits::{BEHIND_AFTER_CHECKS, SNAPSHOT_STALLED_AFTER_CHECKS, STALLED_AFTER_CHECKS};

/// What one check finds out about a replica that lacks entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LaggingReplica {
    pub(crate) node: NodeId,
    /// Index of the last entry that it is known to have.
    pub(crate) matched: u64,
    /// Whether it could store entries now: it responds, and its disk is not full.
    pub(crate) is_ready: bool,
    /// While a snapshot is on its way to it, a number that changes as long as the snapshot can be expected to arrive.
    pub(crate) snapshot_activity: Option<u64>,
}

/// How a replica is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplicaHealth {
    /// It has all entries, or has just stored some.
    Advancing,
    /// It lacks entries that should have arrived by now.
    Behind,
    /// It could store the entries that it lacks, but has not for a long time.
    Stalled,
}

/// How long a replica has been at the same position.
#[derive(Debug)]
struct Wait {
    replica: LaggingReplica,
    checks: u32,
    /// Only these count towards a stall, so that a replica that returns gets its full time.
    ready_checks: u32,
}

impl Wait {
    fn stalled_checks(&self) -> Option<u32> {
        let has_snapshot = self.replica.snapshot_activity.is_some();
        let limit = if has_snapshot { SNAPSHOT_STALLED_AFTER_CHECKS } else { STALLED_AFTER_CHECKS };
        self.ready_checks.checked_sub(limit).filter(|_| self.replica.is_ready)
    }
}

/// The waits of one group's replicas in one term.
#[derive(Debug, Default)]
pub(crate) struct ProgressTracker(BTreeMap<NodeId, Wait>);

impl ProgressTracker {
    /// Records one check. Replicas that are not listed have all entries.
    fn observe(&mut self, lagging: &[LaggingReplica]) {
        let position = |replica: &LaggingReplica| (replica.matched, replica.snapshot_activity);
        let wait = |replica: &LaggingReplica| {
            let before = self.0.get(&replica.node).filter(|wait| position(&wait.replica) == position(replica));
            let (checks, ready_checks) = before.map_or((0, 0), |wait| {
                (wait.checks.saturating_add(1), wait.ready_checks.saturating_add(replica.is_ready.into()))
            });
            (replica.node, Wait { replica: *replica, checks, ready_checks })
        };
        self.0 = lagging.iter().map(wait).collect();
    }

    /// Judges a replica that is now at `matched`, which may be newer than the last check.
    fn health(&self, node: NodeId, matched: u64) -> ReplicaHealth {
        match self.0.get(&node).filter(|wait| wait.replica.matched == matched) {
            Some(wait) if wait.stalled_checks().is_some() => ReplicaHealth::Stalled,
            Some(wait) if wait.checks >= BEHIND_AFTER_CHECKS || wait.replica.snapshot_activity.is_some() => {
                ReplicaHealth::Behind
            }
            _ => ReplicaHealth::Advancing,
        }
    }

    /// Returns each stalled replica, and for how many checks it has been stalled.
    fn stalled(&self) -> Vec<(LaggingReplica, u32)> {
        self.0.values().filter_map(|wait| Some((wait.replica, wait.stalled_checks()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) const STUCK: LaggingReplica =
        LaggingReplica { node: NodeId(3), matched: 7, is_ready: true, snapshot_activity: None };

    #[test]
    fn only_a_ready_replica_without_progress_is_stalled() {
        type History = fn(u64) -> Option<LaggingReplica>;
        // Each case gives the replica at every check, and the first checks that find it behind and stalled.
        let cases: [(&str, History, Option<u64>, Option<u64>); 9] = [
            ("idle", |_| None, None, None),
            ("an entry is in flight at every check", |at| Some(LaggingReplica { matched: at, ..STUCK }), None, None),
            ("a slow disk", |at| Some(LaggingReplica { matched: at / 8, ..STUCK }), Some(4), None),
            ("stuck", |_| Some(STUCK), Some(4), Some(8)),
            ("stuck after an idle time", |at| (at >= 100).then_some(STUCK), Some(104), Some(108)),
            ("down", |_| Some(LaggingReplica { is_ready: false, ..STUCK }), Some(4), None),
            ("back, but stuck", |at| Some(LaggingReplica { is_ready: at > 100, ..STUCK }), Some(4), Some(108)),
            (
                "a slow snapshot",
                |at| Some(LaggingReplica { snapshot_activity: Some(at / 500), ..STUCK }),
                Some(0),
                None,
            ),
            ("a snapshot hangs", |_| Some(LaggingReplica { snapshot_activity: Some(1), ..STUCK }), Some(0), Some(600)),
        ];
        for (case, history, behind_at, stalled_at) in cases {
            let mut tracker = ProgressTracker::default();
            let check = |at| {
                tracker.observe(history(at).as_slice());
                tracker.health(STUCK.node, history(at).unwrap_or(STUCK).matched)
            };
            let found: Vec<ReplicaHealth> = (0..2_000).map(check).collect();
            let first = |health| found.iter().position(|it| *it == health).map(|at| at as u64);
            assert_eq!(
                (first(ReplicaHealth::Behind), first(ReplicaHealth::Stalled)),
                (behind_at, stalled_at),
                "{case}"
            );
            assert_eq!(tracker.health(STUCK.node, u64::MAX), ReplicaHealth::Advancing, "{case}: after progress");
        }
    }
}
