//! Wire format of the shard state machine's commands, rows and replies. Field numbers must never change.
//!
//! In: only prost.
//! Out: messages.
//! Never: maps, floats, or reused field numbers.

mod archive;
mod audit;
mod body;
mod history;
mod meta;
mod order;
mod receive;
mod removal;
pub mod replay;
pub mod reply;
mod send;
mod size;
pub mod slots;
mod stamp;
mod token;
mod transfer;

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

pub use archive::{
    AppendLog, ArchiveEventRow, ArchiveMinuteRow, ArchiveStamp, ArchiveTotalsRow, ExpireArchive, NewLogEvent,
};
pub use body::{BodyRef, BodyRow, PageRow};
pub use history::{Attempt, AttemptResult, Attempts, Origin, OriginKind};
pub use meta::MetaRow;
pub use order::{
    ChainRow, EventName, FifoMessage, FifoReceive, KeyHead, KeyHeads, OrderStamp, SEQUENCE_COUNTER, UnblockKey,
    public_sequence,
};
pub use receive::{Fail, Receipt, Receive, Redrive, Settle, Settlement};
pub use removal::{Expire, Item, Tombstone, TombstoneRow};
pub use send::{NewMessage, Redeliver, SendMessages};
pub use size::{CountUsage, Measure, SizeRow, UsageCursor};
pub use stamp::{DirectTarget, Stamp, ViolationStamp, stamp_hash};
pub use token::{EventGuard, Guards, StoreCode, StoreResult, StoreResults, Token, TokenRow, TokenShare};
pub use transfer::{AppendTransfer, TransferLaneRow};

/// [`MessageRow::kind`]: the frame holds the original event.
pub const KIND_EVENT: u32 = 1;
/// [`MessageRow::kind`]: the frame holds a transformed body.
pub const KIND_BODY: u32 = 2;
/// [`MessageRow::kind`]: the message was sent directly, and [`MessageRow::bus`] is the uid of its original queue.
pub const KIND_SENT: u32 = 3;

/// The payload of a shard group log entry: a batch of commands with one timestamp.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    /// Group time in milliseconds since the Unix epoch, stamped by the leader; never less than the entry before.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// If nonzero, the entry takes effect only if it was written in this term.
    #[prost(uint64, tag = "2")]
    pub only_in_term: u64,
    /// The commands, applied in order.
    #[prost(message, repeated, tag = "3")]
    pub commands: Vec<Command>,
}

/// Commands forwarded to a group's leader.
#[derive(Clone, PartialEq, Message)]
pub struct Commands {
    /// The commands, in order.
    #[prost(message, repeated, tag = "1")]
    pub commands: Vec<Command>,
}

/// One command.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// The command. Missing if a newer build wrote an unknown kind, which is an error.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 21, 22, 23, 24, 30, 31, 32, 40, 50, 51, 52, 53, 54, 55, 56, 57"
    )]
    pub kind: Option<Kind>,
}

/// The command kinds.
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    /// Stores new events.
    #[prost(message, tag = "1")]
    Append(Append),
    /// Records finished deliveries and advances the watermark.
    #[prost(message, tag = "2")]
    Checkpoint(Checkpoint),
    /// Stores a lane's deliveries, or some of them, as references so that the watermark can advance.
    #[prost(message, tag = "3")]
    Detach(Detach),
    /// Reattaches a lane, so that new events no longer get references for it.
    #[prost(message, tag = "4")]
    Attach(Attach),
    /// Finishes a delivery with a dead letter.
    #[prost(message, tag = "5")]
    DeadLetter(DeadLetter),
    /// Stores a transformed event as a queue message.
    #[prost(message, tag = "6")]
    Enqueue(Enqueue),
    /// Hands messages of a queue to a consumer.
    #[prost(message, tag = "7")]
    Receive(Receive),
    /// Deletes messages, or changes when they become visible, by receipt.
    #[prost(message, tag = "8")]
    Settle(Settle),
    /// Records that a consumer could not process a message. Since feature level 4.
    #[prost(message, tag = "57")]
    Fail(Fail),
    /// Marks a bus or queue as deleted. Match stamps may still refer to it.
    #[prost(message, tag = "9")]
    Tombstone(Tombstone),
    /// Deletes messages or dead letters past their retention period.
    #[prost(message, tag = "10")]
    Expire(Expire),
    /// Starts tracking a queue's size. Since feature level 1.
    #[prost(message, tag = "20")]
    Measure(Measure),
    /// Counts stored bytes. Since feature level 3.
    #[prost(message, tag = "52")]
    CountUsage(CountUsage),
    /// Stores messages in a queue. Since feature level 1.
    #[prost(message, tag = "21")]
    SendMessages(SendMessages),
    /// Makes a dead letter pending again. Since feature level 1.
    #[prost(message, tag = "22")]
    Redeliver(Redeliver),
    /// Deletes expired events of an archive. Since feature level 1.
    #[prost(message, tag = "23")]
    ExpireArchive(ExpireArchive),
    /// Stores events in a log group. Since feature level 2.
    #[prost(message, tag = "24")]
    AppendLog(AppendLog),
    /// Starts or stops a replay. Since feature level 1.
    #[prost(message, tag = "30")]
    ControlReplay(replay::ControlReplay),
    /// Appends replayed events. Since feature level 1.
    #[prost(message, tag = "31")]
    AdvanceReplay(replay::AdvanceReplay),
    /// Deletes the position of the replay with this uid. Since feature level 1.
    #[prost(uint64, tag = "32")]
    ForgetReplay(u64),
    /// See [`Command::audit_record`].
    #[prost(bytes = "bytes", tag = "40")]
    AuditRecord(Bytes),
    /// Stores events from another region, except for repeats. Since feature level 2.
    #[prost(message, tag = "50")]
    AppendTransfer(AppendTransfer),
    /// Tells all replicas of attempts, for the history of events. Since feature level 2.
    #[prost(message, tag = "51")]
    Attempts(Attempts),
    /// Reports what the attempt of a put has stored, and lets it store no more. Since feature level 3.
    #[prost(message, tag = "53")]
    CloseAttempt(Token),
    /// Deletes expired tokens and attempts of puts. Since feature level 3.
    #[prost(message, tag = "54")]
    ExpireTokens(super::Blank),
    /// Passes an operator's request on to the leader. Since feature level 3.
    #[prost(message, tag = "55")]
    UnblockKey(UnblockKey),
    /// Takes one step of a move of slots. Since feature level 4.
    #[prost(message, tag = "56")]
    MoveSlots(slots::MoveSlots),
}

