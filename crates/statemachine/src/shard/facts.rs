//! What an entry did to events, as apply reports it on every replica. The history of events is made from this.

use std::collections::BTreeMap;

use crate::codec::shard::{Attempt, Attribute, Event, FinalStatus, Kind, Origin, OriginKind, OutcomeRow};
use crate::shard::message_steps::{MessageSteps, StepKind};
use crate::shard::messages::Message;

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
    /// Something happened to messages in a queue.
    Messages(Box<MessageSteps>),
    /// A queue got messages.
    Enqueued {
        /// The queue's uid.
        queue: u64,
        /// How many.
        count: u64,
    },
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
    pub attributes: Vec<Attribute>,
}

/// Collects the facts of one entry.
#[derive(Default)]
pub(super) struct Facts {
    list: Vec<Fact>,
    /// The origin of the current command's events, until it stores the first.
    origin: Option<Origin>,
    /// The position of the fact that holds the current command's events.
    stored_at: Option<usize>,
    /// How many events the current command is expected to store.
    expected_events: usize,
    /// The new messages of each queue.
    enqueued: BTreeMap<u64, u64>,
}

impl Facts {
    /// Starts a command.
    pub(super) fn begin(&mut self, kind: &Kind) {
        self.stored_at = None;
        self.expected_events = if let Kind::Append(append) = kind { append.events.len() } else { 1 };
        self.origin = match kind {
            Kind::Append(append) => append.origin.clone(),
            Kind::AppendTransfer(transfer) => transfer.origin.clone(),
            Kind::Redeliver(it) if it.is_release => Some(Origin::of(OriginKind::Release, String::new())),
            Kind::Redeliver(_) => Some(Origin::of(OriginKind::Redrive, String::new())),
            Kind::AdvanceReplay(step) => Some(Origin::of(OriginKind::Replay, step.replay.to_string())),
            Kind::Attempts(attempts) => return self.list.push(Fact::Attempted(attempts.attempts.clone())),
            _ => None,
        };
    }

    pub(super) fn stored(&mut self, at_ms: u64, event: StoredFact) {
        if let Some(Fact::Stored { events, .. }) = self.stored_at.and_then(|at| self.list.get_mut(at)) {
            return events.push(event);
        }
        self.stored_at = Some(self.list.len());
        let mut events = Vec::with_capacity(self.expected_events);
        events.push(event);
        self.list.push(Fact::Stored { at_ms, origin: self.origin.take().unwrap_or_default(), events });
    }

    pub(super) fn ended(&mut self, sequence: u64, target: u64, end: &OutcomeRow) {
        let (at_ms, status, reason) = (end.at_ms, end.terminal(), end.reason.clone());
        self.list.push(Fact::Ended(EndedFact { at_ms, sequence, target, status, reason, letter: None }));
    }

    /// Adds a message to the last step if that is like `step`, and else to a new one.
    pub(super) fn message(&mut self, at_ms: u64, message: &Message, step: MessageSteps) {
        let is_counted = matches!(step.kind(), StepKind::ReturnedUnread | StepKind::Failed | StepKind::DeadLettered);
        if !matches!(self.list.last(), Some(Fact::Messages(last)) if last.continues_with(&step)) {
            self.list.push(Fact::Messages(Box::new(MessageSteps { at_ms, ..step })));
        }
        if let Some(Fact::Messages(steps)) = self.list.last_mut() {
            steps.ids.extend_from_slice(&message.id().0);
            steps
                .receive_counts
                .extend(is_counted.then(|| message.row.received.saturating_add(message.row.received_before)));
        }
    }

    pub(super) fn enqueued(&mut self, queue: u64) {
        *self.enqueued.entry(queue).or_default() += 1;
    }

    /// Adds a dead letter to the delivery that has just ended.
    pub(super) fn add_letter(&mut self, letter: LetterFact) {
        if let Some(Fact::Ended(ended)) = self.list.last_mut() {
            ended.letter = Some(Box::new(letter));
        }
    }

    pub(super) fn into_list(mut self) -> Vec<Fact> {
        self.list.extend(self.enqueued.into_iter().map(|(queue, count)| Fact::Enqueued { queue, count }));
        self.list
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::codec::shard::{Append, Attempts, Checkpoint, Command, DeadLetter, DirectTarget, Entry, Outcome, Stamp};
    use crate::overlay::{InMemory, Overlay};
    use crate::shard::apply;

    fn summary(fact: &Fact) -> String {
        match fact {
            Fact::Stored { origin, events, .. } => {
                format!("{} stored {:?}", origin.name, events.iter().map(|it| it.sequence).collect::<Vec<_>>())
            }
            Fact::Attempted(attempts) => format!("{} attempt", attempts.len()),
            Fact::Messages(steps) => format!("{steps:?}"),
            Fact::Enqueued { queue, count } => format!("{count} in queue {queue}"),
            Fact::Ended(end) => {
                let queue = end.letter.as_ref().map(|letter| letter.queue);
                format!("{} to {}: {:?} {queue:?}", end.sequence, end.target, end.status)
            }
        }
    }

    #[test]
    fn an_entry_reports_each_event_and_each_end_once() {
        let direct = [DirectTarget { target: 11, queue: 5, rule: 3 }].into();
        let (id, stamp) = (Bytes::from_static(&[7; 16]), Some(Stamp { rules: [3].into(), direct, ..Stamp::default() }));
        let event = Event { event_id: id.clone(), arrival_id: id, bus: 2, stamp, frame: Bytes::from_static(&[9; 40]) };
        let origin = Some(Origin::of(OriginKind::Put, "shop".to_owned()));
        let delivered =
            Outcome { sequence: 1, target: 12, terminal: FinalStatus::Delivered.into(), ..Outcome::default() };
        let letter = DeadLetter { sequence: 2, target: 12, queue: 6, ..DeadLetter::default() };
        let kinds = [
            Kind::Append(Append { events: vec![event; 2], token: None, origin, guards: None, defers_index: false }),
            Kind::Attempts(Attempts { attempts: vec![Attempt::default()] }),
            Kind::Checkpoint(Checkpoint { watermark: 1, outcomes: vec![delivered; 2] }),
            Kind::DeadLetter(letter.clone()),
            Kind::DeadLetter(letter),
        ];
        let entry = Entry { commands: kinds.map(|kind| Command { kind: Some(kind) }).to_vec(), ..Entry::default() };
        let rows = InMemory::default();
        let facts = apply(&mut Overlay::over(&rows), 1, &entry).unwrap().facts;
        let expected = [
            "shop stored [1, 2]",
            "1 to 11: Delivered None",
            "2 to 11: Delivered None",
            "1 attempt",
            "1 to 12: Delivered None",
            "2 to 12: DeadLettered Some(6)",
            "2 in queue 5",
            "1 in queue 6",
        ];
        assert_eq!(facts.iter().map(summary).collect::<Vec<_>>(), expected);
    }
}
