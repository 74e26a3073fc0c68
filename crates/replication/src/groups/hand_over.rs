//! Transfers leadership from this node to other nodes.

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::propose::ProposeError;

use crate::group::Group;
use crate::groups::Groups;

impl Groups {
    /// Starts transferring a group's leadership from this node to `to`. Does not wait for the election.
    ///
    /// # Errors
    /// Fails if the group is unknown or has stopped.
    pub async fn hand_over_here(&self, group: GroupId, to: NodeId) -> Result<(), ProposeError> {
        self.group(group)?.wait_and_hand_over(to).await
    }

    /// Transfers leadership of every group to its most up-to-date other voter, where possible.
    pub async fn step_down_all(&self) {
        for group in self.all() {
            self.step_down(group).await;
        }
    }

    /// If this node leads the group, transfers leadership to the most up-to-date other voter that is caught up and
    /// does not hang.
    async fn step_down(&self, group: &Group) {
        if let Some(next) = self.successor(group, Self::is_hung) {
            // If the transfer fails, the next round retries it.
            let _ = group.hand_over(next).await;
        }
    }

    /// Chooses another voter for a group that this node must give up, if possible one that has applied the log.
    pub(super) fn successor(&self, group: &Group, is_unfit: fn(&Self, NodeId) -> bool) -> Option<NodeId> {
        let may_lead = |node| node != self.node && !is_unfit(self, node);
        group.successor(|node| may_lead(node) && self.has_applied(group, node)).or_else(|| group.successor(may_lead))
    }

    /// Whether a node could answer at once as the group's leader. A new or restarted replica stores the log much faster
    /// than it applies it, and as the leader it would answer nothing until it is done.
    pub(super) fn has_applied(&self, group: &Group, node: NodeId) -> bool {
        group.term().is_some_and(|term| self.known.has_applied(node, group.id(), term))
    }
}
