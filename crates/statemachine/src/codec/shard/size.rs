//! Wire format for tracking the size of queues that have a limit, and the bytes that each bus and queue stores.

use prost::Message;

/// Counts one chunk of a queue's messages. It is proposed repeatedly until all are counted.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Measure {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
}

/// The size of a queue's counted messages in one group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SizeRow {
    /// Messages.
    #[prost(uint64, tag = "1")]
    pub messages: u64,
    /// Total bytes of the encrypted bodies.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// Whether all messages are counted. If not, the count covers those up to `sequence` and `target`.
    #[prost(bool, tag = "3")]
    pub whole: bool,
    /// The sequence of the last message that is counted.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
    /// The target of the last counted message.
    #[prost(uint64, tag = "5")]
    pub target: u64,
}

/// Takes one step in counting the rows that a group had when it began to track their bytes.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CountUsage {}

/// The first row that is not counted yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct UsageCursor {
    /// 0 for events, 1 for messages, 2 for dead letters, and 3 when all are counted.
    #[prost(uint32, tag = "1")]
    pub stage: u32,
    /// The uid with which its key starts. Zero for events.
    #[prost(uint64, tag = "2")]
    pub owner: u64,
    /// Its sequence number.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
}
