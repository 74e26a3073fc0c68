//! Commands that send messages directly to a queue and redeliver dead letters. Both need feature level 1.

use bytes::Bytes;
use prost::Message;

use super::{Event, FifoMessage, Receipt, Token};

/// Stores messages in a queue.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SendMessages {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// The messages, in order.
    #[prost(message, repeated, tag = "2")]
    pub messages: Vec<NewMessage>,
}

/// One message to store.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NewMessage {
    /// The message ID, 16 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    /// The encrypted payload.
    #[prost(bytes = "bytes", tag = "2")]
    pub frame: Bytes,
    /// How long it stays hidden.
    #[prost(uint32, tag = "3")]
    pub delay_s: u32,
    /// A message that is deleted in the same step. If its receipt is stale, nothing is stored. Since feature level 2.
    #[prost(message, optional, tag = "4")]
    pub replaces: Option<Receipt>,
    /// Set for a FIFO queue. Since feature level 3.
    #[prost(message, optional, boxed, tag = "5")]
    pub fifo: Option<Box<FifoMessage>>,
    /// Its deduplication id. With it, each message gets its own result. Since feature level 3.
    #[prost(message, optional, boxed, tag = "6")]
    pub token: Option<Box<Token>>,
    /// Whether the message belongs to another shard group, and only its token is looked up. Since feature level 4.
    #[prost(bool, tag = "7")]
    pub only_checks: bool,
}

/// Replaces a dead letter in a bus's table or a queue with a new pending event.
#[derive(Clone, PartialEq, Message)]
pub struct Redeliver {
    /// The dead letter's sequence number.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The uid of the dead letter's target.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// The event, with a match stamp that names one rule.
    #[prost(message, optional, tag = "3")]
    pub event: Option<Event>,
    /// The uids of the rule's targets that must not get the event, ascending.
    #[prost(uint64, repeated, tag = "4")]
    pub skip: Vec<u64>,
    /// Whether the event replaces no dead letter, so that `sequence` and `target` are unused. Since feature level 2.
    #[prost(bool, tag = "5")]
    pub is_copy: bool,
    /// Whether the dead letter is a quarantined event. The stamp may then name any rules, queues and archives, or none.
    /// Since feature level 2.
    #[prost(bool, tag = "6")]
    pub is_release: bool,
    /// The uid of the queue that holds the dead letter, or zero for the bus's table. Since feature level 3.
    #[prost(uint64, tag = "7")]
    pub queue: u64,
    /// Whether to change nothing, and to reply `Noted` if the dead letter could be replaced. Since feature level 4.
    #[prost(bool, tag = "8")]
    pub is_check: bool,
}
