//! Wire format of queries to a group's leader and their responses. Field numbers must never change. A response does not
//! repeat its query's fields, so the two cannot disagree.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::codec::Blank;
use crate::codec::archive_query::{ArchivePageMessage, ArchiveQueryMessage};
use crate::codec::propose::ProposeError;
use crate::codec::shard::{CountRow, DeadLetterRow, DetachReason, EventRow, RefRow};

/// A query.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct QueryMessage {
    /// The query type. Missing if a newer build sent an unknown type, which is rejected.
    #[prost(oneof = "QueryKind", tags = "1, 2, 3, 4, 5, 6, 7, 20, 60")]
    pub query: Option<QueryKind>,
}

/// The query types.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum QueryKind {
    /// Lists the groups with visible messages in a queue.
    #[prost(message, tag = "1")]
    Hinted(HintQuery),
    /// Like `Hinted`, but waits for a visible message or a timeout.
    #[prost(message, tag = "2")]
    Visible(VisibleQuery),
    /// Counts a queue's messages in a group.
    #[prost(message, tag = "3")]
    Depth(DepthQuery),
    /// Dead letters of a bus in a group.
    #[prost(message, tag = "4")]
    Letters(DeadLettersQuery),
    /// Gets a target's delivery status in a group.
    #[prost(message, tag = "5")]
    TargetStatus(TargetStatusQuery),
    /// An event by its id in a group.
    #[prost(message, tag = "6")]
    Event(EventQuery),
    /// Deletes messages of a queue in a group.
    #[prost(message, tag = "7")]
    Purge(PurgeQuery),
    /// Reads or counts an archive's events in a group. Since feature level 1.
    #[prost(message, tag = "20")]
    Archive(ArchiveQueryMessage),
    /// Lists a target's blocked keys. Since feature level 3.
    #[prost(message, tag = "60")]
    BlockedKeys(BlockedKeysQuery),
}

/// Asks which groups led by the receiver have visible messages.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HintQuery {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
}

/// Waits for a visible message in any group led by the receiver.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct VisibleQuery {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// Maximum time to wait.
    #[prost(uint64, tag = "2")]
    pub limit_ms: u64,
}

/// Asks for a queue's message counts.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DepthQuery {
    /// The shard group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The queue's uid.
    #[prost(uint64, tag = "2")]
    pub queue: u64,
}

/// Asks for rows of a bus's dead-letter table.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadLettersQuery {
    /// The shard group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The bus's uid.
    #[prost(uint64, tag = "2")]
    pub bus: u64,
    /// The sequence number of the position to continue after.
    #[prost(uint64, tag = "3")]
    pub after_sequence: u64,
    /// The target uid of the position to continue after.
    #[prost(uint64, tag = "4")]
    pub after_target: u64,
    /// Maximum rows to return. Must be at least one.
    #[prost(uint32, tag = "5")]
    pub limit_rows: u32,
}

/// Asks for a target's delivery status.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TargetStatusQuery {
    /// The shard group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// Its rule's uid.
    #[prost(uint64, tag = "3")]
    pub rule: u64,
    /// The control index at which the target was created.
    #[prost(uint64, tag = "4")]
    pub created_at: u64,
}

/// Asks for an event by id.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EventQuery {
    /// The shard group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The bus's uid.
    #[prost(uint64, tag = "2")]
    pub bus: u64,
    /// The event's id, sixteen bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub id: Bytes,
}

/// A step of a purge.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PurgeQuery {
    /// The shard group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The queue's uid.
    #[prost(uint64, tag = "2")]
    pub queue: u64,
    /// The progress so far. Absent in the first step.
    #[prost(message, optional, tag = "3")]
    pub mark: Option<PurgeMark>,
}

/// The progress of a purge.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PurgeMark {
    /// The first sequence number that is not purged.
    #[prost(uint64, tag = "1")]
    pub end: u64,
    /// Messages due before this time have already been examined.
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
}

/// A response to a query.
#[derive(Clone, PartialEq, Message)]
pub struct QueryResponseMessage {
    /// The response type. Missing if a newer build sent an unknown type, which counts as a failure.
    #[prost(oneof = "QueryResponseKind", tags = "1, 2, 3, 4, 5, 6, 7, 20, 60")]
    pub response: Option<QueryResponseKind>,
}

