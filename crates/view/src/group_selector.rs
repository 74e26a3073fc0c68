//! Selects the shard group for an event: by hash slot if it has a key, otherwise the first group with capacity.
//!
//! Each append to a group has a fixed cost, so one group's batch is filled before the next is used.

use bascule_model::id;
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::limits::SLOTS_COUNT;
use bascule_statemachine::ports::propose::LedGroup;

use crate::{Queue, View};

/// Pending bytes in a group before the next group is used, equal to one full log entry.
const FILLED_BYTES: usize = 1_048_576;

/// Selects a group with capacity for `bytes`. Returns `None` if this node leads no group or all are full.
pub fn pick(led: &[LedGroup], bytes: usize) -> Option<GroupId> {
    let with_room = || led.iter().filter(|led| led.waiting_bytes + bytes <= led.limit_bytes);
    let unfilled = with_room().find(|led| led.waiting_bytes + bytes <= FILLED_BYTES);
    unfilled.or_else(|| with_room().min_by_key(|led| (led.waiting_bytes, led.group))).map(|led| led.group)
}

/// Returns the slot of a key. [`Cluster::groups_of_slot`] says where its events go.
pub fn slot_of(account: AccountId, bus: Uid, key: &[u8]) -> u32 {
    let [high, low, ..] = id::hash("slot", &[&account.number().to_be_bytes(), &bus.0.to_be_bytes(), key]);
    u32::from(u16::from_be_bytes([high, low])) % SLOTS_COUNT
}

/// Returns the group for something that must never move. It is one of those that the cluster began with.
pub fn fixed_group(cluster: &Cluster, account: AccountId, bus: Uid, name: &[u8]) -> Option<GroupId> {
    among(cluster.first_groups(), slot_of(account, bus, name))
}

fn among(groups: &[GroupId], slot: u32) -> Option<GroupId> {
    groups.get((slot as usize).checked_rem(groups.len())?).copied()
}

/// Returns the groups to which a FIFO queue's messages are sent, and none for another queue. The queues from before
/// feature level 4 share one group in each account. Dead letters are in the groups of their source queues.
pub fn fifo_groups(view: &View, queue: &Queue) -> Vec<GroupId> {
    if !queue.fifo_groups.is_empty() || !queue.is_fifo() {
        return queue.fifo_groups.clone();
    }
    Vec::from_iter(view.cluster.as_ref().and_then(|cluster| fixed_group(cluster, queue.account, Uid(0), b"fifo")))
}

/// Returns the one of a FIFO queue's groups that gets the message group with this MAC.
pub fn of_message_group(groups: &[GroupId], mac: &[u8]) -> Option<GroupId> {
    among(groups, u32::from_be_bytes(*mac.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyed_group_selection_is_stable_and_spread_out() {
        let groups: Vec<_> = (1..=12).map(GroupId).collect();
        let of = |key: u64| among(&groups, slot_of(AccountId::default(), Uid(7), &key.to_be_bytes())).unwrap();
        assert_eq!(of(5), of(5));
        let mut counts = [0; 13];
        (0..12_000).for_each(|key| counts[of(key).0 as usize] += 1);
        assert!(counts[1..].iter().all(|count| (800..1_200).contains(count)), "{counts:?}");
        assert_eq!(among(&[], 7), None);
    }

    #[test]
    fn one_group_is_filled_before_the_next() {
        let led = |waiting: &[usize]| -> Vec<LedGroup> {
            let groups = waiting.iter().zip(1..);
            let limit_bytes = 4 * FILLED_BYTES;
            groups
                .map(|(waiting_bytes, id)| LedGroup {
                    group: GroupId(id),
                    term: 1,
                    waiting_bytes: *waiting_bytes,
                    limit_bytes,
                })
                .collect()
        };
        let full = FILLED_BYTES;
        for (waiting, bytes, group) in [
            (&[][..], 1, None),
            (&[0, 0, 0], 1, Some(1)),
            (&[full - 1, 0], 1, Some(1)),
            (&[full, 0], 1, Some(2)),
            (&[2 * full, full, 3 * full], 1, Some(2)),
            (&[4 * full, 4 * full], 1, None),
            (&[0, 0], 2 * full, Some(1)),
            (&[0, 0], 4 * full + 1, None),
        ] {
            assert_eq!(pick(&led(waiting), bytes), group.map(GroupId), "{waiting:?} {bytes}");
        }
        let mut stalled = led(&[0, full]);
        stalled[0].limit_bytes = 0;
        assert_eq!(pick(&stalled, 1), Some(GroupId(2)));
    }
}
