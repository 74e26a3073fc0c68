//! The replies and effects of shard commands.
//!
//! In: nothing.
//! Out: replies, their wire format, and effects.
//! Never: builds a reply from an incomplete message.

pub mod wire;

use bascule_model::uid::{Sequence, Uid};

use crate::codec::shard::replay::ReplayProgress;
use crate::codec::shard::{DetachReason, Receipt, StoreResult};
use crate::shard::stored::StoredMessage;

/// The reply to one command.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// The entry was proposed for another term: nothing was changed.
    Deposed,
    /// The command is invalid, and nothing was changed.
    Refused(ShardRejection),
    /// The sequence number of each appended event, or zero for one that matched nothing or had no room in quarantine.
    Appended(Vec<Sequence>),
    /// The client token is known, so nothing was appended. Holds the original event's id.
    Repeated([u8; 16]),
    /// The client token was used with different content. Nothing was appended.
    TokenReused,
    /// The client token table is full. Nothing was appended.
    TokensFull,
    /// The event belongs to the destination of its slot. Nothing was appended.
    Moved,
    /// The reply to a checkpoint.
    Checkpointed {
        /// The new watermark. If the step limit kept it below the requested value, propose it again.
        watermark: Sequence,
        /// The number of deliveries finished, excluding duplicates.
        ended: u32,
    },
    /// The reply to a detach or park.
    Detached {
        /// The number of listed deliveries that were processed. Propose any remaining ones again.
        taken: u32,
        /// References written or updated.
        refs: u32,
        /// For a lane: the last sequence number covered. Use it as `followed` in the next proposal if work remains.
        reached: Sequence,
        /// Whether work is left, so that the lane is *not yet* detached.
        more: bool,
    },
    /// The reply to an attach: whether the lane had been detached.
    Attached(bool),
    /// Where a dead letter or transformed message was stored.
    Stored(StoredIn),
    /// The received messages, in (due, sequence) order.
    Received(Vec<LeasedMessage>),
    /// The receive failed because the queue was deleted.
    NoQueue,
    /// The result of each settlement, in order.
    Settled(Vec<SettleResult>),
    /// The reply to a tombstone command.
    TombstoneAdded {
        /// The number of rows deleted by this command.
        rows: u32,
        /// Whether rows remain. If so, propose the command again.
        more: bool,
    },
    /// The number of expired rows that were deleted.
    Expired(u32),
    /// The stored progress of a replay.
    Replay(Box<ReplayProgress>),
    /// The reply to a measure command.
    Measured {
        /// Whether uncounted messages remain. If so, propose the command again.
        more: bool,
    },
    /// The result of each event of a transfer, in order.
    Transferred(Vec<TransferResult>),
    /// The command has no result: attempts for the history, a request to the leader, or a step of a move.
    Noted,
    /// The result of each event or message, in order; or the events that a closed attempt has stored.
    Results(Vec<StoreResult>),
}

/// The result of one event of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferResult {
    /// This command stored the event.
    Stored,
    /// The event was stored before.
    Repeated,
    /// The event is below its lane's floor, and was not stored.
    BelowFloor,
    /// The event was to be quarantined, but its bus has no room. It was not stored.
    NoRoom,
    /// Its client token is known with other content. It was not stored.
    TokenReused,
    /// There is no room for its client token. It was not stored.
    TokensFull,
    /// It belongs to the destination of its slot. It was not stored.
    Moved,
}

/// Why a command is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardRejection {
    /// A field is missing or has the wrong length.
    Incomplete,
    /// A match stamp's rules or direct targets are not sorted.
    Unsorted,
    /// More items than one command may have.
    TooMany,
    /// A uid is zero.
    NoUid,
}

/// Where a dead letter or transformed message was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredIn {
    /// Stored in this queue.
    Queue(Uid),
    /// Stored in this bus's dead-letter table.
    Bus(Uid),
    /// Dropped, because this bus's dead-letter table is full.
    Full(Uid),
    /// Dropped, because the queue or bus was deleted.
    Gone,
    /// Not stored, because the delivery had already finished.
    Ended,
}

/// A received message.
#[derive(Debug, Clone, PartialEq)]
pub struct LeasedMessage {
    /// Identifies this receive.
    pub receipt: Receipt,
    /// The message's updated row.
    pub message: StoredMessage,
}

/// The result of one settlement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettleResult {
    /// The message is deleted.
    Deleted,
    /// The visibility timeout was changed.
    Moved,
    /// The message has been received again since, so nothing was changed.
    Stale,
    /// There is no such message.
    Gone,
}

/// A change that the leader must act on after apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// New events are ready for delivery.
    Appended {
        /// The first new sequence.
        first: Sequence,
        /// The last new sequence.
        last: Sequence,
    },
    /// A message of this queue is, or will be, visible.
    MessagesVisible {
        /// The queue.
        queue: Uid,
        /// When the message becomes visible, in group time.
        at_ms: u64,
    },
    /// A lane was detached for this reason, or attached again.
    LaneChanged {
        /// The target.
        target: Uid,
        /// Why it is detached; `None` if it is attached.
        detached: Option<DetachReason>,
    },
    /// A lane has new references.
    RefsAdded {
        /// The target.
        target: Uid,
    },
    /// There is news of the first event of an ordering key. Its reference can be older than others that were read.
    Head {
        /// The target.
        target: Uid,
        /// The event.
        sequence: Sequence,
        /// The news.
        news: HeadNews,
    },
}

/// What the leader should know of the first event of an ordering key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HeadNews {
    /// It can be delivered.
    Ready,
    /// It can be delivered, and other events wait for its outcome.
    Awaited,
    /// An operator wants it retried now.
    Retry,
    /// An operator wants it to become a dead letter.
    GiveUp,
    /// The leader has held it back until now, so it is due whatever its backoff. Apply never reports this.
    Released,
}
