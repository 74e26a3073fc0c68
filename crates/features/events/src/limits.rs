//! The limits of this crate. Each name ends with its unit.

use bascule_ingress::limits::STALLED_LIMIT_MS;

/// Default rate of a tail (a live view of a bus's events), in events per second.
pub const TAIL_DEFAULT_RATE_EVENTS: u32 = 100;

/// Maximum rate of a tail, in events per second.
pub const TAIL_LIMIT_RATE_EVENTS: u32 = 1_000;

/// Minimum interval between a tail's reports of skipped events.
pub const TAIL_SKIPPED_INTERVAL_MS: u64 = 1_000;

/// Bytes that a tail scans without sending an event before it yields to other tasks.
pub const TAIL_SCAN_LIMIT_BYTES: usize = 64 * 1_024;

/// Interval at which an idle tail checks that its caller is still allowed and its bus still exists.
pub const TAIL_CHECK_INTERVAL_MS: u64 = 10_000;

// Idle streams must wake often enough not to count as stalled.
const _: () = assert!(TAIL_CHECK_INTERVAL_MS * 3 < STALLED_LIMIT_MS);
