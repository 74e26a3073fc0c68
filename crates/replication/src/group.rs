//! Runs one Raft group: startup, initialization, proposals and leadership tracking.
//!
//! In: proposals, peer RPCs and membership changes.
//! Out: state machine replies once applied locally, the current leader and its lease, and replication progress.
//! Never: decides which nodes should be members.

mod apply_backlog;
mod backup;
mod early_election;
mod heartbeats;
mod inbound;
mod members;
mod stalls;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, InitializeError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::metrics::{RaftServerMetrics, WaitError};
use openraft::{Instant, Raft, RaftMetrics, ReadPolicy, SnapshotPolicy};
use parking_lot::Mutex;

use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::shard_observer::ShardObserver;
use bascule_statemachine::ports::propose::ProposeError;

use crate::activity::GroupActivities;
use crate::counters::{GroupCounters, GroupCounts};
use crate::leases::Leases;
use crate::limits::{PROPOSE_LIMIT_MS, SNAPSHOT_LIMIT_MS};
use crate::logstore::LogStore;
use crate::machine::{ApplyReply, EntryPosition, GroupMachine};
use crate::network::{RaftNetworkAdapter, Transfers};
use crate::peers::Peers;
use crate::raft::{LogId, Peer, Proposal, Types};
use crate::row_digest::{DigestMismatch, RowDigest};
use crate::runtime;
use crate::snapshot::GroupSnapshots;
use crate::stop_gate::StopGate;

pub use members::{LogProgress, Members, RaftRole, ReplicaProgress};
pub(crate) use stalls::CheckContext;

/// Raft timeouts of a group. The defaults suit a cluster that spans zones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between the leader's Raft heartbeats.
    pub heartbeat_ms: u64,
    /// Minimum time without a leader before a follower starts an election.
    pub election_min_ms: u64,
    /// Maximum election timeout, and also the length of a leader's lease.
    pub election_max_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self { heartbeat_ms: 150, election_min_ms: 500, election_max_ms: 900 }
    }
}

/// An error in starting or initializing a group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The timeouts are inconsistent.
    #[error("invalid Raft timeouts for {group}: {why}")]
    Timing {
        /// The group.
        group: GroupId,
        /// The error from openraft.
        why: String,
    },
    /// The group's log or tables failed.
    #[error("{group} did not start: {why}")]
    Stopped {
        /// The group.
        group: GroupId,
        /// The error from openraft.
        why: String,
    },
}

/// A running group. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    id: GroupId,
    raft: Raft<Types, GroupMachine>,
    snapshots: GroupSnapshots,
    timing: Timing,
    /// The last term in which this node started a leadership transfer, or zero.
    offered: Arc<AtomicU64>,
    leases: Arc<Leases>,
    counters: Arc<GroupCounters>,
    backups: Arc<backup::BackupPins>,
    stop_gate: Arc<StopGate>,
    transfers: Arc<Transfers>,
    stalls: Arc<stalls::StallState>,
    apply_backlog: Arc<Mutex<apply_backlog::ApplyBacklog>>,
}

impl Group {
    /// Starts group `id` on this node, after recovering its log and rows.
    ///
    /// # Errors
    /// Fails if the timeouts are invalid or the log or rows cannot be recovered.
    pub async fn start(
        id: GroupId,
        node: NodeId,
        timing: Timing,
        log: LogStore,
        machine: GroupMachine,
        peers: Arc<dyn Peers>,
    ) -> Result<Self, StartError> {
        let config = openraft::Config { enable_elect: log.has_reached_term_floor(), ..config(id, timing)? };
        let network =
            RaftNetworkAdapter::new(peers, id, node, Duration::from_millis(timing.election_max_ms), machine.tally());
        let (snapshots, stop_gate, transfers) = (machine.snapshots(), network.stop_gate(), network.transfers());
        let leases = network.leases();
        let started = Raft::new(node.0, Arc::new(config), network, log, machine).await;
        let raft = started.map_err(|fatal| stopped(id, &fatal))?;
        Ok(Self {
            id,
            raft,
            snapshots,
            timing,
            offered: Arc::default(),
            leases,
            counters: Arc::default(),
            backups: Arc::default(),
            stop_gate,
            transfers,
            stalls: Arc::default(),
            apply_backlog: Arc::default(),
        })
    }

    /// Attaches the counters that the group's log and state machine update.
    #[must_use]
    pub fn with_counters(self, counters: Arc<GroupCounters>) -> Self {
        Self { counters, ..self }
    }

