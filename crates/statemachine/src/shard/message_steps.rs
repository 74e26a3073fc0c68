//! What happens to messages in their queues. Apply reports it, and the history stores it in the same form.

use std::fmt;

use prost::{Enumeration, Message};

/// The size of a message's id.
pub const ID_BYTES: usize = 16;

/// One thing that happened to some messages of a queue at the same time. Each further message takes about 16 bytes.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct MessageSteps {
    /// What happened.
    #[prost(enumeration = "StepKind", tag = "1")]
    pub kind: i32,
    /// When, in group time. For a receive, by the clock of the node that served it.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// The queue's uid.
    #[prost(uint64, tag = "3")]
    pub queue: u64,
    /// The ids of the messages.
    #[prost(bytes = "vec", tag = "4")]
    pub ids: Vec<u8>,
    /// How often each has been received, in this queue and before. Empty if the step ends the messages.
    #[prost(uint32, repeated, tag = "5")]
    pub receive_counts: Vec<u32>,
    /// For a deletion: whether the messages had failed before.
    #[prost(bool, tag = "6")]
    pub had_failed: bool,
    /// For a receive: who got them.
    #[prost(string, tag = "7")]
    pub consumer: String,
    /// For a failure: the stored form of the error.
    #[prost(string, tag = "8")]
    pub error: String,
    /// The uid to which the encryption of that error is bound.
    #[prost(uint64, tag = "9")]
    pub error_owner: u64,
    /// For a failure: when the message comes again; zero if it does not.
    #[prost(uint64, tag = "10")]
    pub retry_ms: u64,
    /// For both kinds of move: the uid of the queue that got them.
    #[prost(uint64, tag = "11")]
    pub to_queue: u64,
    /// For a move task: the id of the new message.
    #[prost(bytes = "vec", tag = "12")]
    pub new_id: Vec<u8>,
}

/// Leaves out the error, which may quote an event.
impl fmt::Debug for MessageSteps {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {:?} in queue {} at {}", self.count(), self.kind(), self.queue, self.at_ms)
    }
}

/// The kinds of step. The history stores the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum StepKind {
    /// A consumer got them. Only the node that served it knows that, so apply never reports it.
    Received = 0,
    /// A receive was taken back.
    ReturnedUnread = 1,
    /// A consumer reported an error.
    Failed = 2,
    /// A redrive policy moved them to the dead-letter queue.
    DeadLettered = 3,
    /// A consumer deleted them.
    Deleted = 4,
    /// Their retention period ended.
    Expired = 5,
    /// Their queue was purged.
    Purged = 6,
    /// A move task replaced the message with one in another queue.
    Moved = 7,
}

impl MessageSteps {
    /// A step without messages or a time yet.
    #[must_use]
    pub fn of(kind: StepKind, queue: u64) -> Self {
        Self { kind: kind.into(), queue, ..Self::default() }
    }

    /// The number of messages.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.ids.len() / ID_BYTES
    }

    /// Whether the step can change the outcome of an event. Such steps are rare, so a search can read them all.
    #[must_use]
    pub fn changes_outcome(&self) -> bool {
        match self.kind() {
            StepKind::Received | StepKind::ReturnedUnread => false,
            StepKind::Deleted => self.had_failed,
            _ => true,
        }
    }

    /// Returns the step of only the message at this position.
    #[must_use]
    pub fn only(&self, at: usize) -> Self {
        Self {
            ids: self.ids.chunks(ID_BYTES).nth(at).unwrap_or_default().to_vec(),
            receive_counts: self.receive_counts.get(at).copied().into_iter().collect(),
            consumer: self.consumer.clone(),
            error: self.error.clone(),
            new_id: self.new_id.clone(),
            ..*self
        }
    }

    /// Whether the messages of `next` can be added to this step.
    pub(super) fn continues_with(&self, next: &Self) -> bool {
        let shared = |it: &Self| (it.kind, it.queue, it.to_queue, it.had_failed);
        shared(self) == shared(next) && !matches!(self.kind(), StepKind::Failed | StepKind::Moved)
    }
}
