//! Assigns groups to nodes. Deterministic, so every node computes the same plan.
//!
//! In: the nodes with their zones and states, the groups, and the current assignments.
//! Out: the changed assignments with their steps, and a group's next step from its actual membership.
//! Never: elections, network access, or moves that no rule requires.
//!
//! The rules, in order of priority:
//!
//! 1. Replicas are placed only on usable nodes: active or draining ones.
//! 2. The control group has five, three or one voter: the most that the usable nodes allow. All other usable nodes
//!    are learners, because each needs a view. Likewise, a shard group has `replicas`, three or one voter. With two
//!    nodes, the second is a learner.
//! 3. Voters of a group are in different zones, or spread evenly where there are fewer zones.
//! 4. If two nodes' loads differ by two or more, shard replicas move to the less loaded node, provided that it is
//!    active and the rules above allow it. Replicas do not move in a cluster of fewer than three nodes, because adding
//!    a third would undo the moves.
//! 5. A group's first voter is its preferred leader, and is an active node if possible. Leaders are balanced across
//!    nodes to within one where the replicas allow it, then across zones.
//! 6. If only some groups have the slots of ordering keys, rules 4 and 5 hold among those first. The others then even out
//!    the totals as far as they can.
//!
//! Assignments that already satisfy the rules do not change.

mod balance;
mod leaders;
mod replicas;
mod step;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::RebalancePlan;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::control::topology::ClusterNode;
use bascule_statemachine::ports::assignment::Assignment;

pub use step::{CurrentMembership, next_step};

/// Number of control group voters, given enough nodes.
const CONTROL_VOTERS_COUNT: usize = 5;
/// The fallback number of voters, used if there are too few nodes for the full count.
const VOTERS_COUNT: usize = 3;

/// The properties of a node that matter for placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementNode {
    /// Its id.
    pub id: NodeId,
    /// Its zone.
    pub zone: String,
    /// Its state.
    pub state: NodeState,
}

impl PlacementNode {
    /// The part of a cluster node that placement uses.
    #[must_use]
    pub fn of(node: &ClusterNode) -> Self {
        Self { id: node.id, zone: node.zone.clone(), state: node.state }
    }

    const fn is_usable(&self) -> bool {
        matches!(self.state, NodeState::Active | NodeState::Draining)
    }
}

/// Plans the control group and the shard groups `shards`, of which the first `key_groups` have slots. Each shard group
/// should have `replicas` voters, an odd number. Returns an empty plan if no node is usable.
#[must_use]
pub fn plan(
    nodes: &[PlacementNode],
    (shards, key_groups): (&[GroupId], usize),
    current: &[Assignment],
    replicas: usize,
) -> RebalancePlan {
    let usable_nodes = UsableNodes::of(nodes);
    if usable_nodes.nodes.is_empty() {
        return RebalancePlan::default();
    }
    let old: BTreeMap<GroupId, &Assignment> = current.iter().map(|assignment| (assignment.group, assignment)).collect();
    let keyed = if key_groups < shards.len() { &shards[..key_groups] } else { &[] };
    let placed = replicas::place(&usable_nodes, (shards, keyed), &old, replicas);
    let leaders = leaders::choose(&usable_nodes, (&placed, keyed), &old);
    let mut plan = RebalancePlan::default();
    for (group, voters) in placed {
        let learners = learners_of(&usable_nodes, group, &voters);
        let first = leaders.get(&group).copied();
        let rest = voters.iter().copied().filter(|node| Some(*node) != first);
        let assignment = Assignment { group, voters: first.into_iter().chain(rest).collect(), learners };
        let before = old.get(&group).copied();
        if before.is_some_and(|before| is_same(before, &assignment)) {
            continue;
        }
        plan.steps.extend(step::all(before, &assignment));
        plan.assignments.push(assignment);
    }
    plan
}

/// Compares assignments, ignoring the order of voters after the first.
fn is_same(a: &Assignment, b: &Assignment) -> bool {
    let set = |assignment: &Assignment| assignment.voters.iter().copied().collect::<BTreeSet<NodeId>>();
    a.voters.first() == b.voters.first() && set(a) == set(b) && a.learners == b.learners
}

/// Returns a group's learners.
fn learners_of(usable_nodes: &UsableNodes<'_>, group: GroupId, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let all = group == GroupId::CONTROL || usable_nodes.nodes.len() < VOTERS_COUNT;
    let others = usable_nodes.nodes.keys().copied().filter(|node| !voters.contains(node));
    if all { others.collect() } else { BTreeSet::new() }
}

/// The groups of one round of balancing.
#[derive(Clone, Copy)]
enum Round<'a> {
    /// Only these count and move.
    KeyGroups(&'a [GroupId]),
    /// All count, and all but these move.
    Others(&'a [GroupId]),
}

impl Round<'_> {
    fn counts(self, group: GroupId) -> bool {
        matches!(self, Self::Others(_)) || self.moves(group)
    }

    fn moves(self, group: GroupId) -> bool {
        match self {
            Self::KeyGroups(keyed) => keyed.binary_search(&group).is_ok(),
            Self::Others(keyed) => keyed.binary_search(&group).is_err(),
        }
    }
}

/// The usable nodes.
struct UsableNodes<'nodes> {
    nodes: BTreeMap<NodeId, &'nodes PlacementNode>,
}

impl<'nodes> UsableNodes<'nodes> {
    fn of(nodes: &'nodes [PlacementNode]) -> Self {
        Self { nodes: nodes.iter().filter(|node| node.is_usable()).map(|node| (node.id, node)).collect() }
    }

    fn zone(&self, node: NodeId) -> &'nodes str {
        self.nodes.get(&node).map_or("", |node| node.zone.as_str())
    }

    fn is_active(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.state == NodeState::Active)
    }

    /// How many voters a group has.
    fn voters(&self, group: GroupId, replicas: usize) -> usize {
        let most = if group == GroupId::CONTROL { CONTROL_VOTERS_COUNT } else { replicas };
        let count = self.nodes.len();
        if count < VOTERS_COUNT || most < VOTERS_COUNT {
            1
        } else if count < most {
            VOTERS_COUNT
        } else {
            most
        }
    }

    /// How many of `voters` are in the zone of `node`.
    fn voters_in_zone(&self, voters: &BTreeSet<NodeId>, node: NodeId) -> usize {
        let zone = self.zone(node);
        voters.iter().filter(|voter| self.zone(**voter) == zone).count()
    }
}
