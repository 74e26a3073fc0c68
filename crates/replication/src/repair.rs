//! Decides when a node with damaged data may forget its votes and logs, and fetch its replicas again.
//!
//! The node first stops. Every group must then elect a new leader and commit an entry without it, which proves that the
//! others have all committed entries. That leader's term becomes the replica's *term floor*: the node never again
//! follows an earlier leader, or votes for a log without an entry of that term.
//!
//! Invariants:
//!
//! - RE-1: A node gives up its votes and logs only after every group has committed an entry, in a term that began after
//!   the node stopped. That term is the replica's term floor.
//! - RE-2: A replica never follows a leader below its term floor. It never votes for a log that ends below the floor,
//!   not even for its own.
//!
//! The stopped node reads each group's highest term from a majority without it. Every earlier leader had a majority
//! that overlaps this one, so any leader of a later term was elected after the stop. The node asks for a leadership
//! transfer, and waits until a leader of such a term T has committed its first entry. Only then does the node replace
//! its data, with a vote for that leader and the floor T. This is safe for four reasons:
//!
//! - No committed entry is lost. So far the node has only been down, which Raft allows, so the log up to that entry
//!   holds all that was committed before T. From now on the node votes only for logs with an entry of T or later, and
//!   these hold it too. The node's own later entries are compared as usual.
//! - Forgotten acknowledgements count for nothing. They went to leaders before T, which the new vote refuses. Later
//!   leaders began with no record of the node's progress, so openraft never sees a log shrink.
//! - Forgotten votes elect no leader. They went to candidates whose logs ended before T. A majority without the node
//!   has the entry of T, so it refuses them, and had not voted in a later term before it took that entry. No term can
//!   therefore get a second leader through them.
//! - The only good copy is never given up. A single node, a group of two and a damaged majority cannot commit without
//!   the node.
//!
//! The node also holds no elections below its floor, because the first entries of every log name the first node as the
//! only voter. Repairs wait for feature level 2, because older builds ignore floors.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use bascule_api::peer::v1::{GreetAnswer, GroupState, HandOverRequest};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::{GroupStatus, Status};

use crate::encode;
use crate::raft::Vote;

/// A leader that has committed an entry in a term that began after the damaged node stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewLeader {
    /// The group.
    pub group: GroupId,
    /// The leader.
    pub node: NodeId,
    /// Its term.
    pub term: u64,
}

impl NewLeader {
    /// Returns the encoded vote with which the empty replica starts.
    #[must_use]
    pub fn vote(&self) -> Bytes {
        encode::vote(&Vote::new(self.term, self.node.0))
    }
}

/// What the stopped node must do next.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Ask again later, because this group has no leader, or no undamaged majority that responds.
    Wait(GroupId),
    /// Send these requests, if any, to the leaders, and ask again.
    HandOver(Vec<(NodeId, HandOverRequest)>),
    /// The node may replace its data. There is one leader for each group.
    Replace(Vec<NewLeader>),
}

/// Judges the peers' responses. It is valid only for as long as the node's groups stay stopped.
#[derive(Debug)]
pub struct RepairCheck {
    node: NodeId,
    shard_groups: u32,
    /// For each group, a term that no leader from before the stop exceeds.
    old_terms: BTreeMap<GroupId, u64>,
}

impl RepairCheck {
    /// Begins the check for a node whose groups have stopped.
    #[must_use]
    pub const fn new(node: NodeId, shard_groups: u32) -> Self {
        Self { node, shard_groups, old_terms: BTreeMap::new() }
    }

    /// Takes one round of responses to heartbeats.
    pub fn step(&mut self, answers: &[GreetAnswer]) -> Step {
        let (mut leaders, mut hand_overs, mut waits_for) = (Vec::new(), Vec::new(), None);
        let damaged = damaged_nodes(answers);
        // The cluster may have grown since this node was created.
        let reported = answers.iter().flat_map(|answer| &answer.groups).map(|state| state.group);
        self.shard_groups = reported.fold(self.shard_groups, u32::max);
        for group in (0..=self.shard_groups).map(GroupId) {
            let states = self.states(group, answers);
            let is_sound = |node: u64| states.contains_key(&NodeId(node)) && !damaged.contains(&node);
            let Some((node, leader)) = leader_with_majority(&states, &is_sound) else {
                waits_for = waits_for.or(Some(group));
                continue;
            };
            let highest = states.values().map(|state| state.term).max().unwrap_or_default();
            // A damaged leader would stop when it reads the damage for this node, and take the majority with it.
            if leader.term <= *self.old_terms.entry(group).or_insert(highest) || !is_sound(node.0) {
                let others = leader.replicas.iter().filter(|it| it.node != node.0 && is_sound(it.node));
                let next = others.filter(|it| it.votes && it.caught_up).min_by_key(|it| it.lag_entries);
                hand_overs.extend(next.map(|next| (node, HandOverRequest { group: group.0, to: next.node })));
            } else if leader.applied_term == leader.term {
                // INVARIANT RE-1: the term began after the stop, and its first entry is committed.
                leaders.push(NewLeader { group, node, term: leader.term });
            }
        }
        match waits_for {
            Some(group) => Step::Wait(group),
            None if leaders.len() == self.old_terms.len() => Step::Replace(leaders),
            None => Step::HandOver(hand_overs),
        }
    }

