//! The limits and intervals of quotas.

use std::time::Duration;

/// The highest quota on an account's rate.
pub(crate) const RATE_LIMIT_EVENTS: u32 = 10_000_000;
/// The pause between two measurements. Each node asks all others, so it grows by this much for every
/// [`NODES_PER_INTERVAL`] nodes.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// Each further group of this many nodes adds one interval to the time between reports of usage.
pub(crate) const NODES_PER_INTERVAL: usize = 8;
/// The pause when callers wait for a measurement.
pub(crate) const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node counts existing rows before it answers.
pub(crate) const COUNTING_LIMIT: Duration = Duration::from_secs(1);
/// How many minutes of full archives an answer lists for each shard group, but at least two of each archive.
pub(crate) const LISTED_LIMIT_MINUTES: usize = 1_024;
