//! The port for cluster operations: the status of groups and nodes, and plans for node changes.

use std::collections::BTreeSet;
use std::fmt;

use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::ports::assignment::Assignment;
use bascule_statemachine::ports::disk_space::DataDisk;
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_statemachine::shard::archive_check::ArchiveReport;

/// One change to a group's membership or leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipAction {
    /// Adds the node as a learner.
    AddLearner(NodeId),
    /// Replaces the voters by joint consensus. Removed voters become learners.
    ChangeVoters(BTreeSet<NodeId>),
    /// Removes a learner.
    RemoveLearner(NodeId),
    /// Transfers leadership to this voter.
    TransferLeader(NodeId),
}

/// An action and its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebalanceStep {
    /// The group.
    pub group: GroupId,
    /// The action.
    pub action: MembershipAction,
}

/// A rebalancing plan. Empty if no change is needed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RebalancePlan {
    /// The changed assignments, sorted by group.
    pub assignments: Vec<Assignment>,
    /// The steps, in execution order within each group.
    pub steps: Vec<RebalanceStep>,
}

/// The scenario to plan for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanScenario {
    /// The current node states.
    Nothing,
    /// One node changes its state.
    State {
        /// The node.
        node: NodeId,
        /// The state.
        state: NodeState,
    },
}

/// A replica of a group, as the group's leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// Whether it votes.
    pub votes: bool,
    /// Number of entries not yet acknowledged, or `None` if the replica has never responded to this leader.
    pub lag_entries: Option<u64>,
    /// Whether the replica responds and lacks only entries that may still be in flight.
    pub caught_up: bool,
    /// Whether the replica responds, but has long stored none of the entries that it lacks. It is then not caught up.
    pub stalled: bool,
}

/// The status of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The leader, if known. Without one, the other fields come from the latest report or are empty.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The last committed index.
    pub committed: u64,
    /// The last index that the leader has applied.
    pub applied: u64,
    /// The current replicas, sorted by node id.
    pub replicas: Vec<Replica>,
}

/// A node's status, as seen by the reporting node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// Whether the node is reachable. Always true for the reporting node.
    pub reachable: bool,
    /// Milliseconds since the last heartbeat, or `None` if there was none.
    pub silent_ms: Option<u64>,
    /// Milliseconds by which its clock is ahead of the voters' median, or else of the reporting node's, if known.
    pub clock_ahead_ms: Option<i64>,
    /// The last reported build, or empty if unknown.
    pub build: String,
    /// The last reported process start time, by that node's clock.
    pub began: Option<Millis>,
    /// The last reported space on the data disk.
    pub space: Option<DataDisk>,
    /// The last reported damage and repairs.
    pub storage: Option<StorageHealth>,
    /// Its readiness, or `None` if it cannot be reached or its build does not report this.
    pub readiness: Option<NodeReadiness>,
}

/// Whether a node can serve calls, and what its watchdog has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeReadiness {
    /// Why the node is not ready, or `None` if it is.
    pub not_ready_reason: Option<String>,
    /// Whether a disk or apply hangs, or did so a moment ago. The node should not lead.
    pub is_hung: bool,
    /// Whether the disk of its Raft log, tables or audit logs hangs.
    pub cannot_store: bool,
    /// The stages of the node that are near their limit.
    pub near_limits: Vec<NearLimit>,
    /// The state of its seal, if it has one.
    pub seal: Option<SealHealth>,
    /// What is wrong with the files of its keys and certificates.
    pub file_problem: Option<String>,
}

/// How a `file_problem` begins if it would stop the node's next start.
pub const CANNOT_START: &str = "could not start again";

impl NodeReadiness {
    /// Whether the node's own checks have found that it would not come back after a stop.
    #[must_use]
    pub fn cannot_restart(&self) -> bool {
        self.seal.as_ref().is_some_and(|seal| !seal.unseal_error.is_empty())
            || self.file_problem.as_ref().is_some_and(|problem| problem.starts_with(CANNOT_START))
    }
}

/// The result of a node's last check of its seal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SealHealth {
    /// When the check ended, or `None` before the first one.
    pub checked: Option<Millis>,
    /// Why the node could not start again; empty if it could.
    pub unseal_error: String,
    /// Why its files may need an old version of the provider's key; empty if they do not.
    pub rewrap_error: String,
}