/// Stores new events from one or more calls.
#[derive(Clone, PartialEq, Message)]
pub struct Append {
    /// The events, in order.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
    /// The client token for deduplication. Allowed only with at most one event.
    #[prost(message, optional, tag = "2")]
    pub token: Option<Token>,
    /// Where the events came from. Since feature level 2.
    #[prost(message, optional, tag = "50")]
    pub origin: Option<Origin>,
    /// If set, each event gets its own result, and `token` is not allowed. Since feature level 3.
    #[prost(message, optional, tag = "51")]
    pub guards: Option<Guards>,
    /// Whether an event may get its entry in the index by id only once it gets a reference, and whether larger events go
    /// into pages. Since feature level 4.
    #[prost(bool, tag = "52")]
    pub defers_index: bool,
}

/// A matched, encrypted event.
#[derive(Clone, PartialEq, Message)]
pub struct Event {
    /// Sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// A 16-byte id for this arrival on a bus. For a put, it equals the event id.
    #[prost(bytes = "bytes", tag = "2")]
    pub arrival_id: Bytes,
    /// Uid of the bus.
    #[prost(uint64, tag = "3")]
    pub bus: u64,
    /// The matched rules and queues.
    #[prost(message, optional, tag = "4")]
    pub stamp: Option<Stamp>,
    /// The JSON envelope, encrypted with the bus's data key.
    #[prost(bytes = "bytes", tag = "5")]
    pub frame: Bytes,
}

impl Event {
    /// Its size in a command, with the match stamp.
    #[must_use]
    pub fn stored_bytes(&self) -> usize {
        self.encoded_len()
    }
}

/// Row of `Events`, or record of `EventPages`.
#[derive(Clone, PartialEq, Message)]
pub struct EventRow {
    /// The event as appended.
    #[prost(message, optional, tag = "1")]
    pub event: Option<Event>,
    /// Group time of its entry.
    #[prost(uint64, tag = "2")]
    pub accepted_ms: u64,
    /// The number of references that keep this row after the watermark has passed it.
    #[prost(uint32, tag = "3")]
    pub owners: u32,
    /// If set, it holds the event's frame. Since feature level 3.
    #[prost(message, optional, tag = "4")]
    pub body: Option<BodyRef>,
    /// Whether it has no entry in the index by id yet. Since feature level 4.
    #[prost(bool, tag = "5")]
    pub is_index_deferred: bool,
}

/// The final status of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum FinalStatus {
    /// Never written.
    Unspecified = 0,
    /// The target accepted the event.
    Delivered = 1,
    /// The event is in a dead-letter queue or the bus's dead-letter table.
    DeadLettered = 2,
    /// The rule, target, queue or bus was deleted.
    Cancelled = 3,
    /// The event's key was destroyed, or its encrypted frame fails authentication.
    Undecryptable = 4,
    /// The bus's own dead-letter table was full. Only below feature level 3.
    Expired = 5,
}

