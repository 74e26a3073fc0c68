//! Decides what a leader does when replication makes no progress, without I/O.
//!
//! It first restarts the replica's append stream. That does not reach a replication task that hangs inside openraft,
//! which creates new tasks only for a new term. So the leader then gives up leadership.
//!
//! A leader that cannot commit only suspends its lease. An election would cancel the snapshot that the leader may be
//! waiting for.

use std::collections::BTreeMap;

use bascule_model::uid::NodeId;

use super::{LaggingReplica, ProgressTracker, ReplicaHealth};
use crate::limits::{
    COMMIT_LIMIT_CHECKS, REMEDY_INTERVAL_CHECKS, RESIGN_LIMIT_TIMES, RESIGN_PAUSE_CHECKS, TRANSFER_LIMIT_CHECKS,
};

/// What one check finds out about a group that this node leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaderState {
    pub(crate) term: u64,
    /// Index of the first entry that waits for other nodes to be committed, if any.
    pub(crate) uncommitted: Option<u64>,
    /// Whether a leadership transfer has started in this term.
    pub(crate) is_transferring: bool,
    pub(crate) lagging: Vec<LaggingReplica>,
}

/// An action of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Open a new append stream to the replica.
    RestartStream {
        replica: LaggingReplica,
        /// Whether the stall has only just been found.
        is_new: bool,
    },
    /// Give up leadership, because a new stream did not help this replica.
    Resign(LaggingReplica),
    /// Give up the lease until the entry with this index is committed.
    SuspendLease(u64),
    /// Become a follower. After a failed transfer, openraft accepts no writes, and ends the term only if this node can
    /// win an election.
    EndTransfer,
}

/// This node's recent resignations for one replica.
#[derive(Debug)]
struct Resignations {
    count: u32,
    /// The replica's position at the last one.
    matched: u64,
    /// Checks until they are forgotten.
    checks_left: u32,
}

/// Watches one group on one node.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    /// The term in which this node led at the last check.
    term: Option<u64>,
    replicas: ProgressTracker,
    /// The first uncommitted index, and the number of checks since it was first seen.
    uncommitted: Option<(u64, u32)>,
    transfer_checks: u32,
    resigned: BTreeMap<NodeId, Resignations>,
}

impl Watchdog {
    /// Judges a replica that is at `matched` in `term`.
    pub(crate) fn health(&self, term: u64, node: NodeId, matched: u64) -> ReplicaHealth {
        if self.term == Some(term) { self.replicas.health(node, matched) } else { ReplicaHealth::Advancing }
    }

    /// Records one check, and returns what to do. `state` is `None` unless this node leads the group.
    pub(crate) fn check(&mut self, state: Option<&LeaderState>) -> Vec<Remedy> {
        self.resigned.retain(|_, before| {
            before.checks_left = before.checks_left.saturating_sub(1);
            before.checks_left > 0
        });
        let term = state.map(|state| state.term);
        if self.term != term {
            *self = Self { term, resigned: std::mem::take(&mut self.resigned), ..Self::default() };
        }
        let Some(state) = state else { return Vec::new() };
        self.replicas.observe(&state.lagging);
        self.uncommitted = state.uncommitted.map(|index| match self.uncommitted {
            Some((before, checks)) if before == index => (index, checks.saturating_add(1)),
            _ => (index, 0),
        });
        if state.is_transferring {
            self.transfer_checks = self.transfer_checks.saturating_add(1);
            return Vec::from_iter((self.transfer_checks > TRANSFER_LIMIT_CHECKS).then_some(Remedy::EndTransfer));
        }
        let overdue = self.uncommitted.filter(|(_, checks)| *checks == COMMIT_LIMIT_CHECKS);
        let mut remedies = Vec::from_iter(overdue.map(|(index, _)| Remedy::SuspendLease(index)));
        for (replica, checks) in self.replicas.stalled() {
            if !checks.is_multiple_of(REMEDY_INTERVAL_CHECKS) {
                continue;
            }
            if checks > 0 && self.may_resign_for(&replica) {
                let count = self.resigned.get(&replica.node).map_or(1, |before| before.count.saturating_add(1));
                let resignations = Resignations { count, matched: replica.matched, checks_left: RESIGN_PAUSE_CHECKS };
                self.resigned.insert(replica.node, resignations);
                remedies.push(Remedy::Resign(replica));
                break;
            }
            remedies.push(Remedy::RestartStream { replica, is_new: checks == 0 });
        }
        remedies
    }

