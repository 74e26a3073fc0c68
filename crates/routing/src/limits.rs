//! The limits of this crate. Each name ends with its unit.

use bascule_pattern::limits::JSON_LIMIT_DEPTH;
use bascule_view::limits::STALENESS_LIMIT_MS;

/// Maximum nesting depth of a detail, including the top-level object.
pub const DETAIL_LIMIT_LEVELS: usize = 1_000;
/// Maximum bytes of an event as JSON, and of the stored events of one call together. A log entry and an encrypted
/// payload hold 2 MiB, and the rest is for match stamps, trace context and what a replay or a queue adds.
pub const ENCODED_EVENT_LIMIT_BYTES: usize = 1_920 * 1_024;
/// Maximum bytes that envelopes, match stamps and encryption add to one PutEvents call.
pub const PUT_OVERHEAD_LIMIT_BYTES: usize = 512 * 1_024;
/// Maximum bytes of events in one command of a transfer, unless one event is larger. Half of a log entry.
pub const TRANSFER_COMMAND_LIMIT_BYTES: usize = 1_024 * 1_024;
/// How long, in group time, a scheduled event's deduplication token is kept. Longer than a leader needs to record that
/// the schedule fired.
pub const SCHEDULE_TOKEN_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;
/// Maximum tokens of schedules, alarms, findings and the audit bus in the cluster: about 4,000 a second for a day.
pub const OWN_TOKENS_LIMIT_COUNT: u32 = 360_000_000;
/// How often a view's freshness is confirmed.
pub const FRESHNESS_INTERVAL_MS: u64 = 1_000;
/// How long a put searches for a group with a leader. This is below the common client deadline of one second, so that
/// the client gets an error instead of a timeout. Only the error tells it that nothing was written.
pub const PUT_LEADER_LIMIT_MS: u64 = 700;
/// Pause between searches for a group with a leader.
pub const PUT_RETRY_MS: u64 = 20;
/// Maximum events buffered per tail.
pub const TAIL_LIMIT_EVENTS: usize = 1_024;
/// Maximum bytes buffered per tail.
pub const TAIL_LIMIT_BYTES: usize = 4 * 1_024 * 1_024;
/// Maximum work of a validation on an async thread: half a millisecond at worst. One that needs more starts again on a
/// thread of its own.
pub const INLINE_VALIDATION_LIMIT_STEPS: u64 = 25_000;
/// Maximum threads per node that compile schemas or validate costly events.
pub const VALIDATION_LIMIT_THREADS: usize = 4;
/// How many of them one account can use, so that its costly schemas leave some to the others.
pub const ACCOUNT_VALIDATION_LIMIT_THREADS: usize = 2;

const _: () = assert!(FRESHNESS_INTERVAL_MS * 5 <= STALENESS_LIMIT_MS);
// Every accepted event must be matchable, and the envelope adds one nesting level.
const _: () = assert!(DETAIL_LIMIT_LEVELS < JSON_LIMIT_DEPTH);

/// Interval between recounts of a size-limited queue that is receiving messages.
pub const QUEUE_COUNT_INTERVAL_MS: u64 = 1_000;
/// Interval between recounts of a full queue.
pub const QUEUE_FULL_RECOUNT_MS: u64 = 250;

/// Bytes of events in one command for a log group. A larger batch is split.
pub const LOG_COMMAND_LIMIT_BYTES: usize = 1_536 * 1_024;

/// How long the token of a delivery to a bus or FIFO queue is kept. It outlasts the longest backoff.
pub const DELIVERY_TOKEN_KEPT_MS: u64 = 15 * 60 * 1_000;
/// How long an attempt of a put that was resolved can store nothing.
pub const CLOSED_ATTEMPT_KEPT_MS: u64 = 15 * 60 * 1_000;
/// How long after the upgrade that enables them no attempt is resolved, because it may not have been recorded.
pub const RESOLVE_AFTER_UPGRADE_MS: u64 = 3 * 60 * 1_000;

/// Maximum identities or buses that a rate limiter tracks. Entries idle for a second are evicted.
pub const RATES_LIMIT_KEYS: usize = 65_536;