    /// Returns the group's id.
    #[must_use]
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the fatal error that stopped the group, if any.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        match &self.raft.metrics().borrow_watched().running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
        }
    }

    /// Returns the group's counters on this node since startup.
    #[must_use]
    pub fn counts(&self) -> GroupCounts {
        self.counters.counts()
    }

    /// Returns the group's work that can hang.
    pub(crate) fn activities(&self) -> GroupActivities {
        self.counters.activities.clone()
    }

    /// Returns the digest of the latest log range that this node has hashed completely.
    pub(crate) fn last_digest(&self) -> Option<RowDigest> {
        self.counters.digests().last()
    }

    /// Compares a peer's digest with the local one. Returns the mismatches found since the last call.
    pub(crate) fn compare_digest(&self, node: NodeId, theirs: RowDigest) -> Vec<(NodeId, DigestMismatch)> {
        let mut digests = self.counters.digests();
        digests.compare(node, theirs);
        let found = digests.take_mismatches();
        found.iter().for_each(|_| self.counters.count_mismatch());
        found
    }

    /// Initializes the group with its first voters, unless it is initialized. All that call this must name the same.
    ///
    /// # Errors
    /// Fails if the group has stopped.
    pub async fn initialize(&self, voters: BTreeMap<NodeId, Peer>) -> Result<(), StartError> {
        let voters: BTreeMap<u64, Peer> = voters.into_iter().map(|(node, peer)| (node.0, peer)).collect();
        let ids: Vec<u64> = voters.keys().copied().collect();
        match self.raft.initialize(voters).await {
            Ok(()) => {
                // openraft publishes the membership shortly after it responds. Wait, or callers would see a group
                // without members.
                let limit = Some(Duration::from_millis(PROPOSE_LIMIT_MS));
                let formed = self.raft.wait(limit).voter_ids(ids, "forming").await;
                formed.map(drop).map_err(|error| stopped(self.id, &error))
            }
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(stopped(self.id, &error)),
        }
    }

    /// Waits until this node is the leader and has applied all earlier commits. Returns the term.
    ///
    /// # Errors
    /// Fails if this node is not the leader within `limit`.
    pub async fn wait_for_leadership(&self, node: NodeId, limit: Duration) -> Result<u64, StartError> {
        let leads = self.raft.wait(Some(limit)).current_leader(node.0, "leading").await;
        leads.map_err(|error| stopped(self.id, &wait_failure(&error, "become the leader", limit)))?;
        // The new term's blank entry is applied after all previously committed entries.
        let recovered = self.raft.wait_for_recovery(Some(limit)).await;
        recovered.map_err(|error| stopped(self.id, &wait_failure(&error, "apply its log", limit)))?;
        self.term().ok_or_else(|| StartError::Stopped {
            group: self.id,
            why: "this node lost leadership right after the election".to_owned(),
        })
    }

    /// Returns the current term if this node is the leader. Every put calls this for every group, so it avoids copying.
    #[must_use]
    pub fn term(&self) -> Option<u64> {
        leader_term(&self.raft.metrics().borrow_watched())
    }

    /// Returns the leader's node id, if known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// Whether `node` is a member, according to this node's log.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.raft.metrics().borrow_watched().membership_config.membership().get_node(&node.0).is_some()
    }

    /// Waits until `leader` is no longer the known leader. Never returns if the group has stopped.
    pub async fn wait_for_leader_change(&self, leader: NodeId) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_watched().current_leader == Some(leader.0) {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns the current term if this node holds the leader lease, which no two nodes do at the same time. A leader
    /// that cannot commit gives it up. Every delivery attempt calls this, so it avoids copying.
    #[must_use]
    pub fn lease_term(&self) -> Option<u64> {
        self.lease_term_within(self.lease())
    }

    /// Like `lease_term`, but a majority must also have confirmed leadership within the last `limit`.
    #[must_use]
    pub(crate) fn lease_term_within(&self, limit: Duration) -> Option<u64> {
        self.committing_term_within(limit).filter(|_| runtime::now() >= self.leases.own_from())
    }

    /// Like `lease_term_within`, but an earlier leader's lease may not have ended yet.
    pub(crate) fn committing_term_within(&self, limit: Duration) -> Option<u64> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        self.confirmed_within(&now, limit).filter(|_| !self.stalls.is_blocked(&now))
    }

    /// Returns the current term if a majority has recently confirmed this node as the leader, even if it cannot commit.
    pub(crate) fn confirmed_term(&self) -> Option<u64> {
        self.confirmed_within(&self.raft.metrics().borrow_watched(), self.lease())
    }

    fn confirmed_within(&self, now: &RaftMetrics<Types>, limit: Duration) -> Option<u64> {
        let term = leader_term(now)?;
        // A transfer voids the lease: the new leader can be elected before the lease expires.
        if self.offered.load(Ordering::Acquire) == term {
            return None;
        }
        let mut voters = now.membership_config.membership().get_joint_config().iter();
        let alone = voters.all(|voters| voters.len() == 1);
        // The leader's lease starts when it sends the request. A follower's starts when it receives the request. The
        // leader's therefore expires first.
        let limit = limit.min(self.lease());
        let confirmed = now.last_quorum_acked.is_some_and(|at| at.into_inner().elapsed() < limit);
        (alone || confirmed).then_some(term)
    }

    fn lease(&self) -> Duration {
        Duration::from_millis(self.timing.election_max_ms)
    }

    /// Proposes an entry and waits until it is applied locally. If `only_in_term` is set, the proposal is rejected in
    /// any other term.
    ///
    /// # Errors
    /// Fails with [`ProposeError`]. Only [`ProposeError::NotLeading`] guarantees that nothing was written.
    pub async fn propose(
        &self,
        proposal: Proposal,
        only_in_term: Option<u64>,
    ) -> Result<(EntryPosition, ApplyReply), ProposeError> {
        self.submit(proposal, only_in_term).await?.await
    }

    /// Queues a proposal after earlier ones. The returned future completes when it is applied locally.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub async fn submit(
        &self,
        proposal: Proposal,
        only_in_term: Option<u64>,
    ) -> Result<impl Future<Output = Result<(EntryPosition, ApplyReply), ProposeError>> + Send + 'static, ProposeError>
    {
        let group = self.id;
        let unknown = move |why: String| ProposeError::Unknown { group, why };
        self.backups.wait_while_paused().await;
        self.check_commits()?;
        let (responder, complete) = ProgressResponder::complete_only();
        let mut write = self.raft.write(proposal).responder(responder);
        if let Some(term) = only_in_term {
            write = write.with_leader(*LogId::new_term_index(term, 0).committed_leader_id());
        }
        write.await.map_err(|fatal| unknown(fatal.to_string()))?;
        Ok(async move {
            // A partitioned leader could wait for a majority forever, so bound the caller's wait.
            let limit = Duration::from_millis(PROPOSE_LIMIT_MS);
            let late = move |_| {
                unknown(format!("a majority of replicas did not confirm the write within {PROPOSE_LIMIT_MS} ms"))
            };
            let done = tokio::time::timeout(limit, complete).await.map_err(late)?;
            match done.map_err(|_| unknown("the group stopped".to_owned()))? {
                Ok(done) => {
                    let position =
                        EntryPosition { index: done.log_id.index(), term: done.log_id.committed_leader_id().term };
                    Ok((position, done.data))
                }
                Err(ClientWriteError::ForwardToLeader(to)) => {
                    Err(ProposeError::NotLeading { group, leader: to.leader_id.map(NodeId) })
                }
                Err(other) => Err(unknown(other.to_string())),
            }
        })
    }

    /// Returns the commit index as of this call, confirmed by a majority. It may not be applied locally yet.
    ///
    /// # Errors
    /// Fails with [`ProposeError::NotLeading`] if this node cannot confirm that it is the leader.
    pub async fn read_index(&self) -> Result<u64, ProposeError> {
        let lost = || ProposeError::NotLeading { group: self.id, leader: self.leader() };
        // Without a majority the confirmation never arrives, so wait at most one lease.
        let read = tokio::time::timeout(self.lease(), self.raft.get_read_linearizer(ReadPolicy::ReadIndex)).await;
        match read {
            Ok(Ok(read)) => Ok(read.read_log_id().index()),
            Ok(Err(_)) | Err(_) => Err(lost()),
        }
    }

    /// Waits until entries up to `index` are applied here.
    ///
    /// # Errors
    /// Fails if the entries are not applied within `limit`.
    pub async fn applied(&self, index: u64, limit: Duration) -> Result<(), ProposeError> {
        let waited = self.raft.wait(Some(limit)).applied_index_at_least(Some(index), "read").await;
        waited.map(drop).map_err(|error| {
            let why = wait_failure(&error, &format!("apply the log up to entry {index}"), limit);
            ProposeError::Unknown { group: self.id, why }
        })
    }

    /// Waits for the next change of this node's role, its vote or the members. Never returns if the group has stopped.
    pub async fn changed(&self) {
        let mut metrics = self.raft.server_metrics();
        // On a follower, the metrics also change with every request of the leader.
        let state = |now: &RaftServerMetrics<Types>| (now.state, now.vote, *now.membership_config.log_id());
        let before = state(&metrics.borrow_and_update());
        while state(&metrics.borrow_and_update()) == before {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Notifies `observer` when this node gains or loses leadership, until the group stops. Leadership counts from the
    /// first applied entry of the term.
    pub async fn watch_leadership(self, observer: Arc<dyn ShardObserver>) {
        let mut metrics = self.raft.metrics();
        let mut roles = self.raft.server_metrics();
        let mut reported_term: Option<u64> = None;
        loop {
            let (leads, ended, state, vote) = {
                let now = metrics.borrow_watched();
                let applied = now.last_applied.as_ref().map(|last| last.committed_leader_id().term);
                let leads = (now.state.is_leader() && applied == Some(now.current_term)).then_some(now.current_term);
                // Report nothing between the election and the first applied entry.
                let ended = !now.state.is_leader() || reported_term.is_some_and(|term| term != now.current_term);
                (leads, ended, now.state, now.vote)
            };
            if reported_term.is_some() && ended {
                observer.stopped(self.id);
                reported_term = None;
            }
            if let Some(term) = leads.filter(|term| reported_term != Some(*term)) {
                observer.leading(self.id, term);
                reported_term = Some(term);
            }
            // The full metrics change with every entry. Only a leader that has yet to apply its first entry needs them.
            let is_settled = !state.is_leader() || leads.is_some();
            let is_same = |role: &RaftServerMetrics<Types>| role.state == state && role.vote == vote;
            while is_settled && is_same(&roles.borrow_and_update()) && roles.changed().await.is_ok() {}
            if metrics.changed().await.is_err() {
                break;
            }
        }
        if reported_term.is_some() {
            observer.stopped(self.id);
        }
    }

    /// Returns the group's snapshot state on this node.
    pub(crate) const fn snapshots(&self) -> &GroupSnapshots {
        &self.snapshots
    }

    /// Starts flushing the rows so that the log can be purged. Does not wait for the flush.
    ///
    /// # Errors
    /// Fails if the group has stopped.
    pub async fn snapshot(&self) -> Result<(), StartError> {
        self.raft.trigger().snapshot().await.map_err(|fatal| stopped(self.id, &fatal))
    }

    /// Purges the log up to `through` or the last flushed index, whichever is lower.
    ///
    /// # Errors
    /// Fails if the group has stopped.
    pub(crate) async fn purge(&self, through: u64) -> Result<(), StartError> {
        self.raft.trigger().purge_log(through).await.map_err(|fatal| stopped(self.id, &fatal))
    }

    /// Waits until the group stops, for any reason.
    pub(crate) async fn wait_until_stopped(self) {
        let mut metrics = self.raft.server_metrics();
        while metrics.changed().await.is_ok() {}
    }

    /// Ends the group's peer RPCs, then stops it. Committed entries stay in its log.
    pub async fn stop(&self) {
        self.stop_gate.close().await;
        // This fails only if the task has already exited.
        let _ = self.raft.shutdown().await;
        self.snapshots.stop().await;
        self.backups.clear();
    }
}

/// Returns the term if `metrics` show that their node is the elected leader.
fn leader_term(metrics: &RaftMetrics<Types>) -> Option<u64> {
    let vote = &metrics.vote;
    (vote.committed && vote.leader_id.voted_for == metrics.id).then_some(vote.leader_id.term)
}

fn stopped(group: GroupId, why: &impl ToString) -> StartError {
    StartError::Stopped { group, why: why.to_string() }
}

/// Explains why this node did not reach `goal`. The error's own text lists all metrics of the group, with the address of
/// each member, which callers must not see.
fn wait_failure(error: &WaitError, goal: &str, limit: Duration) -> String {
    match error {
        WaitError::Timeout(..) => format!("this node did not {goal} within {} ms", limit.as_millis()),
        WaitError::ShuttingDown => "the group stopped".to_owned(),
    }
}

fn config(group: GroupId, timing: Timing) -> Result<openraft::Config, StartError> {
    let config = openraft::Config {
        cluster_name: group.to_string(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        enable_pre_vote: Some(true),
        // A leader whose lease has ended is silent for this long, so that the followers that still hear it can elect
        // another. That takes a lease and an election timeout.
        quorum_loss_probe_interval: Some(2 * timing.election_max_ms + timing.heartbeat_ms),
        // A restarted leader must be elected again, because rows can lag behind the log after a crash.
        enable_leader_restore: Some(false),
        // We trigger flushes and purges ourselves, based on log size and replica lag.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Skip heartbeats while appends show that the leader is alive, if the election timeout allows it.
        heartbeat_min_interval: heartbeats::min_interval_ms(timing),
        install_snapshot_timeout: SNAPSHOT_LIMIT_MS,
        ..openraft::Config::default()
    };
    config.validate().map_err(|error| StartError::Timing { group, why: error.to_string() })
}
