//! The limits of this crate. Each name ends with its unit.

/// Maximum length of a request id.
pub const REQUEST_ID_LIMIT_CHARS: usize = 64;

/// Maximum length of a statement id in the shorthand form (`API_PutPermission`).
pub const STATEMENT_ID_LIMIT_CHARS: usize = 64;

/// Attributes of one queue message.
pub const MESSAGE_ATTRIBUTES_LIMIT_COUNT: usize = 10;

/// Length of the name or type of a message attribute.
pub const MESSAGE_ATTRIBUTE_NAME_LIMIT_BYTES: usize = 256;

/// How long a change waits for the count of what it discards.
pub const DISCARDS_COUNT_LIMIT_MS: u64 = 2_000;
