//! What the history knows about one arrival of an event on a bus, and how far that knowledge reaches.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt;

use bytes::Bytes;
use prost::{Enumeration, Message};

use bascule_ingress::ports::history::Runs;
use bascule_model::uid::{NodeId, Uid};
use bascule_routing::validation::REJECTED;
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, Attribute, FinalStatus, Origin, Stamp};

use crate::messages;
pub use crate::messages::MessageRecord;

/// How many of a target's first and last attempts a record keeps.
const KEPT_ATTEMPTS: (usize, usize) = (5, 20);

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
    /// Why it was refused. For an unmatched event, what a validator warned of.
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
    /// What happened to its messages in queues. A search has only the steps that can change an outcome.
    #[prost(message, repeated, tag = "18")]
    pub messages: Vec<MessageRecord>,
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
    /// A validator found it invalid, and it became a dead letter of the bus.
    Quarantined = 9,
}

impl Outcome {
    /// Whether the event got as far as the rules.
    pub(crate) const fn was_matched(self) -> bool {
        !matches!(self, Self::Refused | Self::Quarantined)
    }
}

impl EventRecord {
    /// The outcome of the whole event: the worst of its targets.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let Some(stamp) = &self.stamp else {
            return if self.refusal_code.is_empty() { Outcome::Unmatched } else { Outcome::Refused };
        };
        if stamp.quarantine().is_some() {
            return Outcome::Quarantined;
        }
        let without_targets = if stamp.rules.is_empty() { Outcome::Archived } else { Outcome::Cancelled };
        self.targets.iter().map(|target| self.outcome_of(target.uid)).max().unwrap_or(without_targets)
    }

    /// What a validator found invalid in the event; empty if nothing.
    #[must_use]
    pub fn violation(&self) -> &str {
        violation(self.stamp.as_ref(), &self.refusal_code, &self.refusal_message)
    }

    /// The outcome of the delivery to one target.
    #[must_use]
    pub fn outcome_of(&self, target: u64) -> Outcome {
        let has_failed = |attempt: &Attempt| attempt.target == target && attempt.result() == AttemptResult::Failed;
        match self.ends.iter().rfind(|end| end.target == target).map(EndRecord::status) {
            Some(FinalStatus::Delivered) => self.outcome_in_queue(target),
            Some(FinalStatus::DeadLettered) => Outcome::DeadLettered,
            Some(FinalStatus::Cancelled) => Outcome::Cancelled,
            Some(FinalStatus::Undecryptable | FinalStatus::Expired | FinalStatus::Unspecified) => Outcome::Dropped,
            None if self.attempts.iter().any(has_failed) => Outcome::Retrying,
            None => Outcome::Pending,
        }
    }

    pub(crate) fn position(&self) -> Position {
        Position::new(self.received_ms, self.group, self.sequence, &self.arrival_id)
    }

    /// Returns a record that has only this one's bus and position.
    pub(crate) fn place(&self) -> Self {
        let Self { bus, received_ms, group, sequence, .. } = *self;
        Self { bus, received_ms, group, sequence, arrival_id: self.arrival_id.clone(), ..Self::default() }
    }

    /// Whether every target has an end.
    pub(crate) fn is_finished(&self) -> bool {
        self.ends.len() >= self.targets.len()
    }

    /// Adds an attempt. Call `normalize` after the last.
    pub(crate) fn add_attempt(&mut self, attempt: Attempt) {
        self.attempts.push(attempt);
        // This bounds the memory, without sorting after every attempt.
        if self.attempts.len() >= 64 && self.attempts.len().is_power_of_two() {
            self.normalize();
        }
    }

    /// Orders the lists, removes repeats and surplus attempts, and lists every target that they mention.
    pub(crate) fn normalize(&mut self) {
        self.attempts.sort_by_key(|it| (it.target, it.started_ms, it.number, it.result));
        self.attempts.dedup();
        let (first, last) = KEPT_ATTEMPTS;
        let kept = self.attempts.chunk_by(|a, b| a.target == b.target).flat_map(|all| {
            all.iter()
                .enumerate()
                .filter(move |(at, _)| *at < first || at + last >= all.len())
                .map(|(_, it)| it.clone())
        });
        self.attempts = kept.collect();
        self.attempts.sort_by_key(|it| it.started_ms);
        messages::normalize(&mut self.messages);
        self.ends.sort_by_key(|it| (it.target, it.at_ms));
        self.ends.dedup_by_key(|it| it.target);
        self.ends.sort_by_key(|it| it.at_ms);
        let mentioned = self.attempts.iter().map(|it| it.target).chain(self.ends.iter().map(|it| it.target));
        self.targets.extend(mentioned.map(|uid| TargetName { uid, ..TargetName::default() }));
        self.targets.sort_by_key(|it| (it.uid, it.rule_uid == 0));
        self.targets.dedup_by_key(|it| it.uid);
    }

    /// Adds what another replica, or a second recording, knows about the same arrival.
    pub(crate) fn merge_from(&mut self, other: Self) {
        if self.frame.is_empty() {
            self.frame = other.frame;
        }
        self.targets.extend(other.targets);
        self.attempts.extend(other.attempts);
        self.ends.extend(other.ends);
        self.messages.extend(other.messages);
        self.normalize();
    }

    pub(crate) fn merge_into(self, records: &mut BTreeMap<Position, Self>) {
        match records.entry(self.position()) {
            Entry::Occupied(known) => known.into_mut().merge_from(self),
            Entry::Vacant(place) => _ = place.insert(self),
        }
    }

    /// Makes the record of an event with very many failing targets fit into an answer. Every end is kept.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if self.encoded_len() > bytes {
            self.attempts.iter_mut().for_each(|attempt| attempt.message.clear());
            self.ends.iter_mut().for_each(|end| end.attributes.clear());
            self.messages.iter_mut().for_each(|it| it.step.error.clear());
        }
        while self.attempts.len() > self.targets.len() && self.encoded_len() > bytes {
            self.attempts.drain(..self.attempts.len().div_ceil(2));
        }
    }
}

