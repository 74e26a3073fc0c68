//! Takes the records of one job through the enrichment to the target, or else to the dead-letter queue.
//!
//! In: the records of one job, and what the pipe's role may do.
//! Out: what became of each record.
//! Never: confirming a record to its source.

mod answers;
mod bus;
mod calls;
mod dead_letters;

use crate::item::Item;
use crate::pipe::{Permits, Pipe};
use crate::retries::Failure;
use crate::settings::is_bus;
use crate::window::{Done, Job, Outcome, Verdict};

/// Why a whole pipe must pause. No record is at fault, so no attempt is counted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Blocked {
    /// `None` if a change has only interrupted a call.
    pub(crate) why: Option<String>,
    /// The pause that the target asked for.
    pub(crate) wait_ms: u64,
}

/// Why an item was not delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Setback {
    Failed(Failure),
    Blocked(Blocked),
    /// An earlier item was not delivered.
    NotTried,
}

impl Setback {
    /// For an item that lacks something which the pipe's settings need.
    const fn unusable(why: String) -> Self {
        Self::Failed(Failure::permanent(why))
    }

    const fn blocked(why: String) -> Self {
        Self::Blocked(Blocked { why: Some(why), wait_ms: 0 })
    }
}

type Sent = Result<Done, Setback>;

/// A job at work.
struct Work<'a> {
    pipe: &'a Pipe,
    permits: &'a Permits,
    job: &'a Job,
}

/// What a job has done.
pub(crate) struct Ended {
    /// One for each record.
    pub(crate) outcomes: Vec<Outcome>,
    /// Set if the pipe must pause.
    pub(crate) blocked: Option<Blocked>,
    /// The position and the error of each record that went to the dead-letter queue.
    pub(crate) dead_letters: Vec<(usize, String)>,
}

pub(crate) async fn run(pipe: &Pipe, permits: &Permits, job: &Job) -> Ended {
    let work = Work { pipe, permits, job };
    let (mut results, mut items, mut failed_group) = (Vec::with_capacity(job.records.len()), Vec::new(), None);
    for (at, open) in job.records.iter().enumerate() {
        results.push(match &open.verdict {
            _ if failed_group == Some(&open.record.group) => Err(Setback::NotTried),
            Verdict::Confirm(done) => Ok(*done),
            Verdict::Fail(why) => {
                failed_group = Some(&open.record.group);
                Err(Setback::unusable(why.clone()))
            }
            Verdict::Send => {
                items.push(Item::of_record(at, &open.record));
                // It stays so if the enrichment answers nothing.
                Ok(Done::Filtered)
            }
        });
    }
    let sent: Vec<usize> = items.iter().filter_map(|item| item.owner).collect();
    for (owner, result) in work.deliver(items).await {
        let owners = owner.as_ref().map_or(&sent[..], std::slice::from_ref);
        for at in owners {
            results[*at] = combined(&results[*at], &result, owners.len() > 1);
        }
    }
    let dead_letters = Box::pin(work.move_dead_letters(&mut results)).await;
    let mut pause = None;
    let outcomes = results.into_iter().map(|result| match result {
        Ok(done) => Outcome::Done(done),
        Err(Setback::Failed(failure)) => Outcome::Failed(failure),
        Err(Setback::NotTried) => Outcome::NotTried,
        Err(Setback::Blocked(blocked)) => {
            pause = Some(blocked);
            Outcome::NotTried
        }
    });
    Ended { outcomes: outcomes.collect(), blocked: pause, dead_letters }
}

/// Adds the result of one more item to that of its record. If it `is_shared`, it is not known which record is at fault.
fn combined(so_far: &Sent, next: &Sent, is_shared: bool) -> Sent {
    match (so_far, next) {
        (Err(Setback::Failed(_) | Setback::Blocked(_)), _) | (Err(Setback::NotTried), Ok(_)) => so_far.clone(),
        (_, Err(Setback::Failed(failure))) if is_shared => {
            Err(Setback::Failed(Failure { is_permanent: false, ..failure.clone() }))
        }
        (Ok(Done::Delivered), Ok(_)) => Ok(Done::Delivered),
        _ => next.clone(),
    }
}

impl<'a> Work<'a> {
    /// Returns results, each for the record at a position of the job, or for all that were to be sent.
    async fn deliver(&self, mut items: Vec<Item<'a>>) -> Vec<(Option<usize>, Sent)> {
        let (settings, mut results) = (&self.pipe.settings, Vec::with_capacity(items.len()));
        if let Some(enrichment) = settings.enrichment.as_ref().zip(self.permits.enrichment.as_ref()) {
            items = match Box::pin(self.enrich(enrichment, &items)).await {
                Ok(items) => items,
                Err(setback) => return vec![(None, Err(setback))],
            };
        }
        let target = (&settings.target, &self.permits.target);
        if items.is_empty() {
            return results;
        } else if settings.target.takes_array {
            return Box::pin(self.send_array(target, &items)).await;
        } else if is_bus(&settings.target.arn) && self.permits.target.lane.target.local_arn().is_some() {
            return items.iter().map(|item| item.owner).zip(Box::pin(self.put(&items)).await).collect();
        }
        let mut failed_group = None;
        for item in &items {
            // Items that stand for all records have one group.
            let group = Some(item.owner.map(|at| &self.job.records[at].record.group));
            let result = if failed_group == group {
                Err(Setback::NotTried)
            } else {
                Box::pin(self.send_one(target, item)).await
            };
            if result.is_err() {
                failed_group = group;
            }
            results.push((item.owner, result));
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_done_only_if_all_its_items_are() {
        let failed = |is_permanent| Err(Setback::Failed(Failure { why: String::new(), is_permanent, wait_ms: 0 }));
        for (so_far, next, is_shared, expected) in [
            (Ok(Done::Filtered), Ok(Done::Unmatched), false, Ok(Done::Unmatched)),
            (Ok(Done::Delivered), Ok(Done::Unmatched), false, Ok(Done::Delivered)),
            (Ok(Done::Delivered), failed(true), false, failed(true)),
            (Ok(Done::Delivered), failed(true), true, failed(false)),
            (failed(false), Ok(Done::Delivered), false, failed(false)),
            (failed(false), Err(Setback::NotTried), false, failed(false)),
            (Err(Setback::NotTried), Ok(Done::Delivered), false, Err(Setback::NotTried)),
            (Err(Setback::NotTried), failed(false), false, failed(false)),
        ] {
            assert_eq!(combined(&so_far, &next, is_shared), expected, "{so_far:?} {next:?}");
        }
    }
}
