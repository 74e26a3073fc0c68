//! Spreads the shard groups over the connections to a peer, because one task encrypts and writes all that a connection
//! carries.

use std::collections::BTreeMap;

use bascule_model::uid::GroupId;

use crate::transport::limits::{PEER_LIMIT_CONNECTIONS, SPREAD_LIMIT_NODES};

/// Returns how many connections carry the calls to each of `peers`. `threads` are those of the Raft runtime, which has
/// one for every two cores.
pub(super) fn connection_count(threads: usize, peers: usize) -> usize {
    if peers < SPREAD_LIMIT_NODES { (threads / 2).clamp(1, PEER_LIMIT_CONNECTIONS) } else { 1 }
}

/// The number of each shard group's connection to one peer. A group keeps the one that it got first.
#[derive(Default)]
pub(super) struct GroupConnections(BTreeMap<GroupId, usize>);

impl GroupConnections {
    /// New groups take turns. A group's id would not spread them: a node often leads every third or fourth group.
    pub(super) fn number(&mut self, group: GroupId, count: impl FnOnce() -> usize) -> usize {
        if group == GroupId::CONTROL {
            return 0;
        }
        // Connection 0 has its turn last, because it also carries all other calls.
        let turn = self.0.len() + 1;
        *self.0.entry(group).or_insert_with(|| turn % count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_grow_with_the_threads_within_the_limits_of_the_listener() {
        for (threads, peers, expected) in
            [(1, 2, 1), (2, 2, 1), (4, 2, 2), (8, 2, 4), (64, 2, 4), (8, 15, 4), (8, 16, 1), (64, 63, 1)]
        {
            assert_eq!(connection_count(threads, peers), expected, "{threads} threads, {peers} peers");
        }
    }

    #[test]
    fn groups_take_turns_and_keep_their_connection() {
        for (count, expected) in [(1, [0, 0, 0, 0, 0]), (2, [1, 0, 0, 1, 0]), (4, [1, 0, 2, 3, 0])] {
            let mut connections = GroupConnections::default();
            for count_now in [count, 1, 3] {
                let numbers = [1, 0, 5, 9, 13].map(|group| connections.number(GroupId(group), || count_now));
                assert_eq!(numbers, expected, "{count}, then {count_now}");
            }
        }
    }
}
