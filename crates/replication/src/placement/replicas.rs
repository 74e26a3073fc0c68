//! Places voters: makes the changes that the rules require, then balances the load.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::assignment::Assignment;

use super::balance::{self, MovableLoad};
use super::{Round, UsableNodes, VOTERS_COUNT};

/// The voters of each group.
pub(super) type VotersByGroup = BTreeMap<GroupId, BTreeSet<NodeId>>;

pub(super) fn place(
    usable_nodes: &UsableNodes<'_>,
    (shards, keyed): (&[GroupId], &[GroupId]),
    old: &BTreeMap<GroupId, &Assignment>,
    replicas: usize,
) -> VotersByGroup {
    let groups: BTreeSet<GroupId> = shards.iter().copied().chain([GroupId::CONTROL]).collect();
    let kept = |group: &GroupId| {
        let before = old.get(group).map(|assignment| assignment.voters.as_slice()).unwrap_or_default();
        before.iter().copied().filter(|node| usable_nodes.nodes.contains_key(node)).collect::<BTreeSet<NodeId>>()
    };
    let mut placed: VotersByGroup = groups.iter().map(|group| (*group, kept(group))).collect();
    for group in groups {
        // Recompute the load, so that it reflects the groups placed so far.
        let load = load(usable_nodes, &placed, Round::Others(keyed));
        let Some(voters) = placed.get_mut(&group) else {
            continue;
        };
        let leader = old.get(&group).and_then(|assignment| assignment.voters.first()).copied();
        let one = GroupPlacer { usable_nodes, load: &load, leader };
        one.fill(voters, usable_nodes.voters(group, replicas));
        one.spread_over_zones(voters);
    }
    if usable_nodes.nodes.len() >= VOTERS_COUNT {
        for round in [Round::KeyGroups(keyed), Round::Others(keyed)] {
            balance::even_out(&mut ReplicaLoad { usable_nodes, placed: &mut placed, round });
        }
    }
    placed
}

/// Replicas of shard groups on each usable node.
fn load(usable_nodes: &UsableNodes<'_>, placed: &VotersByGroup, round: Round<'_>) -> BTreeMap<NodeId, usize> {
    let mut load: BTreeMap<NodeId, usize> = usable_nodes.nodes.keys().map(|node| (*node, 0)).collect();
    for (_, voters) in placed.iter().filter(|(group, _)| **group != GroupId::CONTROL && round.counts(**group)) {
        for node in voters {
            *load.entry(*node).or_default() += 1;
        }
    }
    load
}

/// Chooses one group's voters, given the current load of each node.
struct GroupPlacer<'a, 'nodes> {
    usable_nodes: &'a UsableNodes<'nodes>,
    load: &'a BTreeMap<NodeId, usize>,
    leader: Option<NodeId>,
}

impl GroupPlacer<'_, '_> {
    /// Adds or removes voters until there are `count`.
    fn fill(&self, voters: &mut BTreeSet<NodeId>, count: usize) {
        let is_active = |node: &NodeId| self.usable_nodes.is_active(*node);
        if count == 1 && !voters.iter().any(is_active) && self.usable_nodes.nodes.keys().any(is_active) {
            // A sole voter is always the leader, so it must not be a draining node.
            voters.clear();
        }
        while voters.len() > count {
            let Some(out) = voters.iter().copied().max_by_key(|node| {
                let beside = self.usable_nodes.voters_in_zone(voters, *node);
                (Some(*node) != self.leader, beside, !self.usable_nodes.is_active(*node), self.load(*node), *node)
            }) else {
                return;
            };
            voters.remove(&out);
        }
        while voters.len() < count {
            let Some(into) = self.best(voters) else {
                return;
            };
            voters.insert(into);
        }
    }

    /// Moves voters out of a zone while another zone has at least two fewer.
    fn spread_over_zones(&self, voters: &mut BTreeSet<NodeId>) {
        while let Some(into) = self.best(voters) {
            let beside = self.usable_nodes.voters_in_zone(voters, into);
            let out =
                voters.iter().copied().filter(|node| self.usable_nodes.voters_in_zone(voters, *node) >= beside + 2);
            let Some(out) = out.max_by_key(|node| {
                let beside = self.usable_nodes.voters_in_zone(voters, *node);
                (beside, Some(*node) != self.leader, !self.usable_nodes.is_active(*node), self.load(*node), *node)
            }) else {
                return;
            };
            voters.remove(&out);
            voters.insert(into);
        }
    }

    /// Picks the next voter, preferring the zone with the fewest voters, then active nodes, then the lowest load.
    fn best(&self, voters: &BTreeSet<NodeId>) -> Option<NodeId> {
        let others = self.usable_nodes.nodes.keys().copied().filter(|node| !voters.contains(node));
        others.min_by_key(|node| {
            (
                self.usable_nodes.voters_in_zone(voters, *node),
                !self.usable_nodes.is_active(*node),
                self.load(*node),
                *node,
            )
        })
    }

    fn load(&self, node: NodeId) -> usize {
        self.load.get(&node).copied().unwrap_or_default()
    }
}

/// Treats each shard replica as a unit of load that can move between nodes.
struct ReplicaLoad<'a, 'nodes> {
    usable_nodes: &'a UsableNodes<'nodes>,
    placed: &'a mut VotersByGroup,
    round: Round<'a>,
}

impl ReplicaLoad<'_, '_> {
    /// Finds a shard group whose replica can move to `to`. That node must be active, and the move must not worsen the
    /// spread across zones.
    fn movable(&self, from: NodeId, to: NodeId) -> Option<GroupId> {
        if !self.usable_nodes.is_active(to) {
            return None;
        }
        let same_zone = self.usable_nodes.zone(from) == self.usable_nodes.zone(to);
        let may = |(group, voters): &(&GroupId, &BTreeSet<NodeId>)| {
            **group != GroupId::CONTROL
                && self.round.moves(**group)
                && voters.contains(&from)
                && !voters.contains(&to)
                && (same_zone
                    || self.usable_nodes.voters_in_zone(voters, to) < self.usable_nodes.voters_in_zone(voters, from))
        };
        self.placed.iter().find(may).map(|(group, _)| *group)
    }
}

impl MovableLoad for ReplicaLoad<'_, '_> {
    type Mark = VotersByGroup;

    fn nodes(&self) -> Vec<NodeId> {
        self.usable_nodes.nodes.keys().copied().collect()
    }

    fn load(&self) -> BTreeMap<NodeId, usize> {
        load(self.usable_nodes, self.placed, self.round)
    }

    fn can_move(&self, from: NodeId, to: NodeId) -> bool {
        self.movable(from, to).is_some()
    }

    fn move_unit(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(voters) = self.movable(from, to).and_then(|group| self.placed.get_mut(&group)) else {
            return false;
        };
        voters.remove(&from) && voters.insert(to)
    }

    fn save(&self) -> VotersByGroup {
        self.placed.clone()
    }

    fn restore(&mut self, mark: VotersByGroup) {
        *self.placed = mark;
    }
}
