//! The sizes and intervals of the audit logs.

/// A span of the audit log ends after this many records.
pub(crate) const SPAN_RECORDS: u64 = 256;
/// A span also ends after this many uncompressed bytes.
pub(crate) const SPAN_BYTES: usize = 512 << 10;

/// A segment ends after this many records. A start reads one segment in full.
pub(crate) const SEGMENT_RECORDS: u64 = 1 << 17;
/// A segment also ends after this many stored bytes.
pub(crate) const SEGMENT_BYTES: u64 = 16 << 20;
/// A segment also ends after this time.
pub(crate) const SEGMENT_MS: u64 = 86_400_000;

/// Retention deletes whole segments, so one holds at most this fraction of the log's time and size.
pub(crate) const SEGMENTS_PER_RETENTION: u64 = 8;

/// No segment is this large.
pub(crate) const READ_LIMIT_BYTES: usize = 512 << 20;

/// Between this much and twice as much is allocated after the last record.
pub(crate) const RESERVE_BYTES: usize = 512 << 10;

/// The writer is woken when this much is queued.
pub(crate) const QUEUE_BATCH_BYTES: usize = 128 << 10;
/// Apply waits from this size on, so that a replica that catches up does not cause calls to be refused.
pub(crate) const QUEUE_APPLY_BYTES: usize = 8 << 20;
/// New calls are refused from this size on.
pub(crate) const QUEUE_CALL_BYTES: usize = 16 << 20;
/// While writing fails, a listener's records are dropped from this size on.
pub(crate) const QUEUE_LIMIT_BYTES: usize = 64 << 20;

/// How long a record that nobody waits for stays unsynced. A failed write is retried after the same time.
pub(crate) const SYNC_DELAY_MS: u64 = 400;
/// How often an idle log applies its retention.
pub(crate) const RETENTION_INTERVAL_MS: u64 = 60_000;

/// Between two syncs, this much of a segment is searched for records to carry over, unless the log is far too large.
pub(crate) const CARRY_WORK_BYTES: usize = 64 << 20;

/// A page or batch ends after this much JSON.
pub(crate) const PAGE_BYTES: usize = 2 << 20;
/// A page or batch also ends after reading this much uncompressed data.
pub(crate) const PAGE_WORK_BYTES: usize = 32 << 20;

/// Further reads wait.
pub(crate) const CONCURRENT_READS: usize = 4;

/// Another node fetches this much of a segment at a time.
pub(crate) const PART_BYTES: usize = 1 << 20;
/// A copy fetches its last bytes again. They include a frame's authentication tag, so they show whether the source
/// still has the same frames.
pub(crate) const OVERLAP_BYTES: usize = 32;

/// The pause after a failed repair doubles from the first to the second.
pub(crate) const REPAIR_PAUSE_MS: (u64, u64) = (2_000, 600_000);

/// A log remembers this many gaps. A further one replaces the newest.
pub(crate) const GAPS_LIMIT_COUNT: u32 = 256;
