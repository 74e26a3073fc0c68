//! Wire format of the bodies that events, queue messages and dead letters refer to. Since feature level 3.

use bytes::Bytes;
use prost::Message;

use super::{EventRow, MessageRow};
use crate::codec::frame::counted_bytes;

/// Where a body is stored.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BodyRef {
    /// Its number in `Bodies`, or its index within an archive's minute.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Its size for limits and quotas.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The uid of the archive whose row holds it, or zero.
    #[prost(uint64, tag = "3")]
    pub archive: u64,
    /// The minute in that archive.
    #[prost(uint64, tag = "4")]
    pub minute: u64,
}

/// Row of `Bodies`.
#[derive(Clone, PartialEq, Message)]
pub struct BodyRow {
    /// The id of the event or message.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// Hash of the stamp that the frame is bound to.
    #[prost(bytes = "bytes", tag = "2")]
    pub stamp_hash: Bytes,
    /// The encrypted payload.
    #[prost(bytes = "bytes", tag = "3")]
    pub frame: Bytes,
}

/// Row of `BodyOwners`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BodyOwnersRow {
    /// The number of rows that refer to the body.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Whether an archive still needs the body, so that it outlasts those rows.
    #[prost(bool, tag = "2")]
    pub is_archived: bool,
}

impl EventRow {
    /// Its size for limits and quotas, wherever its frame is stored.
    #[must_use]
    pub fn counted_bytes(&self) -> usize {
        let own = || self.event.as_ref().map_or(0, |event| counted_bytes(&event.frame));
        self.body.map_or_else(own, |body| body.bytes as usize)
    }
}

impl MessageRow {
    /// Its size for limits and quotas, wherever its frame is stored.
    #[must_use]
    pub fn counted_bytes(&self) -> usize {
        self.body.map_or_else(|| counted_bytes(&self.frame), |body| body.bytes as usize)
    }
}
