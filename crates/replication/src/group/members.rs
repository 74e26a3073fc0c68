//! Reports a group's membership and replication progress, and makes single membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant, ServerState};

use bascule_model::uid::NodeId;
use bascule_statemachine::ports::propose::ProposeError;

use crate::group::Group;
use crate::limits::CAUGHT_UP_LIMIT_ENTRIES;
use crate::progress::ReplicaHealth;
use crate::raft::{LogId, Peer, Vote};
use crate::runtime;

/// A group's members, as known to this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The voters of each active configuration. There are two during a membership change.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Members that do not vote.
    pub learners: BTreeSet<NodeId>,
}

impl Members {
    /// Whether a membership change is in progress.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }

    /// Whether the node is the only voter.
    #[must_use]
    pub fn is_only_voter(&self, node: NodeId) -> bool {
        !self.voters.is_empty() && self.voters.iter().all(|voters| voters.len() == 1 && voters.contains(&node))
    }

    /// Whether the node is a voter or a learner.
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.learners.contains(&node) || self.voters.iter().any(|voters| voters.contains(&node))
    }
}

/// A replica's progress, as known to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The node.
    pub node: NodeId,
    /// Index of the last entry known to be on the replica's disk.
    pub matched: u64,
    /// Whether the replica is a voter.
    pub votes: bool,
    /// Number of entries that the replica lacks, or `None` if it has never acknowledged one.
    pub lag_entries: Option<u64>,
    /// Whether the replica responded within the last lease period.
    pub answers: bool,
    /// Whether the replica responds and lacks only entries that may still be in flight.
    pub caught_up: bool,
    /// Whether the replica responds, but has long stored none of the entries that it lacks.
    pub stalled: bool,
}

/// A group's term and log indexes on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogProgress {
    /// The term.
    pub term: u64,
    /// The last entry of the log.
    pub last: u64,
    /// The last committed index.
    pub committed: u64,
    /// The last applied index.
    pub applied: u64,
    /// The last index flushed since startup. The log can be purged up to here.
    pub snapshot: u64,
    /// The last index purged from the log.
    pub purged: u64,
}

/// A node's role in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRole {
    /// The node has no replica.
    Absent,
    /// Replicates the log without voting.
    Learner,
    /// Replicates the log and votes.
    Follower,
    /// Is running an election.
    Candidate,
    /// Leads the group.
    Leader,
    /// The group has stopped on this node.
    Stopped,
}

impl RaftRole {
    /// Returns the name used in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

impl Group {
    /// Returns the members according to the latest membership entry in this node's log.
    #[must_use]
    pub fn members(&self) -> Members {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let of = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        Members {
            voters: membership.get_joint_config().iter().map(of).collect(),
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
        }
    }

    /// Returns the address that a member had when it joined the group.
    #[must_use]
    pub fn address(&self, node: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let peer = now.membership_config.membership().get_node(&node.0)?;
        Some(peer.address.clone()).filter(|address| !address.is_empty())
    }

    /// Returns the term and log indexes on this node.
    #[must_use]
    pub fn log_progress(&self) -> LogProgress {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let index = |id: &Option<LogId>| id.as_ref().map_or(0, LogId::index);
        LogProgress {
            term: now.current_term,
            last: now.last_log_index.unwrap_or_default(),
            committed: index(&now.cluster_committed),
            applied: index(&now.last_applied),
            // openraft's value includes entries applied before startup, so cap it at the index that we flushed.
            snapshot: index(&now.snapshot).min(self.snapshots().flushed()),
            purged: index(&now.purged),
        }
    }

    /// Returns the term of the last applied entry, or zero.
    pub(crate) fn applied_term(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_applied.map_or(0, |last| last.committed_leader_id().term)
    }

    /// Lets a group that was started without elections hold them.
    pub(crate) fn allow_elections(&self) {
        self.raft.runtime_config().elect(true);
    }

    /// Returns this node's current vote.
    pub(crate) fn current_vote(&self) -> Vote {
        self.raft.metrics().borrow_watched().vote
    }

    /// Whether this node has applied the log up to and including `entry`.
    pub(crate) fn has_applied(&self, entry: &LogId) -> bool {
        self.raft.metrics().borrow_watched().last_applied.is_some_and(|applied| applied >= *entry)
    }

    /// Returns this node's role in the group.
    #[must_use]
    pub fn role(&self) -> RaftRole {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        match now.state {
            _ if now.running_state.is_err() => RaftRole::Stopped,
            ServerState::Learner if now.membership_config.membership().get_node(&now.id).is_none() => RaftRole::Absent,
            ServerState::Learner => RaftRole::Learner,
            ServerState::Follower => RaftRole::Follower,
            ServerState::Candidate => RaftRole::Candidate,
            ServerState::Leader => RaftRole::Leader,
            ServerState::Shutdown => RaftRole::Stopped,
        }
    }

