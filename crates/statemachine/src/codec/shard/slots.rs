//! Wire and row formats of slots that leave a shard group. Since feature level 4.

use bytes::Bytes;
use prost::{Message, Oneof};

/// Takes one step of a move. Each can be repeated.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MoveSlots {
    /// The step. Missing if a newer build wrote an unknown one, which is an error.
    #[prost(oneof = "MoveStep", tags = "1, 2, 3, 4, 5")]
    pub step: Option<MoveStep>,
}

/// The steps of a move, in their order.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum MoveStep {
    /// Makes the destination's next public sequence number at least this high.
    #[prost(uint64, tag = "1")]
    RaiseSequence(u64),
    /// From now on, an ordered event in these slots pins its key.
    #[prost(message, tag = "2")]
    Prepare(Slots),
    /// Pins keys whose events were already waiting.
    #[prost(message, tag = "3")]
    Pin(KeyPins),
    /// From now on, only the events of pinned keys in these slots are stored.
    #[prost(message, tag = "4")]
    Close(Slots),
    /// Removes the pins of those keys that have no waiting event.
    #[prost(message, tag = "5")]
    Unpin(KeyPins),
}

/// Some slots.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Slots {
    /// Their numbers.
    #[prost(uint32, repeated, tag = "1")]
    pub slots: Vec<u32>,
    /// Until when tokens that were stored without a slot may belong to them, or zero.
    #[prost(uint64, tag = "2")]
    pub tokens_until_ms: u64,
}

/// Some ordering keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyPins {
    /// The keys.
    #[prost(message, repeated, tag = "1")]
    pub pins: Vec<KeyPin>,
}

/// An ordering key that stays in its group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyPin {
    /// Its slot.
    #[prost(uint32, tag = "1")]
    pub slot: u32,
    /// Its MAC, sixteen bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// Uids of the targets that its events may wait for.
    #[prost(uint64, repeated, tag = "3")]
    pub targets: Vec<u64>,
}

/// Row of `LeavingSlots`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LeavingSlotRow {
    /// Whether only pinned keys are still stored.
    #[prost(bool, tag = "1")]
    pub is_closed: bool,
    /// No token of the slot expires later, once it is closed.
    #[prost(uint64, tag = "2")]
    pub tokens_until_ms: u64,
}

/// A slot that must stay in its group, because another region can repeat an event that the group has stored.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HeldSlot {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub slot: u32,
    /// The sender's highest sequence number among those events.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// When the slot is released, even if the floor has not passed them.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
}

/// Row of `PinnedKeys`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PinRow {
    /// Uids of the targets that the key's events may wait for, ascending.
    #[prost(uint64, repeated, tag = "1")]
    pub targets: Vec<u64>,
}
