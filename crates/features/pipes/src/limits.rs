//! The limits of this crate. Each name ends with its unit.

/// Maximum pipes of an account.
pub const ACCOUNT_PIPES_LIMIT_COUNT: u32 = 100;
/// Maximum filters of a pipe.
pub const FILTERS_LIMIT_COUNT: usize = 5;
/// Maximum length of a template.
pub const TEMPLATE_LIMIT_CHARS: usize = 8_192;
/// Maximum different paths in a template. Each reads the record again.
pub const TEMPLATE_LIMIT_PATHS: usize = 100;
/// Maximum size of what a template makes of one record.
pub const RENDERED_LIMIT_BYTES: usize = 1_536 * 1_024;
/// Maximum length of a setting that is text or a path.
pub const PARAMETER_LIMIT_CHARS: usize = 256;
/// Maximum resources of an event.
pub const RESOURCES_LIMIT_COUNT: usize = 10;
/// Maximum batch size.
pub const BATCH_LIMIT_RECORDS: u32 = 10_000;
/// Maximum batching window.
pub const BATCH_WINDOW_LIMIT_SECONDS: u32 = 300;
/// Maximum concurrency.
pub const CONCURRENCY_LIMIT_CALLS: u32 = 128;
/// Maximum time for a call.
pub const TIMEOUT_LIMIT_SECONDS: u32 = 60;
/// Maximum setting for the retries of a record.
pub const RETRIES_LIMIT_COUNT: u32 = 10_000;

/// Records in one put to a built-in bus.
pub const BUS_BATCH_RECORDS: usize = 256;
/// Bytes after which a batch takes no further record. AWS takes 256 KiB for a call that it does not wait for.
pub const BATCH_LIMIT_BYTES: usize = 180 * 1_024;
/// Maximum size of a batch after its transformation. Lambda takes no more.
pub const ARRAY_LIMIT_BYTES: usize = 6 * 1_024 * 1_024;
/// Maximum open records of a pipe, unless two batches are more.
pub const OPEN_LIMIT_RECORDS: usize = 4_096;
/// The same for a queue, where each open message has used up a receive, and is hidden from other consumers.
pub const OPEN_QUEUE_LIMIT_RECORDS: usize = 512;
/// Bytes of open records after which a pipe fetches no more.
pub const OPEN_LIMIT_BYTES: usize = 16 * 1_024 * 1_024;
/// Maximum records of one fetch. A group with that many waiting is left out of further fetches.
pub const FETCH_LIMIT_RECORDS: usize = 1_000;
/// With this many failing records, a pipe fetches only to retry them.
pub const FAILING_LIMIT_RECORDS: usize = 1_000;
/// Maximum failing records that a status names.
pub const NAMED_FAILING_LIMIT_RECORDS: usize = 20;
/// Maximum delivered records that a pipe remembers because it could not confirm them.
pub const UNCONFIRMED_LIMIT_RECORDS: usize = 50_000;

/// The first pause after a failure. Each further one doubles it.
pub const FIRST_BACKOFF_MS: u64 = 250;
/// The longest such pause, unless the target asks for more.
pub const BACKOFF_LIMIT_MS: u64 = 30_000;
/// The longest pause that a target can ask for.
pub const ASKED_PAUSE_LIMIT_MS: u64 = 15 * 60 * 1_000;
/// The longest pause before a source is opened again, or before a blocked pipe tries again.
pub const REOPEN_LIMIT_MS: u64 = 5_000;
/// How often a pipe checks its permissions and its connection, and updates its status.
pub const CHECK_INTERVAL_MS: u64 = 1_000;
/// How often a busy pipe asks its source for the backlog.
pub const BACKLOG_INTERVAL_MS: u64 = 10_000;
/// How long a pipe that stops waits for its confirmations, and for its open calls if its node stops or no longer leads.
pub const STOP_LIMIT_MS: u64 = 5_000;
