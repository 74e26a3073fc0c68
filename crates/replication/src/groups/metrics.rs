//! Collects each group's state and counters for metrics.

use bascule_model::uid::{GroupId, NodeId};

use crate::counters::GroupCounts;
use crate::group::{Group, LogProgress, RaftRole, ReplicaProgress};
use crate::groups::Groups;

/// The metrics of one group on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetrics {
    /// The group.
    pub group: GroupId,
    /// This node's role in the group.
    pub role: RaftRole,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term and log indexes on this node.
    pub standing: LogProgress,
    /// Progress of the other replicas. Empty unless this node is the leader.
    pub followers: Vec<ReplicaProgress>,
    /// Counters since startup.
    pub counts: GroupCounts,
}

fn metrics(id: GroupId, group: &Group, node: NodeId) -> GroupMetrics {
    let mut followers = group.replicas();
    followers.retain(|replica| replica.node != node);
    GroupMetrics {
        group: id,
        role: group.role(),
        leader: group.leader(),
        standing: group.log_progress(),
        followers,
        counts: group.counts(),
    }
}

impl Groups {
    /// Returns the metrics of all groups, starting with the control group.
    #[must_use]
    pub fn metrics(&self) -> Vec<GroupMetrics> {
        self.all().map(|group| metrics(group.id(), group, self.node)).collect()
    }
}
