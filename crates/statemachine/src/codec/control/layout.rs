//! Wire and row formats of a cluster's growth: added shard groups, and the slots that move to them. Since feature level 4.

use bytes::Bytes;
use prost::{Message, Oneof};

use super::Assignment;

/// Which shard groups take which events. The default is a cluster that has never grown, with keys in all its groups.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GroupLayout {
    /// The groups that are being created, each with the voters of its first log entry. They are not listed yet.
    #[prost(message, repeated, tag = "1")]
    pub new_groups: Vec<Assignment>,
    /// How many groups were listed before each growth, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub earlier_counts: Vec<GroupCount>,
    /// How many of the last listed groups take no events yet.
    #[prost(uint32, tag = "3")]
    pub closed_groups: u32,
    /// How many of the first groups have had slots, after each move. The last number holds now.
    #[prost(uint32, repeated, tag = "4")]
    pub key_groups: Vec<u32>,
    /// How many groups an operator wants to have slots, or zero.
    #[prost(uint32, tag = "5")]
    pub wanted_key_groups: u32,
    /// For each slot, the position of the group that gets its puts first. Empty until slots have moved.
    #[prost(bytes = "bytes", tag = "6")]
    pub owners: Bytes,
    /// The same for the group that has it once it has moved.
    #[prost(bytes = "bytes", tag = "7")]
    pub destinations: Bytes,
    /// When groups were listed or slots got destinations, until all views have that change. Otherwise zero.
    #[prost(uint64, tag = "8")]
    pub announced_ms: u64,
    /// When an upgrade gave tokens their slots; zero if the cluster began with that.
    #[prost(uint64, tag = "9")]
    pub upgraded_ms: u64,
}

/// An earlier number of shard groups.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct GroupCount {
    /// The number.
    #[prost(uint32, tag = "1")]
    pub groups: u32,
    /// When more were listed.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

/// Asks for more shard groups, or for slots in more of them. Zero leaves a number as it is.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Grow {
    /// The number of groups.
    #[prost(uint32, tag = "1")]
    pub groups: u32,
    /// The number of groups with slots.
    #[prost(uint32, tag = "2")]
    pub key_groups: u32,
}

/// Takes the next step of a growth. A step that is out of date changes nothing.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AdvanceGrowth {
    /// The step. Missing if a newer build wrote an unknown one, which is an error.
    #[prost(oneof = "GrowthStep", tags = "1, 2, 3, 4")]
    pub step: Option<GrowthStep>,
}

/// A step of a growth.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum GrowthStep {
    /// Lists the new groups up to the one with this id, because they run.
    #[prost(uint32, tag = "1")]
    ListGroups(u32),
    /// Gives slots destinations, so that this many groups have an equal share.
    #[prost(uint32, tag = "2")]
    SpreadSlots(u32),
    /// Puts into effect what was announced at this time.
    #[prost(uint64, tag = "3")]
    Open(u64),
    /// Makes the destinations of slots their owners.
    #[prost(message, tag = "4")]
    FinishSlots(FinishSlots),
}

/// Slots of which a group needs no more puts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FinishSlots {
    /// The group's id.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The slots.
    #[prost(uint32, repeated, tag = "2")]
    pub slots: Vec<u32>,
}