/// The final outcome of one delivery.
#[derive(Clone, PartialEq, Message)]
pub struct Outcome {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// The delivery's final state.
    #[prost(enumeration = "FinalStatus", tag = "3")]
    pub terminal: i32,
    /// A short reason code such as `rule-gone`. Empty if delivered.
    #[prost(string, tag = "4")]
    pub reason: String,
}

/// The deliveries finished since the previous checkpoint.
#[derive(Clone, PartialEq, Message)]
pub struct Checkpoint {
    /// All deliveries of events below this sequence number are finished or stored as references.
    #[prost(uint64, tag = "1")]
    pub watermark: u64,
    /// Outcomes for events above the watermark and for references.
    #[prost(message, repeated, tag = "2")]
    pub outcomes: Vec<Outcome>,
}

/// Why a lane is detached or a delivery is parked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum DetachReason {
    /// Never written.
    Unspecified = 0,
    /// The lane lags by too many events or too much time.
    Slow = 1,
    /// The target fails.
    Failing = 2,
    /// A policy denies delivery.
    Forbidden = 3,
    /// The bus's key is currently unavailable.
    Key = 4,
}

/// A pending delivery to store as a reference.
#[derive(Clone, PartialEq, Message)]
pub struct ParkedDelivery {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Attempts so far.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// When the next attempt is due, milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub due_ms: u64,
    /// Error code of the last attempt; empty before the first.
    #[prost(string, tag = "4")]
    pub fault: String,
}

/// Detaches a lane, or parks single deliveries of it.
#[derive(Clone, PartialEq, Message)]
pub struct Detach {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub target: u64,
    /// The rule's uid, used to find the lane's later events.
    #[prost(uint64, tag = "2")]
    pub rule: u64,
    /// The pending deliveries among the events that the leader has read. At most 4,096.
    #[prost(message, repeated, tag = "3")]
    pub pending: Vec<ParkedDelivery>,
    /// The highest sequence number that the leader has read.
    #[prost(uint64, tag = "4")]
    pub followed: u64,
    /// Whether to detach the whole lane. If false, only the listed deliveries are parked.
    #[prost(bool, tag = "5")]
    pub lane: bool,
    /// The reason.
    #[prost(enumeration = "DetachReason", tag = "6")]
    pub why: i32,
    /// Control index at which the target was created. Events stamped earlier are not delivered to it.
    #[prost(uint64, tag = "7")]
    pub created_at: u64,
}

/// Attaches a lane again.
#[derive(Clone, PartialEq, Message)]
pub struct Attach {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub target: u64,
}

/// Row of `Lanes`.
#[derive(Clone, PartialEq, Message)]
pub struct LaneRow {
    /// The uid of its rule.
    #[prost(uint64, tag = "1")]
    pub rule: u64,
    /// Why it is detached.
    #[prost(enumeration = "DetachReason", tag = "2")]
    pub why: i32,
    /// When the lane was detached, in group time.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// Control index at which the target was created. Events stamped earlier are not delivered to it.
    #[prost(uint64, tag = "4")]
    pub created_at: u64,
}

/// Row of `Refs`.
#[derive(Clone, PartialEq, Message)]
pub struct RefRow {
    /// Attempts so far.
    #[prost(uint32, tag = "1")]
    pub attempts: u32,
    /// When the next attempt is due.
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
    /// Error code of the last attempt.
    #[prost(string, tag = "3")]
    pub fault: String,
    /// For an ordered delivery: when it became the first of its key. Since feature level 3.
    #[prost(uint64, optional, tag = "4")]
    pub head_since_ms: Option<u64>,
}

/// Row of `Exceptions`.
#[derive(Clone, PartialEq, Message)]
pub struct ExceptionRow {
    /// The uids of the targets whose delivery has finished, sorted. Stored for events above the watermark.
    #[prost(uint64, repeated, tag = "1")]
    pub done: Vec<u64>,
}

/// Row of `Counts`. A field is for a target, unless it says otherwise.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CountRow {
    /// Successful deliveries.
    #[prost(uint64, tag = "1")]
    pub delivered: u64,
    /// Dead letters.
    #[prost(uint64, tag = "2")]
    pub dead_lettered: u64,
    /// Cancelled deliveries.
    #[prost(uint64, tag = "3")]
    pub cancelled: u64,
    /// Deliveries whose event could not be decrypted.
    #[prost(uint64, tag = "4")]
    pub undecryptable: u64,
    /// Deliveries dropped because the bus's dead-letter table was full.
    #[prost(uint64, tag = "5")]
    pub expired: u64,
    /// For a bus: the number of rows in its dead-letter table.
    #[prost(uint64, tag = "6")]
    pub held: u64,
    /// For a queue: no message is due before this time, in Unix milliseconds.
    #[prost(uint64, tag = "7")]
    pub due_from_ms: u64,
    /// For a queue whose size is tracked: its message count and bytes. Since feature level 1.
    #[prost(message, optional, tag = "20")]
    pub size: Option<SizeRow>,
    /// Deliveries that wait for an earlier one of their key. Since feature level 3.
    #[prost(uint64, tag = "21")]
    pub followers: u64,
    /// For a FIFO queue: no row of `FifoHeads` is earlier. Since feature level 3.
    #[prost(uint64, optional, tag = "22")]
    pub heads_from_ms: Option<u64>,
}

