//! Says which shard group has which slot, and what the next step of a growth is.
//!
//! A *slot* is one of 1,024 equal parts of all ordering keys and client tokens. Only the first groups, the *key groups*,
//! have slots, because a call with many keys costs one Raft entry in each group that it touches. A slot only ever moves to
//! a group that has just become a key group, so each key passes through the groups in ascending order.

use bascule_model::id;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};

use crate::codec::control::layout::{GroupLayout, GrowthStep};
use crate::control::topology::Cluster;
use crate::level::Feature;
use crate::limits::{ANNOUNCE_GROWTH_MS, SLOTS_COUNT};

/// A cluster starts with this many key groups, and gets as many more for each further set of as many nodes. So replacing
/// a node moves no slot.
pub(super) const KEY_GROUPS_STEP: u32 = 3;

/// Slots are spread again while at most this many are moving, so that a few blocked keys hold up no later growth.
const STILL_MOVING_LIMIT_SLOTS: usize = 64;

impl GroupLayout {
    /// Returns the number of key groups, in a cluster with so many groups.
    pub(super) fn key_group_count(&self, groups: usize) -> usize {
        self.key_groups.last().map_or(groups, |count| *count as usize)
    }

    /// Returns the positions of a slot's owner and of its destination.
    pub(super) fn places(&self, slot: u32, groups: usize) -> (usize, usize) {
        let stored = self.owners.get(slot as usize).zip(self.destinations.get(slot as usize));
        let first = (slot as usize).checked_rem(self.key_group_count(groups)).unwrap_or(0);
        stored.map_or((first, first), |(owner, destination)| (usize::from(*owner), usize::from(*destination)))
    }
}

impl Cluster {
    /// Returns the groups that the cluster began with. What is not placed by slot stays in them.
    #[must_use]
    pub fn first_groups(&self) -> &[GroupId] {
        self.groups_at(Millis(0))
    }

    /// Returns the groups that were listed at this time.
    #[must_use]
    pub fn groups_at(&self, time: Millis) -> &[GroupId] {
        let count = self.layout.earlier_counts.iter().find(|count| time.0 <= count.until_ms);
        count.and_then(|count| self.groups.get(..count.groups as usize)).unwrap_or(&self.groups)
    }

    /// Returns the listed groups, and those that are being created.
    pub fn all_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().copied().chain(self.layout.new_groups.iter().map(|new| GroupId(new.group)))
    }

    /// Returns the groups that take events. Every node's view lists them, so no reader misses one.
    #[must_use]
    pub fn open_groups(&self) -> &[GroupId] {
        &self.groups[..self.groups.len().saturating_sub(self.layout.closed_groups as usize)]
    }

    /// Returns the groups that a new FIFO queue gets for good. A deduplication id that must be new in the whole queue
    /// needs one group. Otherwise the queue gets the key groups, which are few for the same reason.
    #[must_use]
    pub fn groups_of_new_fifo_queue(&self, queue: Uid, deduplicates_per_group: bool) -> &[GroupId] {
        let open = self.open_groups();
        if deduplicates_per_group {
            return open.get(..self.key_group_count()).unwrap_or(open);
        }
        // Uids often rise in even steps, which would leave groups out.
        let [high, low, ..] = id::hash("fifo", &[&queue.0.to_be_bytes()]);
        let place = usize::from(u16::from_be_bytes([high, low])).checked_rem(open.len());
        place.and_then(|place| open.get(place..=place)).unwrap_or_default()
    }

    /// Returns how many of the first groups have slots, or are getting some.
    #[must_use]
    pub fn key_group_count(&self) -> usize {
        self.layout.key_group_count(self.groups.len())
    }

    /// Like [`Self::key_group_count`], without the groups whose slots have not all arrived.
    #[must_use]
    pub fn settled_key_group_count(&self) -> usize {
        match self.layout.key_groups.iter().rev().nth(1) {
            Some(before) if self.layout.owners != self.layout.destinations => *before as usize,
            _ => self.key_group_count(),
        }
    }

    /// Returns how many key groups the cluster should have with so many active nodes.
    #[must_use]
    pub fn wanted_key_group_count(&self, nodes: usize) -> usize {
        let for_nodes = if self.has(Feature::Growth) { nodes - nodes % KEY_GROUPS_STEP as usize } else { 0 };
        let wanted = for_nodes.max(self.layout.wanted_key_groups as usize);
        wanted.min(self.all_groups().count()).max(self.key_group_count())
    }

    /// Returns the group that gets a slot's puts first, and the group that has it after its move, which may be the same.
    #[must_use]
    pub fn groups_of_slot(&self, slot: u32) -> Option<(GroupId, GroupId)> {
        let (owner, destination) = self.layout.places(slot, self.groups.len());
        Some((*self.groups.get(owner)?, *self.groups.get(destination)?))
    }

    /// Returns the slots that are moving, ascending, each with its owner and its destination.
    pub fn moving_slots(&self) -> impl Iterator<Item = (u32, GroupId, GroupId)> {
        let count = if self.layout.owners == self.layout.destinations { 0 } else { SLOTS_COUNT };
        let slots = (0..count).filter_map(|slot| self.groups_of_slot(slot).map(|(from, to)| (slot, from, to)));
        slots.filter(|(_, from, to)| from != to)
    }

    /// Returns how many moves came before the one that gave a group its slots. A key's events in a group with a lower
    /// number are older than those in one with a higher number. A group without slots gets zero.
    #[must_use]
    pub fn key_generation(&self, group: GroupId) -> usize {
        let place = self.groups.binary_search(&group).unwrap_or(usize::MAX);
        self.layout.key_groups.iter().position(|count| place < *count as usize).unwrap_or(0)
    }

    /// Returns the control leader's next step, if any. `runs` says whether a new group has a leader, and is known to all
    /// nodes that answer.
    #[must_use]
    pub fn next_growth_step(&self, nodes: usize, runs: &dyn Fn(GroupId) -> bool, now: Millis) -> Option<GrowthStep> {
        let GroupLayout { new_groups, announced_ms, .. } = &self.layout;
        if let Some(last) = new_groups.last() {
            return new_groups.iter().all(|new| runs(GroupId(new.group))).then_some(GrowthStep::ListGroups(last.group));
        }
        let wanted = self.wanted_key_group_count(nodes);
        if wanted > self.key_group_count() && self.moving_slots().count() <= STILL_MOVING_LIMIT_SLOTS {
            return u32::try_from(wanted).ok().map(GrowthStep::SpreadSlots);
        }
        let is_known = *announced_ms != 0 && now.since(Millis(*announced_ms)) >= ANNOUNCE_GROWTH_MS;
        is_known.then_some(GrowthStep::Open(*announced_ms))
    }
}