/// The response types.
#[derive(Clone, PartialEq, Oneof)]
pub enum QueryResponseKind {
    /// The query failed.
    #[prost(message, tag = "1")]
    Failed(QueryFailure),
    /// The response to `Hinted` and `Visible`.
    #[prost(message, tag = "2")]
    Groups(GroupList),
    /// The response to `DepthQuery`.
    #[prost(message, tag = "3")]
    Depth(Depth),
    /// The response to `DeadLettersQuery`.
    #[prost(message, tag = "4")]
    Letters(DeadLetterPage),
    /// The response to `TargetStatusQuery`.
    #[prost(message, tag = "5")]
    TargetStatus(TargetStatusMessage),
    /// The response to `EventQuery`.
    #[prost(message, tag = "6")]
    Event(EventLookupMessage),
    /// The response to `Purge`.
    #[prost(message, tag = "7")]
    Purged(PurgeResultMessage),
    /// The response to `Archive`.
    #[prost(message, tag = "20")]
    Archive(ArchivePageMessage),
    /// Blocked keys. Since feature level 3.
    #[prost(message, tag = "60")]
    BlockedKeys(super::shard::KeyHeads),
}

/// Why a query failed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct QueryFailure {
    /// The reason. Missing if a newer build sent an unknown one; the query may then have written data.
    #[prost(oneof = "QueryFailureReason", tags = "1, 2, 3, 4, 5")]
    pub reason: Option<QueryFailureReason>,
}

/// The failure reasons.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum QueryFailureReason {
    /// The query proposed a command, which failed.
    #[prost(message, tag = "1")]
    Propose(ProposeError),
    /// The receiver does not lead the group.
    #[prost(message, tag = "2")]
    NoLeader(Blank),
    /// The queue was deleted.
    #[prost(message, tag = "3")]
    NoQueue(Blank),
    /// The receiver's view has not reached this control index.
    #[prost(uint64, tag = "4")]
    Behind(u64),
    /// The rows are unreadable or inconsistent. The text has at most 256 characters.
    #[prost(string, tag = "5")]
    Rows(String),
}

/// Shard groups.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GroupList {
    /// Group ids, starting with the group that has the oldest message.
    #[prost(uint32, repeated, tag = "1")]
    pub groups: Vec<u32>,
}

/// A queue's message counts in one group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Depth {
    /// Messages that can be received now.
    #[prost(uint64, tag = "1")]
    pub visible: u64,
    /// Messages that have been received and are still hidden.
    #[prost(uint64, tag = "2")]
    pub in_flight: u64,
    /// When the oldest message was enqueued, in group time.
    #[prost(uint64, tag = "3")]
    pub oldest_ms: u64,
    /// Whether there are more than were counted.
    #[prost(bool, tag = "4")]
    pub more: bool,
    /// The queue's total size, if tracked. Since feature level 1.
    #[prost(message, optional, tag = "20")]
    pub size: Option<QueueSize>,
    /// Messages whose delay has not expired. They are also counted in `in_flight`. Since feature level 1.
    #[prost(uint64, tag = "21")]
    pub delayed: u64,
}

/// A queue's size in one group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct QueueSize {
    /// Messages.
    #[prost(uint64, tag = "1")]
    pub messages: u64,
    /// Total bytes of the encrypted bodies.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// Dead letters of one group.
#[derive(Clone, PartialEq, Message)]
pub struct DeadLetterPage {
    /// The dead letters, in order.
    #[prost(message, repeated, tag = "1")]
    pub letters: Vec<DeadLetterMessage>,
    /// Whether more exist than fit into the response.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A dead letter with its position.
#[derive(Clone, PartialEq, Message)]
pub struct DeadLetterMessage {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The row.
    #[prost(message, optional, tag = "2")]
    pub row: Option<DeadLetterRow>,
}

/// A target's pending and finished deliveries in one group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TargetStatusMessage {
    /// Counts of finished deliveries.
    #[prost(message, optional, tag = "1")]
    pub counts: Option<CountRow>,
    /// Number of pending deliveries.
    #[prost(uint64, tag = "2")]
    pub pending: u64,
    /// When the oldest pending event was accepted, group time.
    #[prost(uint64, tag = "3")]
    pub oldest_ms: u64,
    /// Whether there are more than were counted.
    #[prost(bool, tag = "4")]
    pub more: bool,
    /// The reason why the target's lane is detached, if any.
    #[prost(enumeration = "DetachReason", optional, tag = "5")]
    pub detached: Option<i32>,
    /// The leader's newest attempts. Since feature level 1.
    #[prost(message, optional, tag = "20")]
    pub last_attempts: Option<LastAttempts>,
}

