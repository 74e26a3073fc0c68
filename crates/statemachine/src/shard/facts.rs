//! What an entry did to events, as apply reports it on every replica. The history of events is made from this.

use crate::codec::shard::{Attempt, Event, FinalStatus, Origin};

/// One thing that an entry did.
#[derive(Debug, Clone, PartialEq)]
pub enum Fact {
    /// Events were stored.
    Stored {
        /// The entry's group time.
        at_ms: u64,
        /// Where they came from. For a replay, the name is its uid in decimal.
        origin: Origin,
        /// The events.
        events: Vec<StoredFact>,
    },
    /// The leader made these attempts. It repeats them if it does not learn that they were committed.
    Attempted(Vec<Attempt>),
    /// A delivery ended, also one to a direct target. This happens once per delivery.
    Ended(EndedFact),
}

/// An event that was stored.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredFact {
    /// Its sequence number in the group.
    pub sequence: u64,
    /// The event. The first slot of its frame is for the bus's key, and it has none for archives.
    pub event: Event,
    /// The targets of its rules that a replay or a redrive left out.
    pub skip: Vec<u64>,
}

/// The end of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndedFact {
    /// The entry's group time.
    pub at_ms: u64,
    /// The event's sequence.
    pub sequence: u64,
    /// The target's uid.
    pub target: u64,
    /// How it ended.
    pub status: FinalStatus,
    /// Empty if delivered. An error code for a dead letter, otherwise a short reason such as `rule-gone`.
    pub reason: String,
    /// For a dead letter: where it went, and why.
    pub letter: Option<Box<LetterFact>>,
}

/// A dead letter, whether it was stored or dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LetterFact {
    /// The uid of the queue that holds it; zero for the bus's table, or if it was dropped.
    pub queue: u64,
    /// Its attributes, such as `ERROR_CODE`, `ERROR_MESSAGE` and `EXHAUSTED_RETRY_CONDITION`.
    pub attributes: Vec<crate::codec::shard::Attribute>,
}
