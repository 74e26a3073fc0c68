//! Decides which shard group a receive asks first.
//!
//! Groups that this node leads are the cheapest, so they usually come first. Some receives begin with each group in
//! turn, or a backlog in the first group would hold back the messages of all others until they expire.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::uid::{GroupId, Uid};

use crate::limits::{GROUP_TURN_INTERVAL_RECEIVES, GROUP_TURNS_LIMIT_QUEUES};

#[derive(Default)]
struct Turn {
    receives: u32,
    last: Option<GroupId>,
}

/// The turns of the queues that have messages in several groups.
#[derive(Default)]
pub(crate) struct GroupTurns(Mutex<BTreeMap<Uid, Turn>>);

impl GroupTurns {
    /// Takes the groups with messages, cheapest first, and returns them in the order in which to ask them.
    pub(super) fn order(&self, queue: Uid, mut groups: Vec<GroupId>) -> Vec<GroupId> {
        let mut turns = self.0.lock();
        if groups.len() < 2 {
            turns.remove(&queue);
            return groups;
        }
        if turns.len() >= GROUP_TURNS_LIMIT_QUEUES && !turns.contains_key(&queue) {
            turns.clear();
        }
        let turn = turns.entry(queue).or_default();
        turn.receives = (turn.receives + 1) % GROUP_TURN_INTERVAL_RECEIVES;
        if turn.receives == 0 {
            turn.last = groups.iter().copied().min_by_key(|group| (Some(*group) <= turn.last, *group));
            let position = groups.iter().position(|group| Some(*group) == turn.last);
            groups.rotate_left(position.unwrap_or(0));
        }
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(turns: &GroupTurns, queue: u64, groups: &[u32]) -> Vec<u32> {
        let groups = turns.order(Uid(queue), groups.iter().copied().map(GroupId).collect());
        groups.into_iter().map(|group| group.0).collect()
    }

    #[test]
    fn each_group_of_each_queue_comes_first_in_turn() {
        let turns = GroupTurns::default();
        for expected in [[1, 2, 5], [2, 5, 1], [5, 1, 2], [1, 2, 5]] {
            for receive in 1..=GROUP_TURN_INTERVAL_RECEIVES {
                let expected = if receive == GROUP_TURN_INTERVAL_RECEIVES { expected } else { [5, 1, 2] };
                assert_eq!([7, 8].map(|queue| order(&turns, queue, &[5, 1, 2])), [expected; 2]);
            }
        }
    }

    #[test]
    fn only_a_limited_number_of_queues_with_several_groups_is_remembered() {
        let turns = GroupTurns::default();
        order(&turns, 1, &[1, 2]);
        assert_eq!((order(&turns, 1, &[2]), order(&turns, 2, &[]), turns.0.lock().len()), (vec![2], vec![], 0));
        for queue in 0..=GROUP_TURNS_LIMIT_QUEUES as u64 {
            order(&turns, queue, &[1, 2]);
        }
        assert!(turns.0.lock().len() <= GROUP_TURNS_LIMIT_QUEUES);
    }
}