pub(crate) fn violation<'a>(stamp: Option<&'a Stamp>, refusal_code: &str, refusal_message: &'a str) -> &'a str {
    match stamp {
        Some(stamp) => stamp.violation.as_ref().map_or("", |violation| &violation.message),
        None if ["", REJECTED].contains(&refusal_code) => refusal_message,
        None => "",
    }
}

/// An arrival's place in the order of a search: its time, group, sequence and id. It is the same on all replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(u64, u32, u64, [u8; 16]);

impl Position {
    pub(crate) fn new(received_ms: u64, group: u32, sequence: u64, arrival_id: &[u8]) -> Self {
        Self(received_ms, group, sequence, arrival_id.try_into().unwrap_or_default())
    }

    /// The lowest position of a millisecond.
    pub(crate) const fn first_at(time_ms: u64) -> Self {
        Self(time_ms, 0, 0, [0; 16])
    }

    pub(crate) const fn time_ms(self) -> u64 {
        self.0
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [&self.0.to_be_bytes()[..], &self.1.to_be_bytes(), &self.2.to_be_bytes(), &self.3].concat()
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (time, rest) = bytes.split_first_chunk()?;
        let (group, rest) = rest.split_first_chunk()?;
        let (sequence, id) = rest.split_first_chunk()?;
        let (time, group, sequence) =
            (u64::from_be_bytes(*time), u32::from_be_bytes(*group), u64::from_be_bytes(*sequence));
        Some(Self(time, group, sequence, id.try_into().ok()?))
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

impl EventRecord {
    /// Whether it is a run for one of these lanes, and of the schedule with this ARN unless that is empty.
    pub(crate) fn is_run_of(&self, lanes: &BTreeSet<u64>, schedule_arn: &str) -> bool {
        let mut rules =
            self.stamp.iter().flat_map(|it| it.rules.iter().chain(it.direct.iter().map(|direct| &direct.rule)));
        rules.any(|rule| lanes.contains(rule))
            && (schedule_arn.is_empty() || self.origin.as_ref().is_some_and(|origin| origin.name == schedule_arn))
    }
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
    /// An event pattern, likewise; or empty.
    pub pattern: String,
    /// Only these runs of schedules.
    pub runs: Option<Runs>,
    /// Any of these outcomes; empty for all.
    pub outcomes: Vec<Outcome>,
    /// Only events that a validator found invalid.
    pub invalid_only: bool,
    /// Whether the records carry their frames.
    pub with_frames: bool,
}
