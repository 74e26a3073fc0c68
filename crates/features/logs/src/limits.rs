//! The limits of this crate. Each name ends with its unit.

/// Maximum name patterns in a listing of log groups.
pub const LOG_GROUP_PATTERNS_LIMIT_COUNT: usize = 50;

/// Maximum length of a log stream's name.
pub const LOG_STREAM_NAME_LIMIT_BYTES: usize = 512;

/// Maximum size of the events in one `PutLogEvents` call. A page of log events ends once it has this size.
pub const LOG_BATCH_LIMIT_BYTES: usize = 1_048_576;

/// Bytes that each log event adds to the size of a `PutLogEvents` call, besides its message.
pub const LOG_EVENT_EXTRA_BYTES: usize = 26;

/// Maximum time between the first and the last event in a `PutLogEvents` call.
pub const LOG_BATCH_SPAN_LIMIT_MS: u64 = 86_400_000;

/// Maximum age of an event in a `PutLogEvents` call.
pub const LOG_EVENT_AGE_LIMIT_MS: u64 = 14 * 86_400_000;

/// Maximum log events per page.
pub const LOG_PAGE_LIMIT_EVENTS: usize = 10_000;

/// Maximum log events that a node fetches from a shard group at once.
pub const LOG_FETCH_ROWS: usize = 1_000;

/// Maximum total size of the log events that a node fetches at once.
pub const LOG_FETCH_BYTES: usize = 256 * 1_024;

/// Maximum log streams that one search can name.
pub const LOG_FILTER_STREAMS_LIMIT_COUNT: usize = 100;

/// Maximum length of a filter pattern for log events.
pub const LOG_FILTER_LIMIT_CHARS: usize = 1_024;

/// Maximum nesting of parentheses in a filter pattern.
pub const LOG_FILTER_LIMIT_LEVELS: usize = 16;
