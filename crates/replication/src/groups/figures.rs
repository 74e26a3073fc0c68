//! Collects each group's state and counters for metrics.

use bascule_model::uid::{GroupId, NodeId};

use crate::group::{Group, Replica, Role, Standing};
use crate::groups::Groups;
use crate::machine::Machine;
use crate::tally::Counts;

/// The metrics of one group on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Figures {
    /// The group.
    pub group: GroupId,
    /// This node's role in the group.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term and log indexes on this node.
    pub standing: Standing,
    /// Progress of the other replicas. Empty unless this node is the leader.
    pub followers: Vec<Replica>,
    /// Counters since startup.
    pub counts: Counts,
}

fn figures<M: Machine>(id: GroupId, group: &Group<M>, node: NodeId) -> Figures {
    let mut followers = group.replicas();
    followers.retain(|replica| replica.node != node);
    Figures {
        group: id,
        role: group.role(),
        leader: group.leader(),
        standing: group.standing(),
        followers,
        counts: group.counts(),
    }
}

impl Groups {
    /// Returns the metrics of all groups, starting with the control group.
    #[must_use]
    pub fn figures(&self) -> Vec<Figures> {
        let control = figures(GroupId::CONTROL, &self.control.group, self.node);
        let shards = self.shards.iter().map(|(id, shard)| figures(*id, &shard.group, self.node));
        [control].into_iter().chain(shards).collect()
    }
}
