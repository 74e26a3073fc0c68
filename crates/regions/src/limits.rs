//! The limits of this crate. Each name ends with its unit.

/// The version of the protocol between regions that this build speaks.
pub const PROTOCOL: u32 = 1;
/// Maximum events in one transfer.
pub const TRANSFER_LIMIT_EVENTS: usize = 256;
/// The size up to which a transfer is filled. A larger event goes alone.
pub const TRANSFER_TARGET_BYTES: usize = 512 * 1_024;
/// Maximum size of an encoded transfer.
pub const TRANSFER_LIMIT_BYTES: usize = 1_536 * 1_024;
/// How old a view may be when it lets an event cross. This bounds how long a revocation takes.
pub const VIEW_LIMIT_MS: u64 = 3_000;
