//! What the history knows about one arrival of an event on a bus, and how far that knowledge reaches.

use std::fmt;

use bytes::Bytes;
use prost::{Enumeration, Message};

use bascule_model::uid::{NodeId, Uid};
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, Attribute, FinalStatus, Origin, Stamp};

/// One arrival of an event on a bus: a put, a replay or a redrive. Nodes send these to each other.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct EventRecord {
    /// The event's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub event_id: Bytes,
    /// The id of this arrival, from which delivery ids are derived.
    #[prost(bytes = "bytes", tag = "2")]
    pub arrival_id: Bytes,
    /// The bus's uid.
    #[prost(uint64, tag = "3")]
    pub bus: u64,
    /// When the bus received it. For a stored event, this is the group time of its entry.
    #[prost(uint64, tag = "4")]
    pub received_ms: u64,
    /// Where it came from.
    #[prost(message, optional, tag = "5")]
    pub origin: Option<Origin>,
    /// The node that recorded it.
    #[prost(uint64, tag = "6")]
    pub node: u64,
    /// The shard group that stored it, or zero.
    #[prost(uint32, tag = "7")]
    pub group: u32,
    /// Its sequence number in that group, or zero.
    #[prost(uint64, tag = "8")]
    pub sequence: u64,
    /// What it matched. `None` if it was unmatched or refused.
    #[prost(message, optional, tag = "9")]
    pub stamp: Option<Stamp>,
    /// The control index of the view that matched it.
    #[prost(uint64, tag = "10")]
    pub control_index: u64,
    /// The targets of its rules that a replay or a redrive left out.
    #[prost(uint64, repeated, tag = "11")]
    pub skip: Vec<u64>,
    /// Its payload, encrypted with the bus's key. Empty if it was not kept or not asked for.
    #[prost(bytes = "bytes", tag = "12")]
    pub frame: Bytes,
    /// The error code of a refused event.
    #[prost(string, tag = "13")]
    pub refusal_code: String,
    /// Why it was refused.
    #[prost(string, tag = "14")]
    pub refusal_message: String,
    /// The targets that were to get it, ordered by uid.
    #[prost(message, repeated, tag = "15")]
    pub targets: Vec<TargetName>,
    /// Its attempts, oldest first: for each target the first 5 and the last 20.
    #[prost(message, repeated, tag = "16")]
    pub attempts: Vec<Attempt>,
    /// The ends of its deliveries, oldest first.
    #[prost(message, repeated, tag = "17")]
    pub ends: Vec<EndRecord>,
}

/// Leaves out the frame, and all messages, which may quote an event or a response.
impl fmt::Debug for EventRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("EventRecord")
            .field("event_id", &bascule_model::id::EventId::from_slice(&self.event_id))
            .field("received_ms", &self.received_ms)
            .field("node", &self.node)
            .field("place", &(self.group, self.sequence))
            .field("outcome", &self.outcome())
            .field("targets", &self.targets)
            .field("attempts", &self.attempts.len())
            .field("ends", &self.ends)
            .finish_non_exhaustive()
    }
}

/// A target and its rule, as they were named when the event was recorded.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TargetName {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// The rule's uid. This and the names are empty if the target was deleted before the event was recorded.
    #[prost(uint64, tag = "2")]
    pub rule_uid: u64,
    /// The rule's name.
    #[prost(string, tag = "3")]
    pub rule_name: String,
    /// The target's id within its rule.
    #[prost(string, tag = "4")]
    pub target_id: String,
    /// The target's ARN.
    #[prost(string, tag = "5")]
    pub target_arn: String,
}

/// The end of a delivery.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct EndRecord {
    /// The group time of the entry that ended it.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// How it ended.
    #[prost(enumeration = "FinalStatus", tag = "3")]
    pub status: i32,
    /// Empty if delivered. An error code for a dead letter, otherwise a short reason such as `rule-gone`.
    #[prost(string, tag = "4")]
    pub reason: String,
    /// The uid of the queue that holds its dead letter; zero for the bus's table, or without a dead letter.
    #[prost(uint64, tag = "5")]
    pub queue: u64,
    /// The dead letter's attributes.
    #[prost(message, repeated, tag = "6")]
    pub attributes: Vec<Attribute>,
}

impl fmt::Debug for EndRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "target {} {:?} at {}", self.target, self.status(), self.at_ms)
    }
}

/// What became of an event or of one of its deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum Outcome {
    /// No rule with a target and no archive matched it.
    Unmatched = 0,
    /// The bus refused it.
    Refused = 1,
    /// Only archives matched it.
    Archived = 2,
    /// The target accepted it. From here on, a later variant is a worse outcome.
    Delivered = 3,
    /// It waits, and no attempt has failed.
    Pending = 4,
    /// An attempt failed, and it will be tried again.
    Retrying = 5,
    /// The rule, target, queue or bus was deleted first.
    Cancelled = 6,
    /// It failed, and is kept as a dead letter.
    DeadLettered = 7,
    /// It failed without a dead letter: it could not be decrypted, or the bus's table was full.
    Dropped = 8,
}

impl EventRecord {
    /// The outcome of the whole event: the worst of its targets.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let Some(stamp) = &self.stamp else {
            return if self.refusal_code.is_empty() { Outcome::Unmatched } else { Outcome::Refused };
        };
        let without_targets = if stamp.rules.is_empty() { Outcome::Archived } else { Outcome::Cancelled };
        self.targets.iter().map(|target| self.outcome_of(target.uid)).max().unwrap_or(without_targets)
    }

    /// The outcome of the delivery to one target.
    #[must_use]
    pub fn outcome_of(&self, target: u64) -> Outcome {
        let has_failed = |attempt: &Attempt| attempt.target == target && attempt.result() == AttemptResult::Failed;
        match self.ends.iter().rfind(|end| end.target == target).map(EndRecord::status) {
            Some(FinalStatus::Delivered) => Outcome::Delivered,
            Some(FinalStatus::DeadLettered) => Outcome::DeadLettered,
            Some(FinalStatus::Cancelled) => Outcome::Cancelled,
            Some(FinalStatus::Undecryptable | FinalStatus::Expired | FinalStatus::Unspecified) => Outcome::Dropped,
            None if self.attempts.iter().any(has_failed) => Outcome::Retrying,
            None => Outcome::Pending,
        }
    }
}

/// How complete an answer is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    /// From this time on, the nodes that answered have everything that `notes` does not except. Zero if unknown.
    pub since_ms: u64,
    /// The nodes that did not answer, and why. Only such a node knows the unmatched and refused events that it received.
    pub silent: Vec<(NodeId, String)>,
    /// What else is missing, in sentences.
    pub notes: Vec<String>,
}

/// Which events a search returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    /// The bus.
    pub bus: Uid,
    /// The earliest time of arrival.
    pub from_ms: u64,
    /// Events arrived before this time. Pass `u64::MAX` for no limit.
    pub to_ms: u64,
    /// The exact source. An event whose payload cannot be read does not match; the coverage counts those.
    pub source: Option<String>,
    /// The exact detail type, likewise.
    pub detail_type: Option<String>,
    /// Any of these outcomes; empty for all.
    pub outcomes: Vec<Outcome>,
    /// Whether the records carry their frames.
    pub with_frames: bool,
}