/// A stage of a node that cannot take many more events.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NearLimit {
    /// `processor`, `storage`, `delivery` or `replication`. A newer build may report others.
    pub stage: String,
    /// The shard group, if the stage belongs to one.
    pub group: Option<GroupId>,
}

/// What a node knows about damage in its files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageHealth {
    /// Damage that the scrub has found and that remains. Empty if there is none.
    pub damage: String,
    /// Whether that damage is in the Raft log or the tables.
    pub replicas_damaged: bool,
    /// When the part that was checked longest ago was checked, or `None` if one has not been since the start.
    pub scrubbed: Option<Millis>,
    /// Whether the node is fetching its replicas again.
    pub repairing: bool,
    /// How many repairs the node has begun.
    pub repairs: u32,
    /// When the last one began.
    pub repair_began: Option<Millis>,
    /// The damage that led to it.
    pub repair_cause: String,
}

/// The status of the upgrade to a higher feature level ([`bascule_statemachine::level`]).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The cluster's current level.
    pub level: u32,
    /// The highest level supported by all nodes that have reported. Equals `level` if no raise is possible.
    pub next: u32,
    /// The highest level that the reporting node supports.
    pub highest: u32,
    /// The nodes that do not support `highest`, sorted by id.
    pub older: Vec<NodeId>,
    /// The unresponsive nodes, sorted by id. They could come back with any build.
    pub silent: Vec<NodeId>,
    /// Whether an operator has put the automatic raise on hold.
    pub held: bool,
    /// When the level will be raised automatically, if scheduled.
    pub raises_at: Option<Millis>,
}

/// The cluster's status, as seen by one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The reporting node.
    pub seen_from: NodeId,
    /// Every group, ascending.
    pub groups: Vec<(GroupId, GroupStatus)>,
    /// All nodes except removed ones, sorted by id.
    pub nodes: Vec<(NodeId, NodeStatus)>,
    /// The feature level.
    pub upgrade: Upgrade,
}

/// Why a node should not be stopped now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopBlocker {
    /// A group currently has no leader.
    NoLeader(GroupId),
    /// The node leads a group: it should be drained first.
    Leads(GroupId),
    /// Stopping the node would leave a group without a majority.
    NoQuorum {
        /// The group.
        group: GroupId,
        /// The number of caught-up voters that would remain.
        left: usize,
        /// The number of voters needed for a majority.
        needed: usize,
    },
}

impl fmt::Display for StopBlocker {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader(group) => write!(out, "{group} has no leader"),
            Self::Leads(group) => write!(out, "it leads {group}"),
            Self::NoQuorum { group, left, needed } => {
                write!(out, "{group} would be left with `{left}` voters that are caught up, and needs {needed}")
            }
        }
    }
}

impl GroupStatus {
    fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.votes)
    }

    /// How many voters must agree.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Returns how many more caught-up voters can fail without losing the majority. Negative if it is already lost.
    #[must_use]
    pub fn margin(&self) -> i64 {
        let whole = self.voters().filter(|replica| replica.caught_up).count();
        i64::try_from(whole).unwrap_or(i64::MAX) - i64::try_from(self.quorum()).unwrap_or_default()
    }
}

impl Status {
    /// How many groups a node leads.
    #[must_use]
    pub fn led(&self, node: NodeId) -> usize {
        self.groups.iter().filter(|(_, group)| group.leader == Some(node)).count()
    }

    /// Returns the reasons not to stop the node now. Empty if stopping is safe.
    #[must_use]
    pub fn stop_blockers(&self, node: NodeId) -> Vec<StopBlocker> {
        let mut obstacles = Vec::new();
        for (group, status) in &self.groups {
            let group = *group;
            match status.leader {
                None => obstacles.push(StopBlocker::NoLeader(group)),
                Some(leader) if leader == node => obstacles.push(StopBlocker::Leads(group)),
                Some(_) => {}
            }
            let left = status.voters().filter(|replica| replica.caught_up && replica.node != node).count();
            let (votes, needed) = (status.voters().any(|replica| replica.node == node), status.quorum());
            if votes && left < needed {
                obstacles.push(StopBlocker::NoQuorum { group, left, needed });
            }
        }
        obstacles
    }
}

