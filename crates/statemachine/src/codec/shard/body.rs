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

/// Row of a table of pages: the records of up to 32 neighbouring numbers.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PageRow {
    /// A bit for each number that has a record. The lowest is for the last number in the row's key.
    #[prost(fixed32, tag = "1")]
    pub used_slots: u32,
    /// The records in order. Each is a fixed count of 64-bit little-endian numbers, which depends on the table.
    #[prost(bytes = "bytes", tag = "2")]
    pub values: Bytes,
    /// Instead of `values`, in a table whose records are whole rows.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub rows: Vec<Bytes>,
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
