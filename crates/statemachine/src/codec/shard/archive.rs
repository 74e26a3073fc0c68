//! Wire format of archived events, their summaries and their expiry. Since feature level 1.

use bytes::Bytes;
use prost::Message;

/// The archives that an event matched, and what they record about it without decrypting it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ArchiveStamp {
    /// Uids of the archives, ascending.
    #[prost(uint64, repeated, tag = "1")]
    pub uids: Vec<u64>,
    /// The event's `time` field.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The length of the event's JSON text.
    #[prost(uint32, tag = "3")]
    pub bytes: u32,
    /// Those of the archives that have a key of their own. Their slots in the frame follow the bus's, in this order.
    #[prost(uint64, repeated, tag = "4")]
    pub own_key: Vec<u64>,
}

/// Deletes some of an archive's expired events, oldest first.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ExpireArchive {
    /// The archive's uid.
    #[prost(uint64, tag = "1")]
    pub archive: u64,
    /// The retention period, measured in group time. Zero means forever.
    #[prost(uint64, tag = "2")]
    pub kept_ms: u64,
    /// Earlier minutes are deleted too, because of a size limit. Since feature level 3.
    #[prost(uint64, tag = "3")]
    pub first_minute: u64,
}

/// Stores events in a log group. Since feature level 2.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AppendLog {
    /// The log group's uid, which takes the place of both archive and bus.
    #[prost(uint64, tag = "1")]
    pub log_group: u64,
    /// Sixteen bytes that identify the log stream. They take the place of the stamp's hash.
    #[prost(bytes = "bytes", tag = "2")]
    pub stream_tag: Bytes,
    /// The events, in order.
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<NewLogEvent>,
}

/// One event for a log group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NewLogEvent {
    /// Sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    /// When it happened.
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    /// The length of its message.
    #[prost(uint32, tag = "3")]
    pub bytes: u32,
    /// The encrypted message.
    #[prost(bytes = "bytes", tag = "4")]
    pub frame: Bytes,
}

/// Row of `ArchiveEvents`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ArchiveEventRow {
    /// Sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// Sixteen bytes, or empty if it equals the event id.
    #[prost(bytes = "bytes", tag = "2")]
    pub arrival_id: Bytes,
    /// Uid of the bus.
    #[prost(uint64, tag = "3")]
    pub bus: u64,
    /// The event's sequence number in the group.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
    /// The number of bus-to-bus hops that it had made.
    #[prost(uint32, tag = "5")]
    pub hops: u32,
    /// The event's `time` field.
    #[prost(uint64, tag = "6")]
    pub time_ms: u64,
    /// Group time of its entry.
    #[prost(uint64, tag = "7")]
    pub accepted_ms: u64,
    /// The length of its JSON text.
    #[prost(uint32, tag = "8")]
    pub bytes: u32,
    /// Hash of the stamp that the frame is bound to, sixteen bytes.
    #[prost(bytes = "bytes", tag = "9")]
    pub stamp_hash: Bytes,
    /// The encrypted event.
    #[prost(bytes = "bytes", tag = "10")]
    pub frame: Bytes,
}

/// Row of `ArchiveMinutes`: a summary of the events that an archive received in one minute of group time.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ArchiveMinuteRow {
    /// The number of events, which is also the index of the next one.
    #[prost(uint64, tag = "1")]
    pub events: u64,
    /// The total length of their JSON texts.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The earliest event time.
    #[prost(uint64, tag = "3")]
    pub earliest_ms: u64,
    /// The latest event time.
    #[prost(uint64, tag = "4")]
    pub latest_ms: u64,
    /// The length of the longest event, from which readers derive how many rows to load at once.
    #[prost(uint32, tag = "5")]
    pub largest_bytes: u32,
}

/// Row of `ArchiveTotals`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ArchiveTotalsRow {
    /// The number of events in all minutes that have a summary.
    #[prost(uint64, tag = "1")]
    pub events: u64,
    /// The total length of their JSON texts.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The last minute that expired. No earlier minute has rows.
    #[prost(uint64, tag = "3")]
    pub expired_minute: u64,
    /// The event rows of that minute that still have to be deleted: those with an index below this number.
    #[prost(uint64, tag = "4")]
    pub expired_rows: u64,
}
