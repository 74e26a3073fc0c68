//! The limits and intervals of quotas.

use std::time::Duration;

/// Highest value of the quota on an account's events per second.
pub(crate) const RATE_LIMIT_EVENTS: u32 = 10_000_000;
/// The pause between two measurements. Each node asks all others, so it grows by this much for every
/// [`NODES_PER_INTERVAL`] nodes.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// Nodes exchange their usage of quotas every second. Each further group of this many nodes adds a second.
pub(crate) const NODES_PER_INTERVAL: usize = 8;
/// The pause when callers wait for a measurement.
pub(crate) const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node counts existing rows before it answers.
pub(crate) const COUNTING_LIMIT: Duration = Duration::from_secs(1);
/// Oldest minutes of full archives that a shard group reports for trimming. It reports at least two per archive.
pub(crate) const LISTED_LIMIT_MINUTES: usize = 1_024;
/// Rows that are read at once to find the events that wait for another account.
pub(crate) const SUBSCRIBER_CHUNK_ROWS: usize = 32;
/// Bytes of new rows, and again of older rows, that one measurement reads for that in a table. A row counts 1 KiB more.
pub(crate) const SUBSCRIBER_ROUND_LIMIT_BYTES: u64 = 8 << 20;
