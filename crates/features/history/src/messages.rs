//! Puts the steps of one delivery's message in order, and says what they mean for the event.

use std::collections::BTreeSet;

use prost::Message;

use bascule_model::id::{ArrivalId, DeliveryId};
use bascule_model::uid::Uid;
use bascule_statemachine::shard::message_steps::{MessageSteps, StepKind};
use bascule_view::View;

use crate::record::{EventRecord, Outcome};

/// How many of a message's first and last steps are kept.
const KEPT_STEPS: (usize, usize) = (5, 20);

/// One step of the message of one target. After a move task, that is the message which replaced it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MessageRecord {
    /// The target's uid.
    #[prost(uint64, tag = "1")]
    pub target: u64,
    /// How many move tasks came before.
    #[prost(uint32, tag = "2")]
    pub moves: u32,
    /// The step, with only this message.
    #[prost(message, required, tag = "3")]
    pub step: MessageSteps,
}

impl MessageRecord {
    /// A node times a receive by its own clock, so the count of receives decides first. A step without one is the last.
    fn position(&self) -> impl Ord + use<> {
        let Self { target, moves, step } = self;
        let after_receive = step.kind().max(StepKind::ReturnedUnread);
        (
            *target,
            *moves,
            step.receive_counts.first().copied().unwrap_or(u32::MAX),
            after_receive,
            step.at_ms,
            step.kind,
        )
    }
}

/// Sorts the steps of all targets, and removes repeats and surplus steps.
pub(crate) fn normalize(all: &mut Vec<MessageRecord>) {
    all.sort_by_key(MessageRecord::position);
    all.dedup();
    // A node also takes back receives that never reached a client, and nobody needs to see those.
    all.dedup_by(|next, before| {
        next.step.kind() == StepKind::ReturnedUnread
            && (before.step.kind(), &before.step.ids, &before.step.receive_counts)
                != (StepKind::Received, &next.step.ids, &next.step.receive_counts)
    });
    let (first, last) = KEPT_STEPS;
    let kept = all.chunk_by(|a, b| a.target == b.target).flat_map(|steps| {
        let steps = &steps[usize::from(steps[0].step.kind() == StepKind::ReturnedUnread)..];
        steps
            .iter()
            .enumerate()
            .filter(move |(at, _)| *at < first || at + last >= steps.len())
            .map(|(_, it)| it.clone())
    });
    *all = kept.collect();
}

/// Returns the queues in the account of the events' bus that can have their messages.
pub(crate) fn queues_of(view: &View, records: &[EventRecord]) -> BTreeSet<u64> {
    let account = records.first().and_then(|record| view.bus_by_uid(Uid(record.bus))).map(|bus| bus.account);
    let targets: BTreeSet<u64> = records.iter().flat_map(|record| &record.targets).map(|target| target.uid).collect();
    let of_targets = targets.into_iter().filter_map(|uid| view.queue_of(&view.lane(Uid(uid))?.target.arn));
    // These are known also after their target was removed.
    let direct = records.iter().flat_map(|record| &record.stamp).flat_map(|stamp| &stamp.direct);
    let mut queues = BTreeSet::new();
    for first in of_targets.chain(direct.filter_map(|direct| view.queue_by_uid(Uid(direct.queue)))) {
        let mut next = Some(first);
        while let Some(queue) = next.filter(|queue| Some(queue.account) == account && queues.insert(queue.uid.0)) {
            next = queue.settings.redrive.as_ref().and_then(|redrive| view.queue_of(&redrive.to));
        }
    }
    queues
}

impl EventRecord {
    /// The id that the message for a target has, if the target is a queue.
    pub(crate) fn message_id(&self, target: u64) -> Option<DeliveryId> {
        Some(DeliveryId::of(ArrivalId::from_slice(&self.arrival_id)?, Uid(target)))
    }

    pub(crate) fn steps_of(&self, target: u64) -> impl DoubleEndedIterator<Item = &MessageSteps> {
        self.messages.iter().filter(move |it| it.target == target).map(|it| &it.step)
    }

