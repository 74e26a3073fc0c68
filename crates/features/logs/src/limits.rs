//! The limits of this crate. Each name ends with its unit.

/// Name patterns in a listing of log groups.
pub const LOG_GROUP_PATTERNS_LIMIT_COUNT: usize = 50;

/// Length of a log stream's name.
pub const LOG_STREAM_NAME_LIMIT_BYTES: usize = 512;

/// Maximum size of the events in one `PutLogEvents` call. A page of log events ends once it has this size.
pub const LOG_BATCH_LIMIT_BYTES: usize = 1_048_576;

/// What each event in such a call counts besides its message.
pub const LOG_EVENT_EXTRA_BYTES: usize = 26;

/// Time between the first and the last event in such a call.
pub const LOG_BATCH_SPAN_LIMIT_MS: u64 = 86_400_000;

/// Age of an event in such a call.
pub const LOG_EVENT_AGE_LIMIT_MS: u64 = 14 * 86_400_000;

/// Maximum log events per page.
pub const LOG_PAGE_LIMIT_EVENTS: usize = 10_000;

/// Log events fetched from a leader at once.
pub const LOG_FETCH_ROWS: usize = 1_000;

/// Their size.
pub const LOG_FETCH_BYTES: usize = 256 * 1_024;

/// Streams named in one search.
pub const LOG_FILTER_STREAMS_LIMIT_COUNT: usize = 100;

/// Maximum length of a filter pattern for log events.
pub const LOG_FILTER_LIMIT_CHARS: usize = 1_024;

/// Nested parentheses in a filter pattern.
pub const LOG_FILTER_LIMIT_LEVELS: usize = 16;
