//! The port for operations that need a group's leader: linearizable reads and queue calls.
//!
//! In: queries from this node or a peer.
//! Out: results as plain values, and the wire format of queries and responses.
//! Never: builds a result from an incomplete message.

mod archive_wire;
pub mod forwarded;
pub mod wire;

use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};

pub use crate::codec::query::{BlockedKeysQuery, LastAttempts};
use crate::codec::shard::{
    CountRow, DeadLetterRow, DetachReason, Fail, KeyHead, KeyHeads, Receive, RefRow, Settlement,
};
use crate::ports::propose::ProposeError;
use crate::ports::tables::TableError;
use crate::shard;
use crate::shard::archive_read::{ArchivePage, ArchiveQuery};
use crate::shard::reply::{LeasedMessage, SettleResult};
use crate::shard::stored::{StoredEvent, StoredMessage};

/// Why a query failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeaderQueryError {
    /// The query proposed a command, which failed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The rows could not be read.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// A row cannot be decoded or is inconsistent with another.
    #[error("the stored data of {group} is inconsistent")]
    Rows {
        /// The group.
        group: GroupId,
        /// The cause.
        #[source]
        source: shard::Error,
    },
    /// The queue was deleted.
    #[error("the queue was deleted")]
    NoQueue,
    /// No leader of the group is available to this node.
    #[error("{group} currently has no leader")]
    NoLeader {
        /// The group.
        group: GroupId,
    },
    /// The leader's view does not yet include the event's rules and targets.
    #[error("the leader of {group} has not caught up to control index {index}; try again")]
    Behind {
        /// The group.
        group: GroupId,
        /// The control index that the view must reach.
        index: ControlIndex,
    },
}

/// A queue's message counts in one group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Depth {
    /// Messages that can be received now.
    pub visible: u64,
    /// Messages that have been received and are still hidden.
    pub in_flight: u64,
    /// When the oldest message was enqueued, or zero. Counted in group time; [`LeaderQueries`] returns wall time.
    pub oldest_ms: u64,
    /// Whether there are more than were counted.
    pub more: bool,
    /// The total message count and bytes. Tracked for queues with a size limit.
    pub size: Option<QueueSize>,
    /// Messages whose delay has not expired. They are also counted in `in_flight`.
    pub delayed: u64,
}

/// A queue's size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueSize {
    /// Messages.
    pub messages: u64,
    /// Total bytes of the encrypted bodies.
    pub bytes: u64,
}

/// The progress of a purge in one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PurgeMark {
    /// The first sequence number that is not purged.
    pub end: Sequence,
    /// Messages due before this time have already been examined.
    pub due_ms: u64,
}

/// A row of a bus's dead-letter table or of a queue, with its position.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredDeadLetter {
    /// The group that stores the row.
    pub group: GroupId,
    /// The event's sequence in that group.
    pub sequence: Sequence,
    /// The target that the delivery failed for.
    pub target: Uid,
    /// The event, with attributes that describe the failure.
    pub message: StoredMessage,
}

impl StoredDeadLetter {
    fn to_row(&self) -> DeadLetterRow {
        DeadLetterRow { message: Some(self.message.0.clone()), target: self.target.0 }
    }
}

/// A target's pending and finished deliveries in one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TargetBacklog {
    /// Counts of finished deliveries.
    pub counts: CountRow,
    /// Number of pending deliveries.
    pub pending: u64,
    /// When the oldest pending event was accepted, or zero. Counted in group time; [`LeaderQueries`] returns wall time.
    pub oldest_ms: u64,
    /// Whether there are more than were counted.
    pub more: bool,
    /// The reason why the target's lane is detached, if any.
    pub detached: Option<DetachReason>,
    /// The leader's newest attempts. Always `None` below feature level 1.
    pub last_attempts: Option<LastAttempts>,
}

impl TargetBacklog {
    /// Whether the leader's last attempt succeeded, and the group's circuit breaker is closed.
    #[must_use]
    pub fn has_recovered(&self) -> bool {
        self.last_attempts.as_ref().is_some_and(|last| last.succeeded_ms > last.failed_ms && !last.is_breaker_open)
    }

    /// Returns why the lane is detached now. The stored reason can outlast its cause until the backlog has drained.
    #[must_use]
    pub fn current_detach_reason(&self) -> Option<DetachReason> {
        match self.detached {
            Some(DetachReason::Failing | DetachReason::Key) if self.has_recovered() => Some(DetachReason::Slow),
            stored => stored,
        }
    }
}

/// The status of one delivery of an event.
#[derive(Debug, Clone, PartialEq)]
pub enum DeliveryProgress {
    /// Finished.
    Ended,
    /// Pending, and never parked.
    Pending,
    /// Pending, with its stored retry state.
    Parked(RefRow),
    /// Pending, behind this earlier event of its ordering key.
    Blocked(KeyHead),
}

/// An event with pending deliveries.
#[derive(Debug, Clone, PartialEq)]
pub struct TrackedEvent {
    /// The event.
    pub event: StoredEvent,
    /// The delivery status for each target that still exists, excluding direct queue deliveries.
    pub deliveries: Vec<(Uid, DeliveryProgress)>,
}