    /// The last step that decides what became of a target's message.
    pub(crate) fn deciding_step(&self, target: u64) -> Option<&MessageSteps> {
        // Whoever reads a dead-letter queue does not do the work that failed.
        let mut deciding: Option<&MessageSteps> = None;
        for step in
            self.steps_of(target).filter(|it| !matches!(it.kind(), StepKind::Received | StepKind::ReturnedUnread))
        {
            let is_dead = deciding.is_some_and(|it| it.kind() == StepKind::DeadLettered);
            if !(is_dead && matches!(step.kind(), StepKind::Deleted | StepKind::Purged | StepKind::Failed)) {
                deciding = Some(step);
            }
        }
        deciding
    }

    /// The outcome of a delivery that its target has accepted.
    pub(crate) fn outcome_in_queue(&self, target: u64) -> Outcome {
        match self.deciding_step(target).map(MessageSteps::kind) {
            Some(StepKind::Failed) => Outcome::Retrying,
            Some(StepKind::DeadLettered) => Outcome::DeadLettered,
            Some(StepKind::Expired) => Outcome::Dropped,
            Some(StepKind::Purged) => Outcome::Cancelled,
            _ => Outcome::Delivered,
        }
    }
}

#[cfg(test)]
mod tests {
    use StepKind::{DeadLettered, Deleted, Expired, Failed, Moved, Purged, Received, ReturnedUnread};

    use super::*;

    /// The kind, the number of earlier moves, the receive count, and the time.
    type Given = (StepKind, u32, Option<u32>, u64);

    fn record(steps: &[Given]) -> EventRecord {
        let of = |&(kind, moves, count, at_ms): &Given| {
            let step = MessageSteps { at_ms, receive_counts: count.into_iter().collect(), ..MessageSteps::of(kind, 5) };
            MessageRecord { target: 1, moves, step }
        };
        // Every replica reports the steps.
        let mut messages = steps.iter().chain(steps).rev().map(of).collect();
        normalize(&mut messages);
        EventRecord { messages, ..EventRecord::default() }
    }

    #[test]
    fn steps_are_ordered_although_clocks_differ_and_the_last_decides() {
        let (received, failed, dead) =
            ((Received, 0, Some(1), 90), (Failed, 0, Some(1), 20), (DeadLettered, 0, Some(1), 20));
        let cases: [(&[Given], Outcome); 9] = [
            (&[], Outcome::Delivered),
            (&[received, (Deleted, 0, None, 20)], Outcome::Delivered),
            (&[received, failed, (Received, 0, Some(2), 5)], Outcome::Retrying),
            (&[received, failed, (Deleted, 0, None, 30)], Outcome::Delivered),
            (&[received, failed, dead], Outcome::DeadLettered),
            (&[received, dead, (Received, 0, Some(2), 30), (Deleted, 0, None, 40)], Outcome::DeadLettered),
            (&[received, dead, (Expired, 0, None, 40)], Outcome::Dropped),
            (&[received, dead, (Moved, 0, None, 40), (Received, 1, Some(1), 50)], Outcome::Delivered),
            (&[received, (ReturnedUnread, 0, Some(1), 95), (Purged, 0, None, 99)], Outcome::Cancelled),
        ];
        for (steps, expected) in cases {
            let record = record(steps);
            let kinds: Vec<_> = record.steps_of(1).map(MessageSteps::kind).collect();
            assert_eq!(kinds, steps.iter().map(|it| it.0).collect::<Vec<_>>());
            assert_eq!(record.outcome_in_queue(1), expected, "{steps:?}");
        }
    }

    #[test]
    fn receives_that_no_client_got_and_surplus_steps_are_left_out() {
        assert_eq!(record(&[(ReturnedUnread, 0, Some(1), 1), (ReturnedUnread, 0, Some(1), 2)]).messages, []);
        let many: Vec<Given> = (1..=100).map(|count| (Received, 0, Some(count), 0)).collect();
        let counts: Vec<u32> = record(&many).steps_of(1).map(|it| it.receive_counts[0]).collect();
        assert_eq!(counts, (1..=5).chain(81..=100).collect::<Vec<_>>());
    }
}