/// This node's latest successful and latest failed delivery attempt for one target.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LastAttempts {
    /// Time of the success in Unix milliseconds; zero if none is known.
    #[prost(uint64, tag = "1")]
    pub succeeded_ms: u64,
    /// Time of the failure in Unix milliseconds; zero if it is not known.
    #[prost(uint64, tag = "2")]
    pub failed_ms: u64,
    /// Error code of the failure; empty if none is known.
    #[prost(string, tag = "3")]
    pub error_code: String,
    /// Error message of the failure.
    #[prost(string, tag = "4")]
    pub error_message: String,
    /// Whether the target's circuit breaker is open in the group. Since feature level 2.
    #[prost(bool, tag = "5")]
    pub is_breaker_open: bool,
    /// Whether failed deliveries wait for a retry in the group. Since feature level 3.
    #[prost(bool, tag = "6")]
    pub has_retries: bool,
    /// When this node began to deliver for the group. It may not know of earlier attempts. Since feature level 3.
    #[prost(uint64, tag = "7")]
    pub known_since_ms: u64,
    /// Whether this node cannot reach the target, and has another node make its calls. Since feature level 4.
    #[prost(bool, tag = "8")]
    pub is_relayed: bool,
    /// The failures since the last success. Since feature level 4.
    #[prost(uint32, tag = "9")]
    pub failures_in_a_row: u32,
    /// Time of the first of them in Unix milliseconds. Since feature level 4.
    #[prost(uint64, tag = "10")]
    pub failing_since_ms: u64,
}

/// The result of looking up an event.
#[derive(Clone, PartialEq, Message)]
pub struct EventLookupMessage {
    /// The event, if it is stored and has pending deliveries.
    #[prost(message, optional, tag = "1")]
    pub tracked: Option<TrackedEventMessage>,
}

/// An event with pending deliveries.
#[derive(Clone, PartialEq, Message)]
pub struct TrackedEventMessage {
    /// Its row.
    #[prost(message, optional, tag = "1")]
    pub row: Option<EventRow>,
    /// Its deliveries.
    #[prost(message, repeated, tag = "2")]
    pub deliveries: Vec<DeliveryMessage>,
}

/// One delivery of an event.
#[derive(Clone, PartialEq, Message)]
pub struct DeliveryMessage {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub target: u64,
    /// The delivery's status.
    #[prost(oneof = "DeliveryStatusKind", tags = "2, 3, 4, 60")]
    pub status: Option<DeliveryStatusKind>,
}

/// The status of a delivery.
#[derive(Clone, PartialEq, Oneof)]
pub enum DeliveryStatusKind {
    /// Finished.
    #[prost(message, tag = "2")]
    Ended(Blank),
    /// Pending, and never parked.
    #[prost(message, tag = "3")]
    Waits(Blank),
    /// Pending, with its stored retry state.
    #[prost(message, tag = "4")]
    Parked(RefRow),
    /// It waits for this earlier event of its key. Since feature level 3.
    #[prost(message, tag = "60")]
    Blocked(super::shard::KeyHead),
}

/// The result of one purge step.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PurgeResultMessage {
    /// Messages deleted.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Where to continue, if more messages may remain.
    #[prost(message, optional, tag = "2")]
    pub mark: Option<PurgeMark>,
}

/// Asks for a target's blocked keys. Since feature level 3.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BlockedKeysQuery {
    /// The group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// The first sequence number to examine.
    #[prost(uint64, tag = "3")]
    pub from: u64,
    /// The most keys to return.
    #[prost(uint32, tag = "4")]
    pub limit_rows: u32,
    /// If set, asks only whether this event is the first of its key.
    #[prost(message, optional, tag = "5")]
    pub event: Option<super::shard::EventName>,
}
