//! Chooses each group's preferred leader among its voters, balanced across active nodes and then zones.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::assignment::Assignment;

use super::balance::{self, MovableLoad};
use super::replicas::VotersByGroup;
use super::{Round, UsableNodes};

/// Returns the preferred leader of each group.
pub(super) fn choose(
    usable_nodes: &UsableNodes<'_>,
    (placed, keyed): (&VotersByGroup, &[GroupId]),
    old: &BTreeMap<GroupId, &Assignment>,
) -> BTreeMap<GroupId, NodeId> {
    let stays = |(group, voters): (&GroupId, &BTreeSet<NodeId>)| {
        let before = old.get(group).and_then(|assignment| assignment.voters.first()).copied()?;
        (voters.contains(&before) && usable_nodes.is_active(before)).then_some((*group, before))
    };
    let mut lead = LeaderLoad {
        usable_nodes,
        placed,
        leaders: placed.iter().filter_map(stays).collect(),
        round: Round::Others(keyed),
    };
    for (group, voters) in placed {
        if lead.leaders.contains_key(group) {
            continue;
        }
        let load = lead.load();
        // On a tie, prefer the node that leads fewer shard groups. If one node led them all, its failure would block
        // every put.
        let shards = |node: &NodeId| {
            lead.leaders.iter().filter(|(group, leader)| **group != GroupId::CONTROL && *leader == node).count()
        };
        // A draining node leads only groups that have no active voter.
        let least = |node: &NodeId| {
            (!usable_nodes.is_active(*node), load.get(node).copied().unwrap_or_default(), shards(node), *node)
        };
        let chosen = voters.iter().copied().min_by_key(least);
        lead.leaders.extend(chosen.map(|node| (*group, node)));
    }
    for round in [Round::KeyGroups(keyed), Round::Others(keyed)] {
        lead.round = round;
        balance::even_out(&mut lead);
    }
    balance::move_while(&mut lead, |load, from, to| {
        let count = |node| load.get(&node).copied().unwrap_or_default();
        let zone = |node| {
            load.iter()
                .filter(|(of, _)| usable_nodes.zone(**of) == usable_nodes.zone(node))
                .map(|(_, count)| count)
                .sum()
        };
        let (from_zone, to_zone): (usize, usize) = (zone(from), zone(to));
        count(from) == count(to) + 1 && from_zone >= to_zone + 2
    });
    lead.leaders
}

/// Treats each group's leadership as a unit of load that can move between active voters.
struct LeaderLoad<'a, 'nodes> {
    usable_nodes: &'a UsableNodes<'nodes>,
    placed: &'a VotersByGroup,
    leaders: BTreeMap<GroupId, NodeId>,
    round: Round<'a>,
}

impl LeaderLoad<'_, '_> {
    fn movable(&self, from: NodeId, to: NodeId) -> Option<GroupId> {
        let may = |group: &GroupId| {
            self.round.moves(*group) && self.placed.get(group).is_some_and(|voters| voters.contains(&to))
        };
        let led = self.leaders.iter().filter(|(_, leader)| **leader == from).map(|(group, _)| *group);
        if self.usable_nodes.is_active(to) { led.into_iter().find(may) } else { None }
    }
}

impl MovableLoad for LeaderLoad<'_, '_> {
    type Mark = BTreeMap<GroupId, NodeId>;

    fn nodes(&self) -> Vec<NodeId> {
        self.usable_nodes.nodes.keys().copied().filter(|node| self.usable_nodes.is_active(*node)).collect()
    }

    fn load(&self) -> BTreeMap<NodeId, usize> {
        let mut load: BTreeMap<NodeId, usize> = self.nodes().into_iter().map(|node| (node, 0)).collect();
        for (_, leader) in self.leaders.iter().filter(|(group, _)| self.round.counts(**group)) {
            *load.entry(*leader).or_default() += 1;
        }
        load
    }

    fn can_move(&self, from: NodeId, to: NodeId) -> bool {
        from != to && self.movable(from, to).is_some()
    }

    fn move_unit(&mut self, from: NodeId, to: NodeId) -> bool {
        match self.movable(from, to) {
            Some(group) => self.leaders.insert(group, to).is_some(),
            None => false,
        }
    }

    fn save(&self) -> Self::Mark {
        self.leaders.clone()
    }

    fn restore(&mut self, mark: Self::Mark) {
        self.leaders = mark;
    }
}