    fn states<'a>(&self, group: GroupId, answers: &'a [GreetAnswer]) -> BTreeMap<NodeId, &'a GroupState> {
        let others = answers.iter().filter(|answer| answer.node != self.node.0);
        let state = |answer: &'a GreetAnswer| answer.groups.iter().find(|state| state.group == group.0);
        others.filter_map(|answer| Some((NodeId(answer.node), state(answer)?))).collect()
    }
}

/// Returns the nodes that report damage in their Raft log or tables.
#[must_use]
pub fn damaged_nodes(answers: &[GreetAnswer]) -> BTreeSet<u64> {
    let damaged = answers.iter().filter(|answer| answer.storage.as_ref().is_some_and(|it| it.replicas_damaged));
    damaged.map(|answer| answer.node).collect()
}

/// Returns the group's leader, if a majority of its voters responds and is undamaged.
fn leader_with_majority<'a>(
    states: &BTreeMap<NodeId, &'a GroupState>,
    is_sound: &dyn Fn(u64) -> bool,
) -> Option<(NodeId, &'a GroupState)> {
    let (node, leader) = states.iter().filter(|(_, state)| state.leads).max_by_key(|(_, state)| state.term)?;
    let voters = || leader.replicas.iter().filter(|replica| replica.votes);
    let sound = voters().filter(|replica| is_sound(replica.node)).count();
    (2 * sound > voters().count()).then_some((*node, *leader))
}

/// Whether a running node can stop for a repair without harm: in every group, two or more other voters are a majority
/// that is reachable, caught up and undamaged.
#[must_use]
pub fn can_spare(status: &Status, node: NodeId) -> bool {
    let sound = status.nodes.iter().filter(|(other, seen)| {
        *other != node
            && seen.reachable
            && seen.storage.as_ref().is_some_and(|it| !it.replicas_damaged && !it.repairing)
    });
    let sound: BTreeSet<NodeId> = sound.map(|(other, _)| *other).collect();
    status.groups.iter().all(|(_, group): &(GroupId, GroupStatus)| {
        let voters = || group.replicas.iter().filter(|replica| replica.votes);
        let good = voters().filter(|replica| replica.caught_up && sound.contains(&replica.node)).count();
        good >= 2 && 2 * good > voters().count()
    })
}

/// Whether a node has all its replicas again. `own` is the state of its groups.
#[must_use]
pub fn is_complete(status: &Status, own: &[GroupState], term_floors: &BTreeMap<GroupId, u64>) -> bool {
    // A group that was added to the cluster starts only after the control group has caught up.
    let has_all = term_floors.keys().all(|id| status.groups.iter().any(|(other, _)| other == id));
    has_all
        && status.groups.iter().all(|(id, group)| {
            let applied_term = own.iter().find(|state| state.group == id.0).map_or(0, |state| state.applied_term);
            let is_past_floor = term_floors.get(id).is_none_or(|floor| applied_term >= *floor);
            let replica = group.replicas.iter().find(|replica| replica.node == status.seen_from);
            group.leader.is_some() && replica.is_none_or(|replica| replica.caught_up && is_past_floor)
        })
}

#[cfg(test)]
mod tests {
    use bascule_api::peer::v1::{self as peer, Replica};
    use bascule_ports::cluster::{self as port, NodeStatus, StorageHealth};

    use super::*;

    const DAMAGED: NodeId = NodeId(1);
    const CONTROL: GroupId = GroupId::CONTROL;

    /// The responses of `nodes`, each with its term. The first leads `voters` voters and has applied `applied_term`.
    fn answers(voters: u64, nodes: &[(u64, u64)], applied_term: u64) -> Vec<GreetAnswer> {
        let replica = |node| Replica { node, votes: true, caught_up: true, ..Replica::default() };
        let answer = |(nth, &(node, term)): (usize, &(u64, u64))| {
            let replicas = (1..=voters).map(replica).collect();
            let state = GroupState { term, applied_term, leads: nth == 0, replicas, ..GroupState::default() };
            GreetAnswer { node, groups: vec![state], ..GreetAnswer::default() }
        };
        nodes.iter().enumerate().map(answer).collect()
    }

    fn with_damage(node: u64, mut answers: Vec<GreetAnswer>) -> Vec<GreetAnswer> {
        for answer in &mut answers {
            let replicas_damaged = answer.node == node;
            answer.storage = Some(peer::StorageHealth { replicas_damaged, ..peer::StorageHealth::default() });
        }
        answers
    }

    fn hand_over(from: u64, to: u64) -> Step {
        Step::HandOver(vec![(NodeId(from), HandOverRequest { group: 0, to })])
    }

    fn replace(node: u64, term: u64) -> Step {
        Step::Replace(vec![NewLeader { group: CONTROL, node: NodeId(node), term }])
    }

