//! Wire format of the replies to forwarded shard commands. Field numbers must never change.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

use crate::codec::Blank;
use crate::codec::shard::{MessageRow, Receipt};

/// The replies to all commands of a call, in order.
#[derive(Clone, PartialEq, Message)]
pub struct Replies {
    /// One reply per command.
    #[prost(message, repeated, tag = "1")]
    pub replies: Vec<Reply>,
}

/// The reply to one command.
#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    /// The reply. Missing if a newer build sent an unknown kind, which is an error.
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 20, 30, 50, 51, 52, 53")]
    pub kind: Option<Kind>,
}

/// The reply kinds.
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    /// The command was dropped because it was proposed for another term.
    #[prost(message, tag = "1")]
    Deposed(Blank),
    /// The command is invalid and was not executed.
    #[prost(enumeration = "RejectionCode", tag = "2")]
    Refused(i32),
    /// The reply to an append.
    #[prost(message, tag = "3")]
    Appended(Appended),
    /// The append repeats a known client token. Holds the original event's 16-byte id.
    #[prost(bytes = "bytes", tag = "4")]
    Repeated(Bytes),
    /// The append reuses a client token with different content.
    #[prost(message, tag = "5")]
    TokenReused(Blank),
    /// The append was rejected because the token table is full.
    #[prost(message, tag = "6")]
    TokensFull(Blank),
    /// The reply to a checkpoint.
    #[prost(message, tag = "7")]
    Checkpointed(Checkpointed),
    /// The reply to a detach or park.
    #[prost(message, tag = "8")]
    Detached(Detached),
    /// The reply to an attach: whether the lane had been detached.
    #[prost(bool, tag = "9")]
    Attached(bool),
    /// The reply to a dead letter or an enqueue.
    #[prost(message, tag = "10")]
    Placed(StoredInMessage),
    /// The reply to a receive.
    #[prost(message, tag = "11")]
    Received(ReceivedMessages),
    /// The receive failed because the queue was deleted.
    #[prost(message, tag = "12")]
    NoQueue(Blank),
    /// The reply to a settle.
    #[prost(message, tag = "13")]
    Settled(Settlements),
    /// The reply to a tombstone.
    #[prost(message, tag = "14")]
    TombstoneAdded(TombstoneResult),
    /// The reply to an expire: the number of deleted rows.
    #[prost(uint32, tag = "15")]
    Expired(u32),
    /// The reply to a measure: whether uncounted messages remain. Since feature level 1.
    #[prost(bool, tag = "20")]
    Measured(bool),
    /// The progress of a replay. Since feature level 1.
    #[prost(message, tag = "30")]
    Replay(super::replay::ReplayProgress),
    /// The reply to a transfer. Since feature level 2.
    #[prost(message, tag = "50")]
    Transferred(TransferResults),
    /// The reply to a list of attempts. Since feature level 2.
    #[prost(message, tag = "51")]
    Noted(Blank),
    /// The result of each event or message. Since feature level 3.
    #[prost(message, tag = "52")]
    Results(super::StoreResults),
    /// The append belongs to the destination of its slot. Since feature level 4.
    #[prost(message, tag = "53")]
    Moved(Blank),
}

/// Why a command is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum RejectionCode {
    /// Never written.
    Unspecified = 0,
    /// A field is missing or has the wrong length.
    Incomplete = 1,
    /// Rules or direct targets are not sorted.
    Unsorted = 2,
    /// More items than one command may have.
    TooMany = 3,
    /// A uid is zero.
    NoUid = 4,
}

/// The sequence numbers of appended events.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Appended {
    /// One per event, in order. Zero for an event that matched nothing.
    #[prost(uint64, repeated, tag = "1")]
    pub sequences: Vec<u64>,
}

/// The result of a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Checkpointed {
    /// The new watermark.
    #[prost(uint64, tag = "1")]
    pub watermark: u64,
    /// The number of deliveries that the command finished.
    #[prost(uint32, tag = "2")]
    pub ended: u32,
}

/// The result of a detach or park.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Detached {
    /// The number of listed deliveries that were processed.
    #[prost(uint32, tag = "1")]
    pub taken: u32,
    /// References written or updated.
    #[prost(uint32, tag = "2")]
    pub refs: u32,
    /// All events up to this sequence number were read by the leader or have a reference.
    #[prost(uint64, tag = "3")]
    pub reached: u64,
    /// Whether work is left.
    #[prost(bool, tag = "4")]
    pub more: bool,
}

/// Where a message or dead letter was stored.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StoredInMessage {
    /// The location.
    #[prost(oneof = "StoredInKind", tags = "1, 2, 3, 4, 5")]
    pub place: Option<StoredInKind>,
}

/// The possible locations.
#[derive(Clone, Copy, PartialEq, Eq, Oneof)]
pub enum StoredInKind {
    /// Stored in the queue with this uid.
    #[prost(uint64, tag = "1")]
    Queue(u64),
    /// Stored in the dead-letter table of the bus with this uid.
    #[prost(uint64, tag = "2")]
    Bus(u64),
    /// Dropped, because the dead-letter table of the bus with this uid is full.
    #[prost(uint64, tag = "3")]
    Full(u64),
    /// Queue or bus was deleted.
    #[prost(message, tag = "4")]
    Gone(Blank),
    /// The delivery had already finished.
    #[prost(message, tag = "5")]
    Ended(Blank),
}

/// The result of a receive.
#[derive(Clone, PartialEq, Message)]
pub struct ReceivedMessages {
    /// In (due, sequence) order.
    #[prost(message, repeated, tag = "1")]
    pub messages: Vec<ReceivedMessage>,
}

/// A received message.
#[derive(Clone, PartialEq, Message)]
pub struct ReceivedMessage {
    /// Identifies this receive.
    #[prost(message, optional, tag = "1")]
    pub receipt: Option<Receipt>,
    /// The message's updated row.
    #[prost(message, optional, tag = "2")]
    pub row: Option<MessageRow>,
}

/// The results of a settle.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Settlements {
    /// One result per settlement, in order.
    #[prost(enumeration = "SettleResultCode", repeated, tag = "1")]
    pub settled: Vec<i32>,
}

/// The result of one settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum SettleResultCode {
    /// Never written.
    Unspecified = 0,
    /// Deleted.
    Deleted = 1,
    /// The visibility timeout was changed.
    Moved = 2,
    /// The message has been received again since.
    Stale = 3,
    /// There is no such message.
    Gone = 4,
}

/// The results of a transfer.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TransferResults {
    /// One result per event, in order.
    #[prost(enumeration = "TransferResultCode", repeated, tag = "1")]
    pub results: Vec<i32>,
}

/// The result of one event of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum TransferResultCode {
    /// Never written.
    Unspecified = 0,
    /// This command stored the event.
    Stored = 1,
    /// The event was stored before.
    Repeated = 2,
    /// The event is below its lane's floor, and was not stored.
    BelowFloor = 3,
    /// The event was to be quarantined, but its bus has no room.
    NoRoom = 4,
    /// Its client token is known with other content.
    TokenReused = 5,
    /// There is no room for its client token.
    TokensFull = 6,
    /// It belongs to the destination of its slot.
    Moved = 7,
}

/// The result of a tombstone command.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TombstoneResult {
    /// The number of rows deleted by this command.
    #[prost(uint32, tag = "1")]
    pub rows: u32,
    /// Whether rows remain to be deleted.
    #[prost(bool, tag = "2")]
    pub more: bool,
}