    /// Returns the progress of all replicas, including this one, sorted by node id. Empty unless this node is the
    /// leader.
    #[must_use]
    pub fn replicas(&self) -> Vec<ReplicaProgress> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let last = now.last_log_index.unwrap_or_default();
        let voters: BTreeSet<u64> = now.membership_config.membership().voter_ids().collect();
        let lease = self.lease();
        let answers = |node: &u64| {
            let heard = now.heartbeat.as_ref().and_then(|heard| heard.get(node).copied().flatten());
            *node == now.id || heard.is_some_and(|at| at.elapsed() < lease)
        };
        let watchdog = self.stalls.watchdog.lock();
        let replica = |(node, matched): (&u64, &Option<LogId>)| {
            let answers = answers(node);
            let lag_entries = matched.as_ref().map(|matched| last.saturating_sub(matched.index()));
            let matched = matched.as_ref().map_or(0, LogId::index);
            let health = watchdog.health(now.current_term, NodeId(*node), matched);
            let is_near = lag_entries.is_some_and(|lag| lag <= CAUGHT_UP_LIMIT_ENTRIES);
            ReplicaProgress {
                node: NodeId(*node),
                matched,
                votes: voters.contains(node),
                lag_entries,
                answers,
                caught_up: answers && is_near && health == ReplicaHealth::Advancing,
                stalled: health == ReplicaHealth::Stalled,
            }
        };
        now.replication.iter().flatten().map(replica).collect()
    }

    /// Returns the most up-to-date voter that is caught up and `may_lead`, if this node is the leader.
    pub(crate) fn successor(&self, may_lead: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let members = self.members();
        let votes = |node: NodeId| members.voters.iter().all(|voters| voters.contains(&node));
        let fit = |replica: &ReplicaProgress| may_lead(replica.node) && replica.caught_up && votes(replica.node);
        self.replicas().into_iter().filter(fit).max_by_key(|replica| replica.matched).map(|replica| replica.node)
    }

    /// Adds a learner, without waiting for it to catch up.
    ///
    /// # Errors
    /// Fails if this node is not the leader or the change is not confirmed.
    pub async fn add_learner(&self, node: NodeId, peer: Peer) -> Result<(), ProposeError> {
        self.change_membership(ChangeMembers::AddNodes(BTreeMap::from([(node.0, peer)]))).await
    }

    /// Replaces the set of voters. New voters must already be members; removed voters become learners.
    ///
    /// # Errors
    /// Fails if this node is not the leader or the change is not confirmed.
    pub async fn set_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), ProposeError> {
        self.change_membership(ChangeMembers::ReplaceAllVoters(voters.iter().map(|node| node.0).collect())).await
    }

    /// Removes a learner.
    ///
    /// # Errors
    /// Fails if this node is not the leader or the change is not confirmed.
    pub async fn remove_learner(&self, node: NodeId) -> Result<(), ProposeError> {
        self.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([node.0]))).await
    }

    /// Transfers leadership to a voter, which takes over immediately if its log is complete. This node gives up its
    /// lease for the term even if the transfer fails. Does nothing unless it leads.
    ///
    /// # Errors
    /// Fails if the group has stopped, or an earlier leader may still hold its lease, for which a successor does not wait.
    pub async fn hand_over(&self, to: NodeId) -> Result<(), ProposeError> {
        let failed = |why: String| ProposeError::Unknown { group: self.id, why };
        let Some(term) = self.term() else { return Ok(()) };
        if runtime::now() < self.leases.own_from() {
            return Err(failed("the leader is new, and waits for the end of the earlier lease; try again".to_owned()));
        }
        // Void the lease first: once the transfer starts, recent confirmations no longer rule out another leader.
        self.offered.store(term, Ordering::Release);
        self.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| failed(fatal.to_string()))
    }

    /// Like [`Self::hand_over`], but waits for the end of an earlier leader's lease.
    pub(crate) async fn wait_and_hand_over(&self, to: NodeId) -> Result<(), ProposeError> {
        tokio::time::sleep_until(self.leases.own_from()).await;
        self.hand_over(to).await
    }

    async fn change_membership(&self, change: ChangeMembers<u64, Peer>) -> Result<(), ProposeError> {
        let group = self.id;
        // openraft would refuse too, but log an error.
        let committed_term =
            self.raft.metrics().borrow_watched().local_committed.map(|id| id.committed_leader_id().term);
        if self.term().is_some_and(|term| Some(term) != committed_term) {
            return Err(ProposeError::NotLeading { group, leader: None });
        }
        match self.raft.change_membership(change, true).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(ProposeError::NotLeading { group, leader: to.leader_id.map(NodeId) })
            }
            Err(error) => Err(ProposeError::Unknown { group, why: error.to_string() }),
        }
    }
}
