//! Explains what became of an event's message after a built-in queue got it.

use bascule_api::time::timestamp;
use bascule_api::v1::{Diagnosis, DiagnosisReason as Reason, EventOutcome, MessageStep, MessageStepKind};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::shard::message_steps::{MessageSteps, StepKind};
use bascule_view::View;

use super::reasons::{Names, labelled};
use crate::record::EventRecord;

/// The message of one target.
pub(super) struct InQueue<'a> {
    pub(super) view: &'a View,
    pub(super) record: &'a EventRecord,
    pub(super) target: u64,
}

impl InQueue<'_> {
    fn steps(&self) -> impl DoubleEndedIterator<Item = &MessageSteps> {
        self.record.steps_of(self.target)
    }

    fn name_of(&self, queue: u64) -> &str {
        self.view.queue_by_uid(Uid(queue)).map_or("", |queue| queue.settings.name.as_str())
    }

    pub(super) fn to_api(&self) -> Vec<MessageStep> {
        let step = |it: &MessageSteps| MessageStep {
            time: Some(timestamp(Millis(it.at_ms))),
            kind: kind_to_api(it.kind()).into(),
            queue_name: self.name_of(it.queue).to_owned(),
            consumer: it.consumer.clone(),
            error: it.error.clone(),
            retry_time: (it.retry_ms > 0).then(|| timestamp(Millis(it.retry_ms))),
            destination_queue_name: self.name_of(it.to_queue).to_owned(),
        };
        self.steps().map(step).collect()
    }

    /// The count of the message as it is now, and of each that a move task replaced.
    fn receive_counts(&self) -> Vec<u32> {
        let mut counts = vec![0];
        for step in self.steps() {
            match (step.kind(), step.receive_counts.first(), counts.last_mut()) {
                (StepKind::Moved, ..) => counts.push(0),
                (kind, Some(count), Some(last)) => {
                    *last = count.saturating_sub((kind == StepKind::ReturnedUnread).into())
                }
                _ => {}
            }
        }
        counts
    }

    pub(super) fn receive_count(&self) -> u32 {
        self.receive_counts().into_iter().fold(0, u32::saturating_add)
    }

    /// Returns `None` if the history has no step of the message.
    pub(super) fn diagnosis(&self, names: Names<'_>) -> Option<Diagnosis> {
        let (last, deciding) = (self.steps().next_back()?, self.record.deciding_step(self.target));
        let count = self.receive_counts().pop().unwrap_or_default();
        let since = if self.steps().any(|it| it.kind() == StepKind::Moved) { " since it was moved" } else { "" };
        let received = match count {
            0 => format!("No receive of it is recorded{since}."),
            1 => format!("It was received once{since}."),
            _ => format!("It was received {count} times{since}."),
        };
        let error =
            self.steps().rev().take_while(|it| it.kind() != StepKind::Moved).find(|it| it.kind() == StepKind::Failed);
        let error = error.map_or_else(String::new, |failed| labelled("Last error", "", &failed.error));
        let place =
            if matches!(last.kind(), StepKind::DeadLettered | StepKind::Moved) { last.to_queue } else { last.queue };
        let queue = self.name_of(place);
        let say =
            |outcome, reason, detail: String| Names { queue, ..names }.diagnosis(outcome, reason, detail.trim_end());
        let delivered =
            |detail| Diagnosis { advice: String::new(), ..say(EventOutcome::Delivered, Reason::Delivered, detail) };
        Some(match deciding.map(MessageSteps::kind) {
            Some(StepKind::Deleted) if count > 1 && error.is_empty() => Diagnosis {
                advice: format!(
                    "It came again without a reported error, so its work may have been done more than once. \
                     `bascule queue status {queue}` says whether jobs outlast the visibility timeout."
                ),
                ..delivered(format!("A consumer has deleted its message. {received}"))
            },
            Some(StepKind::Deleted) => delivered(format!("A consumer has deleted its message. {received}")),
            Some(StepKind::Expired) => {
                say(EventOutcome::Dropped, Reason::MessageExpired, format!("{received} {error}"))
            }
            Some(StepKind::Purged) => say(EventOutcome::Cancelled, Reason::MessagePurged, received),
            Some(StepKind::DeadLettered) if matches!(last.kind(), StepKind::Deleted | StepKind::Purged) => {
                let detail = format!("{received} It was then deleted from the dead-letter queue. {error}");
                let advice = "To process the event, put it again, or replay it from an archive.".to_owned();
                Diagnosis { advice, ..say(EventOutcome::DeadLettered, Reason::MessageDeadLettered, detail) }
            }
            _ if queue.is_empty() => say(EventOutcome::Cancelled, Reason::QueueDeleted, format!("{received} {error}")),
            Some(StepKind::DeadLettered) => {
                let error = if error.is_empty() {
                    "No consumer reported an error: it has crashed, timed out, or done the work without deleting the \
                     message. In the last case, sending the message back repeats the work."
                } else {
                    &error
                };
                say(
                    EventOutcome::DeadLettered,
                    Reason::MessageDeadLettered,
                    format!("It is in `{queue}`. {received} {error}"),
                )
            }
            Some(StepKind::Failed) => say(EventOutcome::Retrying, Reason::HandlerFailed, format!("{received} {error}")),
            _ if count > 1 => say(EventOutcome::Retrying, Reason::MessageNotDeleted, received),
            _ => Diagnosis {
                advice: format!("`bascule queue status {queue}` says whether the queue's consumers are stuck or slow."),
                ..delivered(format!("Its message in `{queue}` is not deleted yet. {received}"))
            },
        })
    }
}

const fn kind_to_api(kind: StepKind) -> MessageStepKind {
    match kind {
        StepKind::Received => MessageStepKind::Received,
        StepKind::ReturnedUnread => MessageStepKind::ReturnedUnread,
        StepKind::Failed => MessageStepKind::Failed,
        StepKind::DeadLettered => MessageStepKind::DeadLettered,
        StepKind::Deleted => MessageStepKind::Deleted,
        StepKind::Expired => MessageStepKind::Expired,
        StepKind::Purged => MessageStepKind::Purged,
        StepKind::Moved => MessageStepKind::Moved,
    }
}