    #[test]
    fn data_is_replaced_only_after_a_new_term_has_committed_without_the_node() {
        let wait = Step::Wait(CONTROL);
        let histories = [
            vec![
                (answers(3, &[(2, 5), (3, 5)], 5), hand_over(2, 3)),
                (answers(3, &[(3, 6), (2, 6)], 5), Step::HandOver(Vec::new())),
                (answers(3, &[(3, 6), (2, 6)], 6), replace(3, 6)),
            ],
            // A single node, two nodes, and two damaged nodes of three.
            vec![(Vec::new(), wait.clone())],
            vec![(answers(2, &[(2, 5)], 5), wait.clone()), (answers(2, &[(2, 6)], 6), wait.clone())],
            vec![(answers(3, &[(2, 5)], 5), wait.clone()), (answers(3, &[(2, 6), (3, 6)], 6), hand_over(2, 3))],
            // Node 3 may have led term 7 with this node's vote and entries.
            vec![
                (answers(3, &[(2, 5), (3, 7)], 5), hand_over(2, 3)),
                (answers(3, &[(3, 7), (2, 7)], 7), hand_over(3, 2)),
                (answers(3, &[(2, 8), (3, 8)], 8), replace(2, 8)),
            ],
            // The majority must still be there at the end.
            vec![
                (answers(5, &[(2, 5), (4, 5), (5, 5)], 5), hand_over(2, 4)),
                (answers(5, &[(4, 6), (5, 6)], 6), wait.clone()),
                (answers(5, &[(4, 6), (5, 6), (3, 6)], 6), replace(4, 6)),
            ],
            // A damaged node is no part of the majority, whether it leads or not.
            vec![
                (with_damage(3, answers(3, &[(2, 5), (3, 5)], 5)), wait.clone()),
                (answers(3, &[(2, 5), (3, 5)], 5), hand_over(2, 3)),
                (with_damage(3, answers(3, &[(3, 6), (2, 6)], 6)), wait.clone()),
                (with_damage(2, answers(3, &[(3, 6), (2, 6)], 6)), wait.clone()),
            ],
            // It is not asked to lead, and if it is elected, it must hand over.
            vec![
                (with_damage(3, answers(5, &[(2, 5), (3, 5), (4, 5), (5, 5)], 5)), hand_over(2, 4)),
                (with_damage(3, answers(5, &[(3, 6), (2, 6), (4, 6), (5, 6)], 6)), hand_over(3, 2)),
                (with_damage(3, answers(5, &[(2, 7), (3, 7), (4, 7), (5, 7)], 7)), replace(2, 7)),
            ],
        ];
        for (nth, history) in histories.into_iter().enumerate() {
            let mut check = RepairCheck::new(DAMAGED, 0);
            for (round, (answers, expected)) in history.into_iter().enumerate() {
                assert_eq!(check.step(&answers), expected, "history {nth}, round {round}");
            }
        }
        let one_group_only = answers(3, &[(2, 5), (3, 5)], 5);
        assert_eq!(RepairCheck::new(DAMAGED, 1).step(&one_group_only), Step::Wait(GroupId(1)));
    }

    /// One letter per node, from node 1 on: `s`ound, `d`amaged, `r`epairing, `l`agging or `u`nreachable.
    fn status(nodes: &str) -> Status {
        let nodes = || (1..).map(NodeId).zip(nodes.chars());
        let replica = |(node, it): (NodeId, char)| port::Replica {
            node,
            votes: true,
            lag_entries: Some(0),
            caught_up: it != 'l',
            stalled: false,
        };
        let seen = |(node, it): (NodeId, char)| {
            let storage =
                StorageHealth { replicas_damaged: it == 'd', repairing: it == 'r', ..StorageHealth::default() };
            (node, NodeStatus { reachable: it != 'u', storage: Some(storage), ..NodeStatus::default() })
        };
        let group =
            GroupStatus { leader: Some(NodeId(2)), replicas: nodes().map(replica).collect(), ..GroupStatus::default() };
        let upgrade = port::Upgrade::default();
        Status { seen_from: DAMAGED, groups: vec![(CONTROL, group)], nodes: nodes().map(seen).collect(), upgrade }
    }

    #[test]
    fn running_node_stops_for_a_repair_only_if_the_others_are_a_sound_majority() {
        for nodes in ["dss", "dsssu", "ddsss"] {
            assert!(can_spare(&status(nodes), DAMAGED), "{nodes}");
        }
        for nodes in ["d", "ds", "dds", "drs", "dls", "dus", "dssud"] {
            assert!(!can_spare(&status(nodes), DAMAGED), "{nodes}");
        }
    }

    #[test]
    fn repair_is_complete_when_every_replica_is_caught_up_beyond_its_floor() {
        let floors = BTreeMap::from([(CONTROL, 6)]);
        for (nodes, applied_term, expected) in [("rss", 6, true), ("rss", 5, false), ("lss", 6, false)] {
            let own = [GroupState { applied_term, ..GroupState::default() }];
            assert_eq!(is_complete(&status(nodes), &own, &floors), expected, "{nodes} {applied_term}");
        }
    }
}
