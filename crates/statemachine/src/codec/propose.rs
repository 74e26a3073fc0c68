//! Wire format of forwarded control changes and proposal errors. Field numbers must never change.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::codec::control::Command;

/// A change of the control group.
#[derive(Clone, PartialEq, Message)]
pub struct ControlChangeMessage {
    /// The command.
    #[prost(message, optional, tag = "1")]
    pub command: Option<Command>,
    /// The audit record, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub record: Bytes,
    /// If set, the change is dropped in any other term. Never zero.
    #[prost(uint64, optional, tag = "3")]
    pub only_in_term: Option<u64>,
}

/// Why a forwarded proposal failed. The group is implied by the request.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ProposeError {
    /// The reason. Missing if a newer build sent an unknown one; the proposal may then have been written.
    #[prost(oneof = "ProposeErrorReason", tags = "1, 2, 3, 4, 5")]
    pub reason: Option<ProposeErrorReason>,
}

/// The failure reasons.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ProposeErrorReason {
    /// Not written: the receiver is not the leader.
    #[prost(message, tag = "1")]
    NotLeading(NotLeading),
    /// Not written: too many proposals are pending.
    #[prost(message, tag = "2")]
    Busy(ExceededBytes),
    /// Not written: a command exceeds the entry size limit.
    #[prost(message, tag = "3")]
    TooLarge(ExceededBytes),
    /// The outcome is unknown. The text has at most 256 characters.
    #[prost(string, tag = "4")]
    Unknown(String),
    /// Not written: a command needs a higher feature level.
    #[prost(message, tag = "5")]
    FeatureNotReady(FeatureNotReady),
}

/// The current and the required feature level.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FeatureNotReady {
    /// The cluster's level.
    #[prost(uint32, tag = "1")]
    pub level: u32,
    /// The level that the command needs.
    #[prost(uint32, tag = "2")]
    pub needed: u32,
    /// Nodes that run an older build.
    #[prost(uint64, repeated, tag = "3")]
    pub older: Vec<u64>,
}

/// A hint about the current leader.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct NotLeading {
    /// The node, if it is known.
    #[prost(uint64, optional, tag = "1")]
    pub leader: Option<u64>,
}

/// A byte count and the limit that it exceeds.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ExceededBytes {
    /// The pending bytes, or the command's size.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// The limit.
    #[prost(uint64, tag = "2")]
    pub limit_bytes: u64,
}