/// An SQS-style attribute of a message or dead letter.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attribute {
    /// For example `ERROR_CODE`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its text.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Stores a dead letter and records it as the delivery's outcome.
#[derive(Clone, PartialEq, Message)]
pub struct DeadLetter {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// The dead-letter queue's uid, or zero for the bus's dead-letter table.
    #[prost(uint64, tag = "3")]
    pub queue: u64,
    /// RULE_ARN, TARGET_ARN, ERROR_CODE, ERROR_MESSAGE, EXHAUSTED_RETRY_CONDITION, RETRY_ATTEMPTS.
    #[prost(message, repeated, tag = "4")]
    pub attributes: Vec<Attribute>,
    /// An encrypted body to store instead of the original event, or empty.
    #[prost(bytes = "bytes", tag = "5")]
    pub frame: Bytes,
    /// Whether the event could not be decrypted. Its frame is then stored unchanged.
    #[prost(bool, tag = "6")]
    pub undecryptable: bool,
    /// Whether the bus's table takes it however many it has. Always set since feature level 3.
    #[prost(bool, tag = "7")]
    pub is_unlimited: bool,
}

/// Stores a transformed event in a queue and records the delivery's outcome.
#[derive(Clone, PartialEq, Message)]
pub struct Enqueue {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// The queue's uid.
    #[prost(uint64, tag = "3")]
    pub queue: u64,
    /// The encrypted, transformed body.
    #[prost(bytes = "bytes", tag = "4")]
    pub frame: Bytes,
    /// How long the message stays hidden. Since feature level 1.
    #[prost(uint32, tag = "20")]
    pub delay_s: u32,
}

/// Row of `Messages`.
#[derive(Clone, PartialEq, Message)]
pub struct MessageRow {
    /// The event's id, sixteen bytes, part of the frame's associated data.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// The delivery id, sixteen bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub delivery_id: Bytes,
    /// Uid of the bus it came from.
    #[prost(uint64, tag = "3")]
    pub bus: u64,
    /// Hash of the stamp that the frame is bound to, sixteen bytes.
    #[prost(bytes = "bytes", tag = "4")]
    pub stamp_hash: Bytes,
    /// The encrypted body.
    #[prost(bytes = "bytes", tag = "5")]
    pub frame: Bytes,
    /// When the message was enqueued, in group time.
    #[prost(uint64, tag = "6")]
    pub enqueued_ms: u64,
    /// When the message next becomes visible, in group time.
    #[prost(uint64, tag = "7")]
    pub due_ms: u64,
    /// How often it was received.
    #[prost(uint32, tag = "8")]
    pub received: u32,
    /// Attributes of a dead letter.
    #[prost(message, repeated, tag = "9")]
    pub attributes: Vec<Attribute>,
    /// The frame's record kind, as numbered by `keyring`.
    #[prost(uint32, tag = "10")]
    pub kind: u32,
    /// When the message was first received, in group time. Zero if it has not been received.
    #[prost(uint64, tag = "11")]
    pub first_received_ms: u64,
    /// How often it was received before it was moved to this dead-letter queue. Since feature level 2.
    #[prost(uint32, tag = "12")]
    pub received_before: u32,
    /// If set, it holds the frame, the event's id and the stamp's hash. Since feature level 3.
    #[prost(message, optional, tag = "13")]
    pub body: Option<BodyRef>,
    /// Set in a FIFO queue. Since feature level 3.
    #[prost(message, optional, boxed, tag = "14")]
    pub fifo: Option<Box<FifoMessage>>,
    /// The [`Fail::error`] of its last failure. Since feature level 4.
    #[prost(string, tag = "15")]
    pub last_error: String,
}

/// Row of `DeadLetters`.
#[derive(Clone, PartialEq, Message)]
pub struct DeadLetterRow {
    /// The dead letter, in the format of a queue message.
    #[prost(message, optional, tag = "1")]
    pub message: Option<MessageRow>,
    /// The rule's target. For a quarantined event, the bus.
    #[prost(uint64, tag = "2")]
    pub target: u64,
}

/// Row of `Outcomes`.
#[derive(Clone, PartialEq, Message)]
pub struct OutcomeRow {
    /// How the delivery ended.
    #[prost(enumeration = "FinalStatus", tag = "1")]
    pub terminal: i32,
    /// A short reason code.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// When the delivery finished, in group time.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
}
