//! Wire and row formats of transfers, which bring events from another region.

use bytes::Bytes;
use prost::Message;

use crate::codec::shard::{Event, EventGuard, Origin};

/// Stores the events of one sending lane, except for repeats.
#[derive(Clone, PartialEq, Message)]
pub struct AppendTransfer {
    /// Sixteen bytes that identify one forwarder in one shard group of the sender.
    #[prost(bytes = "bytes", tag = "1")]
    pub lane: Bytes,
    /// The sender has finished all of the lane's events with a lower sequence number.
    #[prost(uint64, tag = "2")]
    pub floor: u64,
    /// Whether `floor` replaces a higher one, because the sender was restored from a backup.
    #[prost(bool, tag = "3")]
    pub rewind: bool,
    /// The events, in order.
    #[prost(message, repeated, tag = "4")]
    pub events: Vec<Event>,
    /// The sender's sequence number of each event. An event with zero is always stored.
    #[prost(uint64, repeated, tag = "5")]
    pub sequences: Vec<u64>,
    /// Where the events came from.
    #[prost(message, optional, tag = "6")]
    pub origin: Option<Origin>,
    /// The client tokens of the events that have one, by rising position in `events`. Since feature level 4.
    #[prost(message, repeated, tag = "7")]
    pub guards: Vec<EventGuard>,
    /// Whether the sender also reports its floor without events. Such a report only releases slots. Since feature
    /// level 4.
    #[prost(bool, tag = "8")]
    pub reports_floors: bool,
}

/// Row of `TransferLanes`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TransferLaneRow {
    /// Events with a lower sequence number are not stored.
    #[prost(uint64, tag = "1")]
    pub floor: u64,
    /// The hour of the last transfer, in group time since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub used_hour: u64,
    /// The number of the lane's rows in `TransferArrivals`.
    #[prost(uint64, tag = "3")]
    pub arrivals: u64,
    /// None of those rows has a lower sequence number. Scans start here, so that they pass no deleted rows.
    #[prost(uint64, tag = "4")]
    pub scan_from: u64,
    /// The slots of the events that the sender can still repeat, ascending. Since feature level 4.
    #[prost(message, repeated, tag = "5")]
    pub held_slots: Vec<super::slots::HeldSlot>,
}
