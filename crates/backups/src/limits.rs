//! The limits of scheduled backups. Each name ends with its unit.

/// A part of rows has at least this size, unless it is the last of its group.
pub const PART_MIN_BYTES: usize = 128 << 10;
/// How much it has beyond that on average. A changed row costs about one part, and each part costs a request.
pub const PART_MORE_BYTES: usize = 384 << 10;
/// At this size a part ends whatever its rows are.
pub const PART_LIMIT_BYTES: usize = 4 << 20;
/// The parts that are written or deleted at the same time.
pub const CONCURRENT_LIMIT_PARTS: usize = 8;
/// A part that was last read back this long ago is read again before another backup relies on it.
pub const PART_CHECK_LIMIT_MS: u64 = 7 * 86_400_000;
/// Each backup reads back one part in this many of those that it may reuse.
pub const CHECKED_ONE_IN_PARTS: u64 = 8;
/// It reads at least this much, so a small backup is read whole.
pub const CHECKED_MIN_BYTES: u64 = 64 << 20;
/// How long the status reports damage that has been repaired.
pub const DAMAGE_REPORT_MS: u64 = 86_400_000;
/// The most damaged parts whose names are stored.
pub const DAMAGED_LIMIT_PARTS: usize = 200;
/// A part of a failed backup is given up when no attempt has used it for this long.
pub const UNLISTED_LIMIT_MS: u64 = 86_400_000;
/// The largest file or object that is read. An index of this size lists about 700 GB.
pub const OBJECT_LIMIT_BYTES: usize = 256 << 20;
/// The most files or objects in one listing.
pub const LISTING_LIMIT_NAMES: usize = 10_000_000;
/// The timeout of one access to a folder, of one request to a bucket, and again of its response's body.
pub const REQUEST_LIMIT_MS: u64 = 60_000;
/// How often the leader looks whether the last backup is still there.
pub const PRESENCE_INTERVAL_MS: u64 = 600_000;
/// How long a request is repeated at least. A server that has never answered gets no more.
pub const PATIENCE_MIN_MS: u64 = 7_500;
/// How long a request is repeated at most. Meanwhile the groups keep a backup's rows pinned, which they give up after
/// six minutes.
pub const PATIENCE_LIMIT_MS: u64 = 120_000;
/// The first pause before a request is repeated, which doubles each time.
pub const REQUEST_PAUSE_MS: u64 = 500;
/// The longest of those pauses.
pub const REQUEST_PAUSE_LIMIT_MS: u64 = 8_000;
/// The timeout of a whole probe.
pub const PROBE_LIMIT_MS: u64 = 30_000;
/// The wait after a failed backup, unless the interval is shorter.
pub const RETRY_MS: u64 = 300_000;
