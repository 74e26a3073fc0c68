//! Checks the progress of a group that this node leads, and carries out the remedies.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use parking_lot::Mutex;

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::propose::ProposeError;

use crate::group::{Group, ReplicaProgress};
use crate::limits::PROGRESS_INTERVAL_MS;
use crate::progress::LaggingReplica;
use crate::progress::watchdog::{LeaderState, Remedy, Watchdog};
use crate::raft::{LogId, Types, Vote};

/// Node ids start at 1, so a vote for this one elects no node.
const NO_NODE: u64 = 0;

/// What the checks of one group have found.
#[derive(Default)]
pub(super) struct StallState {
    pub(super) watchdog: Mutex<Watchdog>,
    /// The last index that was not committed in time, or zero. It outlasts the term, so that a leader that is elected
    /// again accepts no writes before it has committed something.
    overdue: AtomicU64,
}

impl StallState {
    /// Whether an overdue entry is still not committed.
    pub(super) fn is_blocked(&self, now: &RaftMetrics<Types>) -> bool {
        now.cluster_committed.as_ref().map_or(0, LogId::index) < self.overdue.load(Ordering::Acquire)
    }
}

/// What a check needs to know about the node and its peers.
#[derive(Clone, Copy)]
pub(crate) struct CheckContext<'a> {
    pub(crate) node: NodeId,
    /// The snapshot chunks that all groups of this node have sent.
    pub(crate) snapshot_chunks: u64,
    /// Whether a node cannot store a group's entries, because its disk is full or hangs.
    pub(crate) is_paused: &'a (dyn Fn(GroupId, NodeId) -> bool + Sync),
    /// Whether a node must not get a group's leadership.
    pub(crate) is_hung: &'a (dyn Fn(NodeId) -> bool + Sync),
}

impl Group {
    /// The interval between checks. It grows with the election timeout, which is raised for slow disks and links.
    pub(crate) fn check_interval(&self) -> Duration {
        Duration::from_millis(PROGRESS_INTERVAL_MS).max(self.lease() / 2)
    }

    /// How many snapshot chunks the group has sent.
    pub(crate) fn snapshot_chunks(&self) -> u64 {
        self.transfers.chunks()
    }

    /// Rejects a write that would only wait behind an entry that cannot be committed, so that it can go elsewhere.
    pub(crate) fn check_commits(&self) -> Result<(), ProposeError> {
        let was_overdue = self.stalls.overdue.load(Ordering::Acquire) > 0;
        if was_overdue && self.stalls.is_blocked(&self.raft.metrics().borrow_watched()) {
            return Err(ProposeError::NotLeading { group: self.id, leader: None });
        }
        Ok(())
    }

    /// Runs one check.
    pub(crate) async fn check_progress(&self, context: CheckContext<'_>) {
        let state = self.leader_state(context);
        let remedies = self.stalls.watchdog.lock().check(state.as_ref());
        let Some(state) = state else { return };
        for remedy in remedies {
            // A Raft core that waits for its disk must not hold up the checks of other groups.
            let _ = tokio::time::timeout(self.check_interval(), self.apply(remedy, context, state.term)).await;
        }
    }

    fn leader_state(&self, context: CheckContext<'_>) -> Option<LeaderState> {
        let term = self.term()?;
        let lagging = |replica: &ReplicaProgress| LaggingReplica {
            node: replica.node,
            matched: replica.matched,
            is_ready: replica.answers && !(context.is_paused)(self.id, replica.node),
            snapshot_activity: self.transfers.snapshot_activity(replica.node, context.snapshot_chunks),
        };
        let log = self.log_progress();
        // A single voter waits only for its own disk, and no other node could do better.
        let waits = log.last > log.committed && !self.members().is_only_voter(context.node);
        Some(LeaderState {
            term,
            uncommitted: waits.then_some(log.committed + 1),
            is_transferring: self.offered.load(Ordering::Acquire) == term,
            lagging: self.replicas().iter().filter(|replica| replica.lag_entries != Some(0)).map(lagging).collect(),
        })
    }

    async fn apply(&self, remedy: Remedy, context: CheckContext<'_>, term: u64) {
        let (group, here) = (self.id, context.node);
        match remedy {
            Remedy::RestartStream { replica: LaggingReplica { node, matched, .. }, is_new } => {
                if is_new {
                    self.counters.count_stall();
                    tracing::warn!(
                        %group, peer = node.0, matched, last = self.log_progress().last,
                        "a replica responds but stores no new entries; restarting its replication"
                    );
                }
                self.transfers.abort_stream(node);
            }
            Remedy::Resign(LaggingReplica { node, matched, .. }) => {
                let successor = self.successor(|next| next != here && !(context.is_hung)(next));
                // An election would have to write to the disk that hangs.
                if node == here && successor.is_none() {
                    return;
                }
                tracing::warn!(
                    %group, peer = node.0, matched,
                    "a replica is still stalled; giving up leadership so that its replication starts afresh"
                );
                match successor {
                    // This fails only if the group has stopped, which is reported elsewhere.
                    Some(successor) => drop(self.hand_over(successor).await),
                    None => self.become_follower(term).await,
                }
            }
            Remedy::SuspendLease(index) => {
                self.stalls.overdue.store(index, Ordering::Release);
                // A leader without a majority has already lost its lease.
                if self.confirmed_term().is_some() {
                    tracing::warn!(%group, index, "an entry is not being committed; refusing writes to the group until it is");
                }
            }
            Remedy::EndTransfer => {
                tracing::info!(%group, "the leadership transfer did not finish; stepping down");
                self.become_follower(term).await;
            }
        }
    }

    /// Ends this node's leadership of `term` without a successor. An election follows, which this node may win.
    ///
    /// openraft has no call for this, so the node votes for no node in the next term. Like any vote, that is stored
    /// first, and is rejected if the node has already voted in that term or a later one.
    async fn become_follower(&self, term: u64) {
        self.offered.fetch_max(term, Ordering::AcqRel);
        let last_log_id = Some(LogId::new_term_index(term + 1, 0));
        let leadership_transfer_from = Some(self.current_vote());
        let request = VoteRequest { vote: Vote::new(term + 1, NO_NODE), last_log_id, leadership_transfer_from };
        // This fails only if the group has stopped, which is reported elsewhere.
        let _ = self.raft.vote(request).await;
    }
}
