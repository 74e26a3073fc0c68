//! Commands that receive, delete and hide the messages of a queue.

use prost::Message;

use super::{Command, Event, FifoReceive, Kind};

/// Hands out visible messages.
#[derive(Clone, PartialEq, Message)]
pub struct Receive {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// Maximum number of messages, 1 to 500.
    #[prost(uint32, tag = "2")]
    pub limit: u32,
    /// The visibility timeout.
    #[prost(uint64, tag = "3")]
    pub visibility_ms: u64,
    /// Where to move messages that were received too often.
    #[prost(message, optional, tag = "4")]
    pub redrive: Option<Redrive>,
    /// Set for a FIFO queue. Since feature level 3.
    #[prost(message, optional, boxed, tag = "5")]
    pub fifo: Option<Box<FifoReceive>>,
    /// If not zero, the leader holds the command back until an entry stores a message for the queue, and adds it to that
    /// entry. After this time, it answers with no messages and writes nothing. Since feature level 4.
    #[prost(uint32, tag = "6")]
    pub wait_ms: u32,
}

impl Command {
    /// Returns the command if it is a receive with [`Receive::wait_ms`].
    #[must_use]
    pub const fn waiting_receive(&self) -> Option<&Receive> {
        match &self.kind {
            Some(Kind::Receive(receive)) if receive.wait_ms > 0 => Some(receive),
            _ => None,
        }
    }

    /// Returns the queue of each new message that is expected to be visible right after this command.
    pub fn queues_of_visible_messages(&self) -> impl Iterator<Item = u64> {
        let (events, queue, count): (&[Event], _, _) = match &self.kind {
            Some(Kind::Append(append)) => (&append.events, 0, 0),
            Some(Kind::AppendTransfer(transfer)) => (&transfer.events, 0, 0),
            Some(Kind::Enqueue(enqueue)) => (&[], enqueue.queue, usize::from(enqueue.delay_s == 0)),
            Some(Kind::SendMessages(send)) => {
                (&[], send.queue, send.messages.iter().filter(|message| message.delay_s == 0).count())
            }
            _ => (&[], 0, 0),
        };
        let direct = events.iter().flat_map(|event| &event.stamp).flat_map(|stamp| &stamp.direct);
        direct.map(|direct| direct.queue).chain(std::iter::repeat_n(queue, count))
    }
}

/// A queue's redrive policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Redrive {
    /// The dead-letter queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// Maximum receives before a message is moved.
    #[prost(uint32, tag = "2")]
    pub after: u32,
    /// The source queue's ARN, which is attached to the moved message.
    #[prost(string, tag = "3")]
    pub source: String,
    /// Whether the message records its receives so far. Since feature level 2.
    #[prost(bool, tag = "4")]
    pub keeps_count: bool,
}

/// Identifies one receive of one message.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Receipt {
    /// The queue's uid.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// The message's sequence.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The target's uid, which distinguishes messages from the same event in one queue.
    #[prost(uint64, tag = "3")]
    pub target: u64,
    /// The message's receive count when the receipt handle was issued.
    #[prost(uint32, tag = "4")]
    pub received: u32,
}

/// Deletes one received message or changes its visibility.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Settlement {
    /// The message's receipt.
    #[prost(message, optional, tag = "1")]
    pub receipt: Option<Receipt>,
    /// Milliseconds of group time until the message is visible again. If absent, the message is deleted.
    #[prost(uint64, optional, tag = "2")]
    pub visible_in_ms: Option<u64>,
    /// The message never reached a consumer, so this receive is not counted.
    #[prost(bool, tag = "3")]
    pub unseen: bool,
    /// Applies the rules of feature level 4 to old receipts. In a standard queue, the receipt of an earlier receive
    /// deletes the message too. In a FIFO queue, an expired receipt can change the visibility only with `unseen`.
    #[prost(bool, tag = "4")]
    pub accepts_older: bool,
}

/// Deletes received messages or changes their visibility.
#[derive(Clone, PartialEq, Message)]
pub struct Settle {
    /// The settlements, applied independently.
    #[prost(message, repeated, tag = "1")]
    pub settlements: Vec<Settlement>,
}

/// Records that a consumer could not process a message, and retries the message or moves it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Fail {
    /// The receipt of the latest receive.
    #[prost(message, required, tag = "1")]
    pub receipt: Receipt,
    /// The consumer's error, in the stored form of a text whose quotation is encrypted. Never empty.
    #[prost(string, tag = "2")]
    pub error: String,
    /// Milliseconds of group time until the message is visible again. If absent, its timeout stays.
    #[prost(uint64, optional, tag = "3")]
    pub visible_in_ms: Option<u64>,
    /// Where to move the message if it has no receive left.
    #[prost(message, optional, tag = "4")]
    pub redrive: Option<Redrive>,
    /// Moves it there even if it has receives left.
    #[prost(bool, tag = "5")]
    pub gives_up: bool,
}
