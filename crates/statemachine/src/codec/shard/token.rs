//! Wire and row formats of client tokens, which deduplicate puts.

use bytes::Bytes;
use prost::{Enumeration, Message};

use super::Receipt;

/// The client token of an append.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Token {
    /// Uid of the bus.
    #[prost(uint64, tag = "1")]
    pub bus: u64,
    /// MAC of the principal's account and the token, sixteen bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub mac: Bytes,
    /// MAC of the content, sixteen bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub content: Bytes,
    /// The 16-byte id of the event being put.
    #[prost(bytes = "bytes", tag = "4")]
    pub event_id: Bytes,
    /// How long to keep the token, in milliseconds of group time.
    #[prost(uint64, tag = "5")]
    pub kept_ms: u64,
    /// The 16-byte MAC of an obsolete token on the same bus to delete, or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub replaces: Bytes,
    /// Set for the run of a schedule: a control index at which the run of `replaces` was recorded, or zero. The group
    /// then refuses runs that were matched before that index, because their tokens may be gone. Since feature level 2.
    #[prost(uint64, optional, tag = "7")]
    pub run_floor: Option<u64>,
    /// Whom it counts for. Since feature level 3.
    #[prost(message, optional, tag = "8")]
    pub share: Option<TokenShare>,
    /// Its slot, if it selects the group of an event without an ordering key. Since feature level 4.
    #[prost(uint32, optional, tag = "9")]
    pub slot: Option<u32>,
}

/// The account that a token counts for, and what decides how many it may have.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TokenShare {
    /// The account's number.
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// How many accounts there are.
    #[prost(uint32, tag = "2")]
    pub accounts: u32,
    /// How many tokens the group keeps for all of them.
    #[prost(uint32, tag = "3")]
    pub capacity: u32,
    /// Whether the event is Bascule's own, such as an alarm's. These are counted apart from those of outside senders.
    #[prost(bool, tag = "4")]
    pub is_own: bool,
}

/// Row of `Tokens`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TokenRow {
    /// The 16-byte id of the first event put with this token.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// MAC of that put's content, sixteen bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub content: Bytes,
    /// The expiry time, in group time.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
    /// That event's public sequence number, or zero. Since feature level 3.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
    /// For a receive: the messages that it returned. Since feature level 3.
    #[prost(message, repeated, tag = "5")]
    pub receipts: Vec<Receipt>,
    /// For a receive: until when it hid them. Since feature level 3.
    #[prost(uint64, tag = "6")]
    pub hidden_until_ms: u64,
}

/// What keeps the events of an append from being stored twice. Since feature level 3.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Guards {
    /// One for each event.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<EventGuard>,
    /// MAC of the id of the put's attempt, sixteen bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub attempt: Bytes,
}

/// The guard of one event.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EventGuard {
    /// Its position in the request.
    #[prost(uint32, tag = "1")]
    pub position: u32,
    /// Its token, if it has one.
    #[prost(message, optional, boxed, tag = "2")]
    pub token: Option<Box<Token>>,
    /// The targets of its rules that a replay or a redrive leaves out, ascending. Since feature level 4.
    #[prost(uint64, repeated, tag = "3")]
    pub skip: Vec<u64>,
}

/// What became of events or messages, and a row of `PutAttempts`. Since feature level 3.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreResults {
    /// The results, in order.
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<StoreResult>,
}

/// What became of one event or message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreResult {
    /// The outcome.
    #[prost(enumeration = "StoreCode", tag = "1")]
    pub code: i32,
    /// An event's position in its request.
    #[prost(uint32, tag = "2")]
    pub position: u32,
    /// Its id, or for a repeat that of the first. Empty if it was refused.
    #[prost(bytes = "bytes", tag = "3")]
    pub id: Bytes,
    /// The public sequence number that belongs to that id, or zero without an ordering key.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
}

/// The outcome of storing one event or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum StoreCode {
    /// Never written.
    Unspecified = 0,
    /// It is new.
    Stored = 1,
    /// Its token is known.
    Repeated = 2,
    /// Its token is known with other content.
    TokenReused = 3,
    /// There is no room for its token.
    TokensFull = 4,
    /// It was to be quarantined, but its bus has no room.
    NoRoom = 5,
    /// An earlier event of the command with the same ordering key was refused.
    PredecessorFailed = 6,
    /// Its sender has been told that this attempt stored nothing here.
    AttemptClosed = 7,
    /// It is new, and belongs to another group, such as the destination of its slot.
    Moved = 8,
}
