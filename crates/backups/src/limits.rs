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
/// The largest file or object that is read. An index of this size lists about 700 GB.
pub const OBJECT_LIMIT_BYTES: usize = 256 << 20;
/// The most files or objects in one listing.
pub const LISTING_LIMIT_NAMES: usize = 10_000_000;
/// The timeout of one access to a folder, of one request to a bucket, and again of its response's body.
pub const REQUEST_LIMIT_MS: u64 = 60_000;
/// How often a request is made. The pauses between the attempts add up to 7.5 s.
pub const REQUEST_LIMIT_ATTEMPTS: u32 = 5;
/// The first pause, which doubles each time.
pub const REQUEST_PAUSE_MS: u64 = 500;
/// The wait after a failed backup, unless the interval is shorter.
pub const RETRY_MS: u64 = 300_000;
