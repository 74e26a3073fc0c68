//! Rows of nodes, join tokens and assignments.

use bytes::Bytes;
use prost::Message;

use crate::codec::control::{Assignment, NodeFacts};

/// Row of `Nodes`. Kept after the node is removed, so that its id is never reused.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NodeRow {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The zone, which never changes.
    #[prost(string, tag = "2")]
    pub zone: String,
    /// Its state.
    #[prost(enumeration = "crate::codec::control::NodeState", tag = "3")]
    pub state: i32,
    /// The details that the node last reported.
    #[prost(message, optional, tag = "4")]
    pub facts: Option<NodeFacts>,
    /// When the node was admitted, in group time.
    #[prost(uint64, tag = "5")]
    pub joined_ms: u64,
    /// When its state last changed, group time.
    #[prost(uint64, tag = "6")]
    pub changed_ms: u64,
    /// Control index of the last state change. Reported details do not affect it.
    #[prost(uint64, tag = "7")]
    pub changed_at: u64,
}

/// Row of `JoinTokens`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JoinTokenRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Its id.
    #[prost(string, tag = "2")]
    pub id: String,
    /// `control::secret_hash` of its secret.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
    /// The zone that the joining node must be in, or empty for any.
    #[prost(string, tag = "4")]
    pub zone: String,
    /// The creation time, in group time.
    #[prost(uint64, tag = "5")]
    pub created_ms: u64,
    /// The expiry time, in group time.
    #[prost(uint64, tag = "6")]
    pub expires_ms: u64,
    /// The node that used the token, or zero.
    #[prost(uint64, tag = "7")]
    pub used_by: u64,
}

/// Row of `Assignments`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AssignmentRow {
    /// The assignment, including the group id.
    #[prost(message, optional, tag = "1")]
    pub assignment: Option<Assignment>,
    /// Control index of its last change.
    #[prost(uint64, tag = "2")]
    pub changed_at: u64,
}
