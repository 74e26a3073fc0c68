//! Keeps track of the shard groups whose leader this node cannot ask, so that a read does not take them for empty.

use std::collections::BTreeMap;

use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId};

use crate::limits::{UNANSWERED_KEPT_MS, UNREACHABLE_AFTER_MS};

#[derive(Debug, Default)]
pub(crate) struct LeaderReach {
    /// When each node failed to answer, unless it has answered since.
    unanswered: BTreeMap<NodeId, BootMillis>,
    /// When each group was first found out of reach, unless it has been in reach since.
    lost: BTreeMap<GroupId, BootMillis>,
}

impl LeaderReach {
    pub(crate) fn asked(&mut self, node: NodeId, is_answered: bool, now: BootMillis) {
        if is_answered {
            self.unanswered.remove(&node);
        } else {
            self.unanswered.insert(node, now);
        }
    }

    pub(crate) fn is_silent(&self, node: NodeId, now: BootMillis) -> bool {
        self.unanswered.get(&node).is_some_and(|at| now.since(*at) < UNANSWERED_KEPT_MS)
    }

    /// Takes the leader of each group, if one is known, and returns the groups that have been out of reach for longer
    /// than an election takes.
    pub(crate) fn unreachable(&mut self, leaders: &[(GroupId, Option<NodeId>)], now: BootMillis) -> Vec<GroupId> {
        let lost = leaders.iter().filter(|(_, leader)| leader.is_none_or(|node| self.is_silent(node, now)));
        self.lost = lost.map(|(group, _)| (*group, self.lost.get(group).copied().unwrap_or(now))).collect();
        self.lost.iter().filter(|(_, at)| now.since(**at) >= UNREACHABLE_AFTER_MS).map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_unreachable_only_while_its_trouble_lasts() {
        let (mut reach, node) = (LeaderReach::default(), NodeId(2));
        // The first group has this leader, and the second is led by the node that is asked.
        for (now, leader, is_answered, expected) in [
            (0, None, Some(false), &[][..]),
            (4_999, None, Some(false), &[]),
            (5_000, None, None, &[1, 2]),
            (5_001, Some(3), None, &[2]),
            (5_002, None, Some(true), &[]),
            (6_000, Some(3), Some(false), &[]),
            // One late answer, and no question since.
            (20_000, Some(3), None, &[]),
        ] {
            if let Some(is_answered) = is_answered {
                reach.asked(node, is_answered, BootMillis(now));
            }
            let found =
                reach.unreachable(&[(GroupId(1), leader.map(NodeId)), (GroupId(2), Some(node))], BootMillis(now));
            assert_eq!(found.iter().map(|group| group.0).collect::<Vec<_>>(), expected, "{now}");
        }
    }
}
