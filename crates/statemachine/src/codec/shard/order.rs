//! Wire and row formats of ordering keys and FIFO queues. Since feature level 3.

use bascule_model::id::EventId;
use bascule_model::uid::Uid;
use bytes::Bytes;
use prost::Message;

use super::{RefRow, Token};

/// The part of a match stamp that an event with an ordering key has.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OrderStamp {
    /// MAC of the key, sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Uids of the ordered targets, ascending.
    #[prost(uint64, repeated, tag = "2")]
    pub targets: Vec<u64>,
    /// For each of them, a number that names its destination and is no uid. Empty below feature level 4.
    #[prost(uint64, repeated, tag = "3")]
    pub destinations: Vec<u64>,
    /// The key's slot. Since feature level 4.
    #[prost(uint32, optional, tag = "4")]
    pub slot: Option<u32>,
}

impl OrderStamp {
    /// Returns the destination of an ordered target, if the stamp names destinations.
    #[must_use]
    pub fn destination_of(&self, target: u64) -> Option<u64> {
        self.destinations.get(self.targets.binary_search(&target).ok()?).copied()
    }

    /// Returns the targets that have this destination.
    pub fn targets_of(&self, destination: u64) -> impl Iterator<Item = u64> {
        self.targets.iter().zip(&self.destinations).filter(move |(_, it)| **it == destination).map(|(it, _)| *it)
    }
}

/// Row of `Chains`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ChainRow {
    /// The sequence number of the first event or message.
    #[prost(uint64, tag = "1")]
    pub head: u64,
    /// How many wait behind it.
    #[prost(uint64, tag = "2")]
    pub followers: u64,
    /// In a queue, the time of its row in `FifoHeads`.
    #[prost(uint64, tag = "3")]
    pub due_ms: u64,
}

/// Asks the leader to retry the first event of a key, or to give it up. It changes no row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UnblockKey {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub target: u64,
    /// The event.
    #[prost(message, required, tag = "2")]
    pub event: EventName,
    /// Whether it is to become a dead letter.
    #[prost(bool, tag = "3")]
    pub gives_up: bool,
}

/// The first pending event of a key, as a leader reports it.
#[derive(Clone, PartialEq, Message)]
pub struct KeyHead {
    /// The event's id, sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// The state of its delivery.
    #[prost(message, required, tag = "2")]
    pub reference: RefRow,
    /// How many events wait behind it.
    #[prost(uint64, tag = "3")]
    pub followers: u64,
    /// The uid of its target, if the question was about another target with the same destination. Otherwise zero.
    #[prost(uint64, tag = "4")]
    pub other_target: u64,
}

/// Some of a target's blocked keys in one group.
#[derive(Clone, PartialEq, Message)]
pub struct KeyHeads {
    /// Their first events.
    #[prost(message, repeated, tag = "1")]
    pub heads: Vec<KeyHead>,
    /// The sequence number to go on from, unless these are the last.
    #[prost(uint64, optional, tag = "2")]
    pub next: Option<u64>,
}

/// What only a message of a FIFO queue has.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FifoMessage {
    /// MAC of its message group, sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub group: Bytes,
    /// The control index of its sender's view.
    #[prost(uint64, tag = "2")]
    pub control_index: u64,
    /// When it was last received, in group time.
    #[prost(uint64, tag = "3")]
    pub received_ms: u64,
}

/// What only a receive from a FIFO queue has.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FifoReceive {
    /// Whether it takes only the first message of each group.
    #[prost(bool, tag = "1")]
    pub heads_only: bool,
    /// Makes a repeat return the same messages.
    #[prost(message, optional, tag = "2")]
    pub attempt: Option<Token>,
    /// Whether it takes no other messages than those of `attempt`. Since feature level 4.
    #[prost(bool, tag = "3")]
    pub only_repeats: bool,
}

/// The bits of a sequence number that count events.
pub const SEQUENCE_COUNTER: u64 = (1 << 48) - 1;

/// Returns the sequence number that users see, or zero for zero. A restored cluster uses a group's numbers again, so
/// the high bits are the cluster's incarnation, as in a control index. After a recovery, `sequence` can have a later one.
#[must_use]
pub fn public_sequence(control_index: u64, sequence: u64) -> u64 {
    if sequence == 0 { 0 } else { (control_index.max(sequence) & !SEQUENCE_COUNTER) | (sequence & SEQUENCE_COUNTER) }
}

/// An event on a bus, in the form of its index by id.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct EventName {
    /// The bus's uid.
    #[prost(uint64, tag = "1")]
    pub bus: u64,
    /// The first half of its id.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// The second half.
    #[prost(uint64, tag = "3")]
    pub second: u64,
}

impl EventName {
    /// Names an event.
    #[must_use]
    pub const fn new(bus: Uid, id: EventId) -> Self {
        let whole = u128::from_be_bytes(id.0);
        Self { bus: bus.0, first: (whole >> 64) as u64, second: whole as u64 }
    }
}
