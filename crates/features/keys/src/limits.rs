//! The limits of this crate. Each name ends with its unit.

/// Maximum aliases of encryption keys per account.
pub const KEY_ALIASES_LIMIT_COUNT: u32 = 10_000;
