//! The limits on calls to targets. Each name ends with its unit.

pub use bascule_egress::limits::{HTTP_BODY_LIMIT_MS, HTTP_LIMIT_MS};

/// Maximum response body size to read. Reading the body lets the connection be reused.
pub const HTTP_RESPONSE_LIMIT_BYTES: usize = 64 * 1_024;
/// Maximum size of an answer that a pipe reads from a webhook or a function.
pub const ANSWER_LIMIT_BYTES: usize = 512 * 1_024;
/// Maximum size of an OAuth token response.
pub const TOKEN_RESPONSE_LIMIT_BYTES: usize = 16 * 1_024;
/// How long before its expiry a token is refreshed.
pub const TOKEN_EARLY_MS: u64 = 60_000;
/// Assumed lifetime of a token without `expires_in`.
pub const TOKEN_DEFAULT_MS: u64 = 300_000;
/// Maximum deliveries that the emulator keeps.
pub const RECORDED_LIMIT_DELIVERIES: usize = 10_000;
/// Maximum size of those deliveries.
pub const RECORDED_LIMIT_BYTES: usize = 32 * 1_024 * 1_024;
/// Maximum cached tokens. It is more than one account has connections by default.
pub const TOKENS_LIMIT_COUNT: usize = 4_096;
/// How long a role token is valid.
pub const ROLE_TOKEN_LIFETIME_SECONDS: u64 = 300;
/// How long a sink uses the same role token.
pub const ROLE_TOKEN_REUSE_MS: u64 = 60_000;
/// How long before it was issued a role token is valid, for verifiers whose clock is behind.
pub const ROLE_TOKEN_EARLY_SECONDS: u64 = 60;
/// How long a key stays published after the next one has taken over: a token's lifetime, and as much for wrong clocks.
pub const ROLE_TOKEN_KEY_KEPT_MS: u64 = 2 * ROLE_TOKEN_LIFETIME_SECONDS * 1_000;
/// Maximum published keys of role tokens.
pub const ROLE_TOKEN_KEYS_LIMIT_COUNT: usize = 10;
/// How long a new key is published before it signs, unless the rotation says otherwise.
pub const ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS: u32 = 86_400;
/// The longest time for which a new key of role tokens can be published before it signs.
pub const ROLE_TOKEN_KEY_DELAY_LIMIT_SECONDS: u32 = 30 * 86_400;
/// How long an attempt waits for a queue count before it is postponed.
pub const QUEUE_SPACE_WAIT_LIMIT_MS: u64 = 5_000;
/// Maximum number of times that an event is forwarded between buses in one region
/// (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-bus-to-bus.html>).
pub const HOPS_LIMIT_COUNT: u32 = 1;
/// Maximum length of a peer's text in an error message.
pub const QUOTED_LIMIT_CHARS: usize = 256;
/// Maximum length of a URL in an error message.
pub const QUOTED_URL_LIMIT_CHARS: usize = 128;
/// Maximum open sinks of a node. Beyond that, the account with the most loses the one that was idle longest.
pub const SINKS_LIMIT_COUNT: usize = 4_096;
/// How long a sink without attempts stays open.
pub const SINK_IDLE_LIMIT_MS: u64 = 60_000;
/// How often an attempt that waits for room at its target looks whether hanging attempts have made some.
pub const WINDOW_CHECK_MS: u64 = 250;
/// How long an attempt waits for room at its target before it is scheduled again. It does not count as a retry.
pub const WINDOW_WAIT_LIMIT_MS: u64 = 30_000;
/// How long a node remembers how many calls a target takes, once it has none.
pub const WINDOW_IDLE_LIMIT_MS: u64 = 60_000;
/// How often a sink that is in use checks that the key of its connection still works.
pub const SINK_SECRETS_CHECK_MS: u64 = 1_000;
/// How long the events of a forwarder wait while there is no link to its region.
pub const UNLINKED_AGE_LIMIT_SECONDS: u32 = 14 * 86_400;
/// Time for counting the events that wait for a link.
pub const BACKLOGS_LIMIT_MS: u64 = 2_000;
/// Maximum concurrent queries of that count.
pub const BACKLOGS_LIMIT_QUERIES: usize = 64;

/// The buses and schedule groups that write to one automatic log group. A bus counts once for each key that it had.
pub const LOG_SOURCES_LIMIT_COUNT: u32 = 128;
/// The retention with which an automatic log group starts, so that one that nobody knows of cannot grow forever.
pub const AUTOMATIC_LOG_RETENTION_DAYS: u32 = 30;
