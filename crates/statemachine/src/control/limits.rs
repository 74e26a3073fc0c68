//! Fixed limits of the control state machine.

/// How long a request's reply is kept for deduplication, in group time.
pub const REQUEST_KEPT_MS: u64 = 86_400_000;
/// Maximum expired replies deleted per command. More than one, so that the table shrinks.
pub const REQUESTS_SWEPT_LIMIT_ROWS: usize = 64;

/// Maximum schedules that one command deletes with their group.
pub const SCHEDULES_DELETED_LIMIT_ROWS: usize = 500;
/// It also stops once it has read this much.
pub const SCHEDULES_DELETED_LIMIT_BYTES: usize = 4 << 20;

/// How far a recorded firing time may be ahead of group time.
pub const FIRED_AHEAD_LIMIT_MS: u64 = 2_000;

/// Maximum different targets (lanes) of an account's schedules, including unused ones. Schedules of one group share a
/// target if it differs only in what they send.
pub const SCHEDULE_LANES_LIMIT_COUNT: u32 = 10_000;
/// How long a lane outlives its last schedule: a day for retries, and then as long as its dead letters can be redriven.
pub const UNUSED_LANE_KEPT_MS: u64 = 86_400_000 + crate::limits::BUS_DEAD_LETTERS_KEPT_MS;

/// How far a role's session revocation time may be ahead of group time, to allow for clock skew. Revocation cannot be
/// undone, so a wrong clock must not lock out a role for years.
pub const REVOKED_AHEAD_LIMIT_MS: u64 = 300_000;

/// Maximum account epochs in a command: the caller's, the resource's, and that of a role or target.
pub const PERMIT_ACCOUNTS_LIMIT_COUNT: usize = 3;

/// Minimum voters per group, given enough nodes.
pub const VOTERS_LEAST_COUNT: usize = 3;
/// Maximum length of a node's build version.
pub const BUILD_LIMIT_CHARS: usize = 128;
/// Maximum length of a certificate's serial number (RFC 5280, 4.1.2.2).
pub const SERIAL_LIMIT_BYTES: usize = 20;
/// Maximum length of a join token's id.
pub const JOIN_TOKEN_ID_LIMIT_CHARS: usize = 64;
/// Maximum certificates revoked by one command.
pub const REVOKE_LIMIT_COUNT: usize = 1_000;
/// Maximum revoked certificates in total. Every node keeps them in memory and in one revocation list file.
pub const REVOKED_LIMIT_COUNT: u32 = 100_000;
/// Maximum length of a revoked certificate's identity or reason.
pub const REVOKED_TEXT_LIMIT_CHARS: usize = 256;

/// Maximum credentials that one command records.
pub const RECORD_LIMIT_COUNT: usize = 1_000;
/// Maximum unexpired certificates on record, apart from those of workload logins.
pub const LONG_LIVED_LIMIT_COUNT: u32 = 100_000;
/// Maximum unexpired sessions and certificates of workload logins on record. Every node keeps them in memory.
pub const SHORT_LIVED_LIMIT_COUNT: u32 = 250_000;
/// Maximum length of a recorded identity or issuer, and of the reason for a postponement.
pub const ISSUED_TEXT_LIMIT_CHARS: usize = 256;
/// How long after a node's removal the cluster retires the keys that the node had.
pub const EXPOSED_KEYS_DAYS: u32 = 30;
/// A further removal replaces the CA again, and leaves clients at least this long to follow.
pub const EXPOSED_KEYS_LEAST_DAYS: u32 = 7;
/// How far from now one postponement can move that deadline.
pub const POSTPONE_LIMIT_DAYS: u32 = 90;
/// How many certificates stay valid although their holder was removed. The oldest is dropped first.
pub const KEPT_CERTIFICATES_LIMIT_COUNT: usize = 64;

const _: () = assert!(REQUESTS_SWEPT_LIMIT_ROWS > 1);

/// Maximum pending event sources that one partner account offers to one customer. A limit over all partners would let
/// one block the others.
pub const PENDING_OFFERS_LIMIT_COUNT: u32 = 100;

/// With this many reserved identities, an account can claim no new one. Deleting a user is never refused.
pub const RESERVED_IDENTITIES_LIMIT_COUNT: u32 = 10_000;
/// How many used link tokens are remembered. A token expires after a day anyway.
pub const USED_LINK_TOKENS_LIMIT_COUNT: usize = 1_000;
