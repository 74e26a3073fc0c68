//! The limits of this crate. Each name ends with its unit.

use bascule_api::limits::SUBSCRIBE_CREDITS_MAX_COUNT;
use bascule_ingress::limits::{RECEIVE_LIMIT_MESSAGES, STALLED_LIMIT_MS};
use bascule_statemachine::limits::SETTLE_LIMIT_ROWS;

/// Pause in a long poll after a shard group reported visible messages but returned none.
pub const RECEIVE_PAUSE_MS: u64 = 100;

/// One in this many receives begins with the next shard group in turn, so that a backlog in one group cannot hold back
/// the others.
pub const GROUP_TURN_INTERVAL_RECEIVES: u32 = 4;

/// Maximum queues for which an API listener remembers whose turn it is.
pub const GROUP_TURNS_LIMIT_QUEUES: usize = 65_536;

/// Maximum empty queues that an API listener watches for messages. All watches fit into one connection to a node.
pub const LISTENER_LIMIT_WATCHES: usize = 1_024;

/// How often an empty queue is polled if the node cannot watch any more queues.
pub const UNWATCHED_POLL_MS: u64 = 5_000;

/// Maximum receipt handles per DeleteMessage request.
pub const DELETE_LIMIT_RECEIPTS: usize = 10;

/// Maximum length of a receipt handle.
pub const RECEIPT_LIMIT_CHARS: usize = 1_024;

/// A node that has not reached a majority for this long fails idle subscriptions and empty receives, so that their
/// clients move to another node. With default settings, an election takes less.
pub const RECEIVE_MAJORITY_LIMIT_MS: u64 = 5_000;

/// Maximum total size of the messages in one response.
pub const RECEIVE_LIMIT_BYTES: usize = 3 * 1_024 * 1_024;

/// How long a node waits for the first request on a subscription's stream.
pub const SUBSCRIBE_START_LIMIT_MS: u64 = 10_000;

/// Maximum messages that a subscription can have asked for but not yet received (its credits).
pub const SUBSCRIBE_LIMIT_CREDITS: u32 = SUBSCRIBE_CREDITS_MAX_COUNT;

/// Maximum receipt handles per request on a stream.
pub const SUBSCRIBE_LIMIT_RECEIPTS: usize = 100;

/// Maximum acks on a stream that are applied and audited as one call, if they arrive together.
pub const SUBSCRIBE_JOINED_LIMIT_ACKS: usize = 10;

/// Interval at which an idle subscription rechecks its caller, its queue and the group leaders.
pub const SUBSCRIBE_CHECK_INTERVAL_MS: u64 = 2_000;

/// A subscriber that settles its messages within this time gets new ones from the Raft entry that stores them.
pub const SUBSCRIBE_KEEP_UP_MS: u64 = 250;

/// How long such a subscriber's receive waits at a group's leader. Its credits cannot be used elsewhere meanwhile.
pub const SUBSCRIBE_RECEIVE_WAIT_MS: u32 = 250;

/// After a receive with more messages, a subscription polls instead of waiting. Under load, fewer and larger receives
/// are cheaper.
pub const SUBSCRIBE_WAITING_LIMIT_MESSAGES: usize = 10;

/// One waiting receive takes one in this many of a subscription's credits. All of them together take at most half.
pub const SUBSCRIBE_WAITING_CREDITS_PART: u32 = 8;

/// Initial backoff after a failed poll. It doubles with each failure.
pub const SUBSCRIBE_PAUSE_FIRST_MS: u64 = 250;

/// Maximum backoff after failed polls.
pub const SUBSCRIBE_PAUSE_LIMIT_MS: u64 = 4_000;

/// Delay before messages that could not be decrypted become visible again.
pub const SUBSCRIBE_REDELIVERY_MS: u64 = 4_000;

/// Maximum size of one queue message, and of all messages of one SendMessage call.
pub const MESSAGE_LIMIT_BYTES: u32 = 1_048_576;

/// The lowest message size limit that a queue can have.
pub const MESSAGE_LIMIT_MIN_BYTES: u32 = 1_024;

const _: () = assert!(RECEIVE_LIMIT_MESSAGES <= SUBSCRIBE_LIMIT_CREDITS);
const _: () = assert!(SUBSCRIBE_JOINED_LIMIT_ACKS * SUBSCRIBE_LIMIT_RECEIPTS <= SETTLE_LIMIT_ROWS);
const _: () = assert!(SUBSCRIBE_PAUSE_FIRST_MS <= SUBSCRIBE_PAUSE_LIMIT_MS);

// Idle streams must wake often enough not to count as stalled.
const _: () = assert!(SUBSCRIBE_CHECK_INTERVAL_MS * 3 < STALLED_LIMIT_MS);