/// Queries group leaders, local or remote.
pub trait LeaderQueries: Send + Sync {
    /// Waits until all control entries committed before this call are applied locally. Returns the control index.
    fn barrier(&self) -> PortFuture<'_, Result<ControlIndex, LeaderQueryError>>;

    /// Returns the groups that may have visible messages for the queue, oldest message first. Omits groups whose leader
    /// does not respond in time.
    fn groups_with_messages(&self, queue: Uid) -> PortFuture<'_, Vec<GroupId>>;

    /// Returns the groups whose leader this node has been unable to ask for longer than an election takes.
    fn unreachable_groups(&self) -> Vec<GroupId>;

    /// Waits until the queue may have a visible message, or for at most `limit_ms`. Returns the groups with messages
    /// of the first leader that has any.
    fn visible(&self, queue: Uid, limit_ms: u64) -> PortFuture<'_, Vec<GroupId>>;

    /// Receives messages from a group and hides them. Those received too often move to the dead-letter queue instead.
    fn receive(&self, group: GroupId, receive: Receive)
    -> PortFuture<'_, Result<Vec<LeasedMessage>, LeaderQueryError>>;

    /// Deletes received messages in one group or changes their visibility, in order.
    fn settle(
        &self,
        group: GroupId,
        settlements: Vec<Settlement>,
    ) -> PortFuture<'_, Result<Vec<SettleResult>, LeaderQueryError>>;

    /// Records a consumer's failure. The result is `Deleted` if the message has moved to the dead-letter queue.
    fn fail(&self, group: GroupId, fail: Fail) -> PortFuture<'_, Result<SettleResult, LeaderQueryError>>;

    /// Returns the sequence and target of up to `limit_rows` hidden messages, for each group that this node leads.
    fn hidden_here(&self, queue: Uid, limit_rows: usize) -> Vec<(GroupId, Sequence, Uid)>;

    /// Returns how long a message has been ready for a receive, at most, in the groups that this node leads.
    fn longest_wait_ms_here(&self, queue: Uid) -> u64;

    /// Deletes one chunk of a queue's messages in a group. Returns the count, and a mark to continue from if more may
    /// remain. Events appended after the first call are kept.
    fn purge(
        &self,
        group: GroupId,
        queue: Uid,
        mark: Option<PurgeMark>,
    ) -> PortFuture<'_, Result<(u64, Option<PurgeMark>), LeaderQueryError>>;

    /// Returns all shard groups, sorted by id.
    fn groups(&self) -> Vec<GroupId>;

    /// Reads or counts an archive's events in a group. Needs feature level 1.
    fn archive(&self, group: GroupId, query: ArchiveQuery) -> PortFuture<'_, Result<ArchivePage, LeaderQueryError>>;

    /// Counts a queue's messages in a group.
    fn depth(&self, group: GroupId, queue: Uid) -> PortFuture<'_, Result<Depth, LeaderQueryError>>;

    /// Returns up to `limit_rows` of a bus's dead letters in a group, in order. Starts after the position `after`, a
    /// sequence number and target. Since feature level 3, `bus` may be a queue, whose messages are then returned.
    fn dead_letters(
        &self,
        group: GroupId,
        bus: Uid,
        after: (Sequence, Uid),
        limit_rows: usize,
    ) -> PortFuture<'_, Result<Vec<StoredDeadLetter>, LeaderQueryError>>;

    /// Returns a target's delivery status in a group. `rule` and `created_at` determine which events apply to it.
    fn target_status(
        &self,
        group: GroupId,
        target: Uid,
        rule: Uid,
        created_at: ControlIndex,
    ) -> PortFuture<'_, Result<TargetBacklog, LeaderQueryError>>;

    /// Returns the first event with this id on the bus that has pending deliveries in the group.
    fn event(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
    ) -> PortFuture<'_, Result<Option<TrackedEvent>, LeaderQueryError>>;

    /// Lists a target's blocked keys in a group. Needs feature level 3.
    fn blocked_keys(&self, query: BlockedKeysQuery) -> PortFuture<'_, Result<KeyHeads, LeaderQueryError>>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use DetachReason::{Failing, Forbidden, Key, Slow};

    #[test]
    fn a_success_ends_a_stored_failure_or_missing_key() {
        for (detached, succeeded_ms, failed_ms, is_breaker_open, expected) in [
            (Some(Failing), 9, 5, false, Some(Slow)),
            (Some(Key), 9, 5, false, Some(Slow)),
            (Some(Key), 5, 9, false, Some(Key)),
            (Some(Failing), 0, 0, false, Some(Failing)),
            (Some(Failing), 9, 5, true, Some(Failing)),
            // A denial is not recorded as a failed attempt, so a success does not show that it has ended.
            (Some(Forbidden), 9, 5, false, Some(Forbidden)),
            (None, 9, 5, false, None),
        ] {
            let last = LastAttempts { succeeded_ms, failed_ms, is_breaker_open, ..LastAttempts::default() };
            let backlog = TargetBacklog { detached, last_attempts: Some(last), ..TargetBacklog::default() };
            assert_eq!(backlog.current_detach_reason(), expected, "{backlog:?}");
        }
    }
}
