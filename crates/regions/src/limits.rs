//! The limits of this crate. Each name ends with its unit.

/// The version of the protocol between regions that this build speaks.
pub const PROTOCOL: u32 = 1;
/// Maximum events in one transfer.
pub const TRANSFER_LIMIT_EVENTS: usize = 256;
/// The size up to which a transfer is filled. A larger event goes alone.
pub const TRANSFER_TARGET_BYTES: usize = 512 * 1_024;
/// Maximum size of an encoded transfer.
pub const TRANSFER_LIMIT_BYTES: usize = 1_536 * 1_024;
/// Maximum concurrent transfers of one forwarder in one shard group.
pub const LANE_LIMIT_TRANSFERS: usize = 8;
/// The time limit of an empty transfer.
pub const TRANSFER_SHORTEST_MS: u64 = 10_000;
/// The time limit grows with a transfer's size, so that it can pass at this speed.
pub const TRANSFER_SLOWEST_BYTES_PER_MS: u64 = 10;
/// More than the time limits of the largest transfer and of its repeat.
pub const TRANSFER_LONGEST_MS: u64 = 600_000;
/// How old a view may be when it lets an event cross. This bounds how long a revocation takes.
pub const VIEW_LIMIT_MS: u64 = 3_000;

/// Maximum length of a sender's organization id, and of its path.
pub const ORGANIZATION_LIMIT_BYTES: usize = 1_024;
/// A refusal or an attempt that keeps repeating gets one audit record in this time.
pub const AUDIT_REPEAT_INTERVAL_MS: u64 = 600_000;
/// Maximum combinations of principal, bus and error whose refusals a node counts separately.
pub const AUDIT_LIMIT_REFUSAL_KINDS: usize = 256;
/// Maximum lanes whose last transfer a node remembers.
pub const AUDIT_LIMIT_LANES: usize = 16_384;