    /// If the last resignation did not help, the fault is probably the replica's, and more would only delay writes.
    /// A group that cannot commit has nothing to lose.
    fn may_resign_for(&self, replica: &LaggingReplica) -> bool {
        let is_blocked = self.uncommitted.is_some_and(|(_, checks)| checks >= COMMIT_LIMIT_CHECKS);
        let has_helped = |before: &Resignations| replica.matched > before.matched && before.count < RESIGN_LIMIT_TIMES;
        is_blocked || self.resigned.get(&replica.node).is_none_or(has_helped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::tests::STUCK;

    fn leading(term: u64, uncommitted: Option<u64>, lagging: &[LaggingReplica]) -> LeaderState {
        LeaderState { term, uncommitted, is_transferring: false, lagging: lagging.to_vec() }
    }

    /// Repeats a check, and returns the remedies with the number of their check.
    fn run(watchdog: &mut Watchdog, state: &LeaderState, checks: u32) -> Vec<(u32, Remedy)> {
        (0..checks).flat_map(|at| watchdog.check(Some(state)).into_iter().map(move |it| (at, it))).collect()
    }

    #[test]
    fn watchdog_restarts_the_stream_before_it_resigns() {
        let (restart, resign) = (Remedy::RestartStream { replica: STUCK, is_new: true }, Remedy::Resign(STUCK));
        let suspend = Remedy::SuspendLease(9);
        let down = LaggingReplica { is_ready: false, ..STUCK };
        let receiving = LaggingReplica { snapshot_activity: Some(1), ..STUCK };
        let transferring = LeaderState { is_transferring: true, ..leading(1, Some(9), &[STUCK]) };
        for (case, state, checks, expected) in [
            ("idle", leading(1, None, &[]), 1_000, vec![]),
            ("a replica is down", leading(1, None, &[down]), 1_000, vec![]),
            ("a replica is stalled", leading(1, None, &[STUCK]), 21, vec![(8, restart), (20, resign)]),
            ("and is needed", leading(1, Some(9), &[STUCK]), 21, vec![(6, suspend), (8, restart), (20, resign)]),
            ("a snapshot is needed", leading(1, Some(9), &[receiving]), 500, vec![(6, suspend)]),
            ("a transfer fails", transferring, 11, vec![(10, Remedy::EndTransfer)]),
        ] {
            assert_eq!(run(&mut Watchdog::default(), &state, checks), expected, "{case}");
        }
    }

    #[test]
    fn watchdog_stops_resigning_for_a_replica_that_stalls_in_every_term() {
        let mut watchdog = Watchdog::default();
        let resigns = [1, 2, 3, 4].map(|term| {
            let state = leading(term, None, &[LaggingReplica { matched: term, ..STUCK }]);
            run(&mut watchdog, &state, 21).iter().any(|(_, remedy)| matches!(remedy, Remedy::Resign(_)))
        });
        assert_eq!(resigns, [true, true, false, false]);
    }

    #[test]
    fn watchdog_repeats_a_useless_resignation_only_after_a_pause() {
        let later = LaggingReplica { matched: 8, ..STUCK };
        for (case, state, expected) in [
            ("the same stall", leading(2, None, &[STUCK]), 608),
            ("a new stall", leading(2, None, &[later]), 20),
            ("nothing is committed", leading(2, Some(9), &[STUCK]), 20),
        ] {
            let mut watchdog = Watchdog::default();
            run(&mut watchdog, &leading(1, None, &[STUCK]), 21);
            assert_eq!(watchdog.health(1, STUCK.node, STUCK.matched), ReplicaHealth::Stalled);
            assert_eq!(watchdog.health(2, STUCK.node, STUCK.matched), ReplicaHealth::Advancing);
            let remedies = run(&mut watchdog, &state, 1_000);
            let resigned = remedies.iter().find(|(_, remedy)| matches!(remedy, Remedy::Resign(_)));
            assert_eq!(resigned.map(|(at, _)| *at), Some(expected), "{case}");
        }
    }
}
