//! Wire format for deleting the data of removed queues and buses, and expired messages.

use prost::Message;

/// Marks a bus or queue as deleted.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Tombstone {
    /// Uid of a bus or queue.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
}

/// Deletes expired rows from a queue or a bus's dead-letter table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Expire {
    /// Uid of a queue or bus.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// The retention period, measured in group time.
    #[prost(uint64, tag = "2")]
    pub kept_ms: u64,
    /// The rows that the leader found to be expired.
    #[prost(message, repeated, tag = "3")]
    pub items: Vec<Item>,
}

/// One message or dead letter of a queue or bus.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Item {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
}

/// Row of `Tombstones`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TombstoneRow {
    /// When the tombstone was added, in group time.
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
}
