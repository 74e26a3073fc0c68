//! The exporter's limits. Each name ends with its unit.

/// Maximum size of the items that wait in one signal's queue. By default, a queue also holds at most 2,048 items.
pub(super) const QUEUE_LIMIT_BYTES: usize = 32 << 20;
/// What a queued item is assumed to need, apart from its long texts.
pub(super) const ITEM_OVERHEAD_BYTES: usize = 512;
/// A batch is sent when it reaches this size. By default, it is also sent at 512 items, and after 5 seconds for spans
/// or 1 second for log records.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// Maximum size of one item. With the rest of its batch, it stays below the 4 MiB that gRPC servers accept by default.
pub(super) const ITEM_LIMIT_BYTES: usize = 2 << 20;
/// Maximum number of points in one message of a metric, so that a large metric can be spread over several batches.
pub(super) const METRIC_LIMIT_POINTS: usize = 200;
/// Maximum size of a collector's reply, and of the file of headers.
pub(super) const READ_LIMIT_BYTES: usize = 64 * 1_024;
/// The pause before the first retry. It doubles with each failure. The exporter retries failed connections, timeouts,
/// the HTTP statuses 429, 502, 503 and 504, and the matching gRPC codes, by default for 30 seconds.
pub(super) const FIRST_PAUSE_MS: u64 = 500;
/// The longest pause that the exporter chooses itself.
pub(super) const PAUSE_LIMIT_MS: u64 = 10_000;
/// The longest pause that a collector can ask for.
pub(super) const THROTTLE_LIMIT_MS: u64 = 300_000;
/// How long a client is used before its certificates and headers are read again.
pub(super) const CLIENT_AGE_LIMIT_MS: u64 = 60_000;
/// The shortest time between two warnings of one kind about one signal.
pub(super) const WARNING_INTERVAL_MS: u64 = 60_000;
/// How long a stopping node waits for the collector.
pub(super) const STOP_LIMIT_MS: u64 = 1_000;
