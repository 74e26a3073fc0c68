//! The view's nodes, join tokens and group assignments.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::codec::control::rows::{AssignmentRow, JoinTokenRow, NodeRow};
use bascule_statemachine::control::topology::ClusterNode;
use bascule_statemachine::ports::assignment::Assignment;

/// A join token, without the hash of its secret.
#[derive(Debug, Clone, Default)]
pub struct JoinToken {
    /// Its uid.
    pub uid: Uid,
    /// Its public id.
    pub id: String,
    /// The zone that the joining node must be in; empty for any zone.
    pub zone: String,
    /// When it was created.
    pub created: Millis,
    /// When it expires.
    pub expires: Millis,
    /// The node that used this token to join.
    pub used_by: Option<NodeId>,
}

impl JoinToken {
    fn from_row(row: JoinTokenRow) -> Self {
        Self {
            uid: Uid(row.uid),
            id: row.id,
            zone: row.zone,
            created: Millis(row.created_ms),
            expires: Millis(row.expires_ms),
            used_by: (row.used_by > 0).then_some(NodeId(row.used_by)),
        }
    }
}

/// Cluster membership at one control index.
#[derive(Debug, Clone, Default)]
pub struct Members {
    nodes: BTreeMap<NodeId, Arc<ClusterNode>>,
    tokens: BTreeMap<Uid, Arc<JoinToken>>,
    assignments: BTreeMap<GroupId, Arc<Assignment>>,
}

impl Members {
    pub(crate) fn put_node(&mut self, row: NodeRow) {
        self.nodes.insert(NodeId(row.id), Arc::new(ClusterNode::from_row(row)));
    }

    /// Stores a token without its secret hash, which only the state machine needs.
    pub(crate) fn put_token(&mut self, row: JoinTokenRow) {
        self.tokens.insert(Uid(row.uid), Arc::new(JoinToken::from_row(row)));
    }

    pub(crate) fn put_assignment(&mut self, row: &AssignmentRow) {
        if let Some(assignment) = &row.assignment {
            self.assignments.insert(GroupId(assignment.group), Arc::new(Assignment::of(assignment)));
        }
    }

    pub(crate) fn delete_token(&mut self, uid: Uid) {
        self.tokens.remove(&uid);
    }

    /// Returns a node, even if it has been removed.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<ClusterNode>> {
        self.nodes.get(&id)
    }

    /// Returns all nodes, including removed ones, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<ClusterNode>> {
        self.nodes.values()
    }

    /// Whether the node is known and has not been removed.
    #[must_use]
    pub fn is_member(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.state != NodeState::Gone)
    }

    /// Whether the node is a member or has a higher id than any in this view. A lagging node must accept newer peers in
    /// order to catch up. This is safe because node ids are never reused.
    #[must_use]
    pub fn may_be_member(&self, id: NodeId) -> bool {
        let newest = self.nodes.last_key_value().map(|(newest, _)| *newest);
        self.is_member(id) || newest.is_none_or(|newest| id > newest)
    }

    /// Returns the node's peer address, `host:port`.
    #[must_use]
    pub fn address(&self, id: NodeId) -> Option<&str> {
        self.node(id).map(|node| node.facts.address.as_str())
    }

    /// Returns the join tokens in creation order, without secret hashes.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<JoinToken>> {
        self.tokens.values()
    }

    /// Returns one join token, without its secret hash.
    #[must_use]
    pub fn token(&self, uid: Uid) -> Option<&Arc<JoinToken>> {
        self.tokens.get(&uid)
    }

    /// Returns the nodes assigned to a group.
    #[must_use]
    pub fn assignment(&self, group: GroupId) -> Option<&Arc<Assignment>> {
        self.assignments.get(&group)
    }

    /// Returns all assignments, ordered by group.
    pub fn assignments(&self) -> impl Iterator<Item = &Arc<Assignment>> {
        self.assignments.values()
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::fault::Kind;
    use bascule_model::uid::ControlIndex;
    use bascule_statemachine::codec::control as wire;
    use bascule_statemachine::control::state::{Effect, Row, State};
    use bytes::Bytes;

    use super::*;
    use crate::View;

    fn node(id: u64, state: NodeState) -> NodeRow {
        let facts = wire::NodeFacts { address: format!("n{id}:6473"), ..wire::NodeFacts::default() };
        NodeRow { id, zone: "a".to_owned(), state: state as i32, facts: Some(facts), ..NodeRow::default() }
    }

    fn rows() -> Vec<Row> {
        let assignment = wire::Assignment { group: 1, voters: vec![2, 1, 3], learners: vec![4] };
        let secret_hash = Bytes::from_static(&[7; 32]);
        vec![
            Row::Node(node(1, NodeState::Active)),
            Row::Node(node(2, NodeState::Gone)),
            Row::JoinToken(JoinTokenRow { uid: 9, id: "t".to_owned(), secret_hash, ..JoinTokenRow::default() }),
            Row::Assignment(AssignmentRow { assignment: Some(assignment), changed_at: 5 }),
        ]
    }

    #[test]
    fn view_loads_nodes_from_effects_and_from_full_state() {
        let (mut kept, mut state) = (View::default(), State::default());
        for row in rows() {
            let effect = Effect::Upsert(Box::new(row));
            kept.apply_effect(effect.clone());
            state.apply_effect(effect);
        }
        for view in [&kept, &View::of(ControlIndex(5), state)] {
            let members = &view.members;
            assert_eq!([1, 2, 3].map(|id| members.is_member(NodeId(id))), [true, false, false]);
            assert_eq!([1, 2, 3].map(|id| members.may_be_member(NodeId(id))), [true, false, true]);
            assert_eq!((members.nodes().count(), members.address(NodeId(2))), (2, Some("n2:6473")));
            let token = members.token(Uid(9)).unwrap();
            assert_eq!((token.id.as_str(), token.used_by, members.tokens().count()), ("t", None, 1));
            let assignment = members.assignment(GroupId(1)).unwrap();
            assert_eq!(assignment.voters, [2, 1, 3].map(NodeId));
            assert_eq!((members.assignments().count(), members.assignment(GroupId(0))), (1, None));
        }
        kept.apply_effect(Effect::Delete { kind: Kind::JoinToken, uid: Uid(9) });
        assert!(kept.members.token(Uid(9)).is_none());
    }
}
