//! The nodes that the control state assigns to a group.

use std::collections::BTreeSet;

use bascule_model::uid::{GroupId, NodeId};

use crate::codec::control as wire;

/// The nodes that should host a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The group.
    pub group: GroupId,
    /// The 1, 3 or 5 voters. The first is the preferred leader.
    pub voters: Vec<NodeId>,
    /// Members that do not vote.
    pub learners: BTreeSet<NodeId>,
}

impl Assignment {
    /// Converts from the wire format.
    #[must_use]
    pub fn of(message: &wire::Assignment) -> Self {
        Self {
            group: GroupId(message.group),
            voters: message.voters.iter().copied().map(NodeId).collect(),
            learners: message.learners.iter().copied().map(NodeId).collect(),
        }
    }

    /// Converts to the wire format.
    #[must_use]
    pub fn to_wire(&self) -> wire::Assignment {
        wire::Assignment {
            group: self.group.0,
            voters: self.voters.iter().map(|node| node.0).collect(),
            learners: self.learners.iter().map(|node| node.0).collect(),
        }
    }

    /// Whether the node is assigned a replica.
    #[must_use]
    pub fn includes(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_read_back() {
        let message = wire::Assignment { group: 3, voters: vec![4, 2, 9], learners: vec![1, 5] };
        let assignment = Assignment::of(&message);
        assert_eq!(assignment.to_wire(), message);
        assert_eq!([9, 5, 3].map(|node| assignment.includes(NodeId(node))), [true, true, false]);
    }
}
