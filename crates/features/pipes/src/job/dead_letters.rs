//! Sends the records whose retries have ended to the pipe's dead-letter queue.

use bascule_statemachine::codec::payload::{MessageAttribute, Payload};
use bascule_targets::source::{Content, Record};

use crate::item::Item;
use crate::job::{Blocked, Sent, Setback, Work};
use crate::retries::Failure;
use crate::window::Done;

impl Work<'_> {
    /// Replaces the results of the records that it moves, and returns their positions and errors. One that follows a
    /// failure in its group stays.
    pub(super) async fn move_dead_letters(&self, results: &mut [Sent]) -> Vec<(usize, String)> {
        let Some(retries) = self.pipe.settings.retries else { return Vec::new() };
        let (mut moved, mut failed_group) = (Vec::new(), None);
        for (at, (open, result)) in self.job.records.iter().zip(results).enumerate() {
            let record = &open.record;
            // A letter without the content would lose it.
            if let (Err(Setback::Failed(failure)), Content::Read { .. }) = (&mut *result, &record.content)
                && failed_group != Some(&record.group)
                && (failure.is_permanent || (self.job.failures >= retries && self.job.records.len() == 1))
            {
                match self.send_letter((at, record), failure).await {
                    Ok(()) => {
                        moved.push((at, std::mem::take(&mut failure.why)));
                        *result = Ok(Done::DeadLetter);
                    }
                    Err(why) => failure.why = format!("{}. The dead-letter queue did not take it: {why}", failure.why),
                }
            }
            if result.is_err() {
                failed_group = Some(&record.group);
            }
        }
        moved
    }

    async fn send_letter(&self, (at, record): (usize, &Record), failure: &Failure) -> Result<(), String> {
        let interrupted = || "the pipe has changed".to_owned();
        let queue = self.permits.dead_letters.as_ref().ok_or_else(interrupted)?.as_ref().map_err(Clone::clone)?;
        let item = Item::of_record(at, record);
        let attributes = [
            ("ERROR_MESSAGE", failure.why.clone()),
            ("PIPE_ARN", self.pipe.arn_text().to_owned()),
            ("RECORD_NAME", record.name.clone()),
            ("RETRY_ATTEMPTS", self.job.failures.to_string()),
        ];
        let attributes = attributes.map(|(name, value)| MessageAttribute {
            name: name.to_owned(),
            data_type: "String".to_owned(),
            value: value.into(),
        });
        let payload = Payload { body: item.original().into(), attributes: attributes.into(), ..Payload::default() };
        self.call(queue, &[item], payload, None).await.map_err(|setback| match setback {
            Setback::Failed(Failure { why, .. }) | Setback::Blocked(Blocked { why: Some(why), .. }) => why,
            _ => interrupted(),
        })
    }
}
