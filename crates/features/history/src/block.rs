//! The plaintext of a block, the unit that is encrypted and written. A block can be read without any other.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Enumeration, Message};

use bascule_model::time::Millis;
use bascule_statemachine::codec::shard::{Attempt, Event, Origin};
use bascule_statemachine::shard::message_steps::MessageSteps;

use crate::record::{EndRecord, EventRecord, Position, TargetName, violation};

/// Records of about the same time.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Block {
    #[prost(uint64, tag = "1")]
    pub(crate) written_ms: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) arrivals: Vec<Arrivals>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) progress: Vec<Progress>,
    /// The targets of this block's events, ordered by uid.
    #[prost(message, repeated, tag = "4")]
    pub(crate) names: Vec<TargetName>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) gaps: Vec<Gap>,
    #[prost(message, repeated, tag = "7")]
    pub(crate) messages: Vec<MessageSteps>,
    /// The account of each bus, target and queue, by uid. Blocks of release 0.3 have none.
    #[prost(btree_map = "uint64, uint64", tag = "6")]
    pub(crate) owners: BTreeMap<u64, u64>,
}

/// Events that arrived together. Either a group stored all of them, or none was stored.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Arrivals {
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) received_ms: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) origin: Option<Origin>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) events: Vec<KeptEvent>,
    /// This and the following fields are only for events that were not stored.
    #[prost(uint64, tag = "5")]
    pub(crate) bus: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) control_index: u64,
    #[prost(string, tag = "7")]
    pub(crate) refusal_code: String,
    #[prost(string, tag = "8")]
    pub(crate) refusal_message: String,
    /// The ids of further events, 16 bytes each. They have no frame, and their arrival id is their id.
    #[prost(bytes = "vec", tag = "9")]
    pub(crate) bare_ids: Vec<u8>,
}

/// An event of which more than its id is kept.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct KeptEvent {
    #[prost(uint64, tag = "1")]
    pub(crate) sequence: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) event: Event,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) skip: Vec<u64>,
    /// The uids of the targets that were to get it.
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) targets: Vec<u64>,
}

/// What happened to the deliveries of one group.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Progress {
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) attempts: Vec<Attempt>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) ends: Vec<Ended>,
}

/// The end of one delivery of the event with this sequence.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Ended {
    #[prost(uint64, tag = "1")]
    pub(crate) sequence: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) end: EndRecord,
}

/// A period in which records may be missing.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Gap {
    #[prost(enumeration = "GapCause", tag = "1")]
    pub(crate) cause: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) from_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) to_ms: u64,
}

/// Why records are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub(crate) enum GapCause {
    Damaged = 0,
    QueueFull = 1,
    WriteFailed = 2,
    Crash = 3,
}

impl Gap {
    pub(crate) fn new(cause: GapCause, from_ms: u64, to_ms: u64) -> Self {
        Self { cause: cause.into(), from_ms: from_ms.min(to_ms), to_ms }
    }

    /// Adds this gap to a list with one gap per cause, which keeps the list small.
    pub(crate) fn add_to(self, gaps: &mut Vec<Self>) {
        match gaps.iter_mut().find(|gap| gap.cause == self.cause) {
            Some(gap) => (gap.from_ms, gap.to_ms) = (gap.from_ms.min(self.from_ms), gap.to_ms.max(self.to_ms)),
            None => gaps.push(self),
        }
    }

    pub(crate) fn describe(&self, node: u64) -> String {
        let why = match self.cause() {
            GapCause::Damaged => "a file of its history is damaged",
            GapCause::QueueFull => "it could not write them fast enough",
            GapCause::WriteFailed => "it could not write to its disk",
            GapCause::Crash => "it did not stop cleanly",
        };
        let (from, to) = (Millis(self.from_ms).rfc3339_seconds(), Millis(self.to_ms).plus(999).rfc3339_seconds());
        format!("node {node} may lack records between {from} and {to}, because {why}")
    }
}

/// One event in a block, borrowed so that a search can reject it without copying.
#[derive(Clone, Copy)]
pub(crate) struct Listed<'a> {
    pub(crate) with: &'a Arrivals,
    pub(crate) id: &'a [u8],
    kept: Option<&'a KeptEvent>,
}

impl Listed<'_> {
    pub(crate) fn bus(&self) -> u64 {
        self.kept.map_or(self.with.bus, |kept| kept.event.bus)
    }

    pub(crate) fn is_invalid(&self) -> bool {
        let stamp = self.kept.and_then(|kept| kept.event.stamp.as_ref());
        !violation(stamp, &self.with.refusal_code, &self.with.refusal_message).is_empty()
    }

    pub(crate) fn position(&self) -> Position {
        let (sequence, arrival) = self.kept.map_or((0, self.id), |kept| (kept.sequence, &kept.event.arrival_id[..]));
        Position::new(self.with.received_ms, self.with.group, sequence, arrival)
    }
}

impl Block {
    pub(crate) fn events(&self) -> impl DoubleEndedIterator<Item = Listed<'_>> {
        self.arrivals.iter().flat_map(|with| {
            let kept = with.events.iter().map(move |kept| Listed { with, id: &kept.event.event_id, kept: Some(kept) });
            kept.chain(with.bare_ids.chunks(16).map(move |id| Listed { with, id, kept: None }))
        })
    }

    /// The number of events, attempts, ends and steps of messages.
    pub(crate) fn count(&self) -> u64 {
        let progress: usize = self.progress.iter().map(|of| of.attempts.len() + of.ends.len()).sum();
        (self.events().count() + progress + self.messages.iter().map(MessageSteps::count).sum::<usize>()) as u64
    }

    /// Returns the record of one of this block's events, without attempts and ends.
    pub(crate) fn record(&self, listed: Listed<'_>, node: u64) -> EventRecord {
        let (with, id) = (listed.with, Bytes::copy_from_slice(listed.id));
        let bare = EventRecord {
            event_id: id.clone(),
            arrival_id: id,
            bus: listed.bus(),
            received_ms: with.received_ms,
            origin: with.origin.clone(),
            node,
            group: with.group,
            control_index: with.control_index,
            refusal_code: with.refusal_code.clone(),
            refusal_message: with.refusal_message.clone(),
            ..EventRecord::default()
        };
        let Some(KeptEvent { sequence, event, skip, targets }) = listed.kept else { return bare };
        let name = |uid: &u64| {
            let found = self.names.binary_search_by_key(uid, |name| name.uid).ok().and_then(|at| self.names.get(at));
            found.cloned().unwrap_or_else(|| TargetName { uid: *uid, ..TargetName::default() })
        };
        EventRecord {
            arrival_id: event.arrival_id.clone(),
            sequence: *sequence,
            stamp: event.stamp.clone(),
            control_index: event.stamp.as_ref().map_or(with.control_index, |stamp| stamp.control_index),
            skip: skip.clone(),
            frame: event.frame.clone(),
            targets: targets.iter().map(name).collect(),
            ..bare
        }
    }
}
