//! Wire and row formats of client tokens, which deduplicate puts.

use bytes::Bytes;
use prost::Message;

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
}