/// Inspects and moves groups across the cluster.
pub trait Cluster: Send + Sync {
    /// Returns the cluster's status. Unresponsive nodes are reported in it and do not cause an error.
    fn status(&self) -> PortFuture<'_, Result<Status, LeaderQueryError>>;

    /// Returns the feature level, including every raise that was committed before the call.
    fn confirmed_level(&self) -> PortFuture<'_, Result<u32, LeaderQueryError>>;

    /// Returns the id of this node.
    fn local_node(&self) -> NodeId;

    /// Returns what a node last reported about its archives in a group, if anything. Reads no rows.
    fn archive_report(&self, node: NodeId, group: GroupId) -> Option<ArchiveReport>;

    /// Computes the plan for a scenario from the current control state, without writing anything.
    fn plan(&self, change: PlanScenario) -> PortFuture<'_, Result<RebalancePlan, LeaderQueryError>>;

    /// Starts transferring a group's leadership to `to`. The rebalancer may later return it to the preferred leader.
    fn hand_over(&self, group: GroupId, to: NodeId) -> PortFuture<'_, Result<(), LeaderQueryError>>;

    /// Holds or resumes the automatic raise of the feature level. All reachable nodes know the setting when this
    /// returns.
    fn hold_upgrade(&self, held: bool) -> PortFuture<'_, ()>;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(leader: Option<u64>, replicas: &[(u64, bool, bool)]) -> GroupStatus {
        let replica = |(node, votes, caught_up): &(u64, bool, bool)| Replica {
            node: NodeId(*node),
            votes: *votes,
            lag_entries: Some(0),
            caught_up: *caught_up,
            stalled: false,
        };
        let replicas = replicas.iter().map(replica).collect();
        GroupStatus { leader: leader.map(NodeId), replicas, ..GroupStatus::default() }
    }

    #[test]
    fn node_may_stop_if_enough_others_remain() {
        let (yes, no) = (true, false);
        let no_quorum = |left, needed| StopBlocker::NoQuorum { group: GroupId(7), left, needed };
        for (leader, replicas, margin, obstacles) in [
            (Some(2), &[(1, yes, yes), (2, yes, yes), (3, yes, yes)][..], 1, vec![]),
            (Some(1), &[(1, yes, yes), (2, yes, yes), (3, yes, yes)], 1, vec![StopBlocker::Leads(GroupId(7))]),
            (Some(2), &[(1, yes, yes), (2, yes, yes), (3, yes, no)], 0, vec![no_quorum(1, 2)]),
            (Some(2), &[(1, yes, no), (2, yes, yes), (3, yes, yes)], 0, vec![]),
            (Some(2), &[(1, yes, no), (2, yes, yes), (3, yes, no)], -1, vec![no_quorum(1, 2)]),
            (Some(2), &[(1, no, no), (2, yes, yes)], 0, vec![]),
            (Some(2), &[(2, yes, yes), (3, yes, yes), (4, yes, no)], 0, vec![]),
            (Some(1), &[(1, yes, yes)], 0, vec![StopBlocker::Leads(GroupId(7)), no_quorum(0, 1)]),
            (None, &[(1, yes, yes), (2, yes, yes), (3, yes, yes)], 1, vec![StopBlocker::NoLeader(GroupId(7))]),
            (None, &[], -1, vec![StopBlocker::NoLeader(GroupId(7))]),
            (Some(2), &[(1, yes, yes), (2, yes, yes), (3, yes, yes), (4, yes, yes), (5, yes, no)], 1, vec![]),
        ] {
            let group = group(leader, replicas);
            assert_eq!(group.margin(), margin, "{replicas:?}");
            let status = Status {
                seen_from: NodeId(1),
                groups: vec![(GroupId(7), group)],
                nodes: Vec::new(),
                upgrade: Upgrade::default(),
            };
            assert_eq!(status.stop_blockers(NodeId(1)), obstacles, "{leader:?} {replicas:?}");
        }
    }
}
