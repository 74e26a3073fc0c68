//! The limits of this crate. Each name ends with its unit.

/// Maximum total size of the events in one page of dead letters.
pub const DEAD_LETTERS_LIMIT_BYTES: usize = 3 * 1_024 * 1_024;

/// A built-in queue with no pending events counts as failing for this long after its last error.
pub const FAILING_TARGET_WINDOW_MS: u64 = 5 * 60 * 1_000;

/// Maximum dead letters that one call examines before it returns a token to continue with.
pub const EXAMINED_LIMIT_LETTERS: usize = 2_048;

/// Maximum total size of the dead letters that one call examines.
pub const EXAMINED_LIMIT_BYTES: usize = 64 * 1_024 * 1_024;

/// Maximum dead letters that one call redrives.
pub const REDRIVEN_LIMIT_LETTERS: usize = 128;

/// Maximum dead-letter queues that the response to a redrive lists.
pub const REDRIVE_LIMIT_QUEUES: usize = 100;

/// Maximum dead letters that a node fetches from a shard group at once.
pub const REDRIVE_LIMIT_LETTERS: usize = 32;

/// Maximum event ids in one `RedriveDeadLetters` call.
pub const REDRIVE_LIMIT_IDS: usize = 100;

/// How long one ResendEvent call searches before it returns a token.
pub const RESEND_SEARCH_LIMIT_MS: u64 = 2_000;

/// Maximum internal queries for one page of blocked ordering keys.
pub const BLOCKED_KEYS_LIMIT_QUERIES: usize = 64;
/// How long UnblockKey waits for a dead letter. An attempt in progress must end first, and has 5 s by default.
pub const UNBLOCK_LIMIT_MS: u64 = 8_000;
/// How often `UnblockKey` checks for that dead letter.
pub const UNBLOCK_CHECK_MS: u64 = 50;
