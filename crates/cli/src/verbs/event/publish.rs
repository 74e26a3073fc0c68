//! Publishes batches concurrently and records the result of each entry.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io::BufRead;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::task::Poll;

use bascule_api::client::retry::Repeat;
use bascule_api::error::Error as Failure;
use bascule_api::reasons::Reason;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry, PutEventsResponse};
use tonic::Code;

use crate::entries::{self, Entry, Gather};
use crate::error::{Error, Intent};
use crate::explain::{Exit, explain};
use crate::inputs::events::{self, Origin};
use crate::inputs::{Problem, json};
use crate::link::{Link, Manner};
use crate::output::event::{Fate, Report};
use crate::verbs::Outcome;
use crate::verbs::event::progress::Progress;

/// The options for publishing.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of concurrent requests.
    pub in_flight_count: u8,
    /// Validate without publishing.
    pub validate_only: bool,
    /// The minimum control index of the view that routes the events.
    pub min_control_index: u64,
    /// Keep the ids of accepted entries.
    pub keep_ids: bool,
}

/// Reads a file's entries on demand and groups them into batches.
pub struct Feed {
    path: PathBuf,
    events: events::Events,
    /// The entry at which reading stopped.
    unreadable: Option<(Origin, Problem)>,
    gather: Gather,
    ready: VecDeque<Vec<Entry>>,
    ended: bool,
}

impl Feed {
    /// Reads entries from `lines`. `path` is used in error messages.
    pub fn new(path: PathBuf, lines: Box<dyn BufRead>) -> Self {
        Self {
            path,
            events: events::Events::new(lines),
            unreadable: None,
            gather: Gather::default(),
            ready: VecDeque::new(),
            ended: false,
        }
    }

    /// The next put, or `None` at the end. The entries before an unreadable one are returned before the error.
    fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        while self.ready.is_empty() && !self.ended {
            match entries::next(&mut self.events) {
                Ok(Some(entry)) => self.ready.extend(self.gather.add(entry)),
                end => {
                    (self.ended, self.unreadable) = (true, end.err());
                    self.ready.extend(self.gather.rest());
                }
            }
        }
        match (self.ready.pop_front(), &self.unreadable) {
            (None, Some((_, problem))) => Err(problem.clone().in_file(&self.path, entries::FORM)),
            (put, _) => Ok(put),
        }
    }

    /// The first entry that was not sent, if any.
    fn left(&mut self) -> Option<Origin> {
        let first = |put: Vec<Entry>| put.first().map(|entry| entry.origin);
        let held = self.ready.pop_front().or_else(|| self.gather.rest()).and_then(first);
        let unreadable = self.unreadable.as_ref().map(|(origin, _)| *origin);
        held.or(unreadable).or((!self.ended).then(|| self.events.unread()))
    }
}

/// Publishes one entry.
///
/// # Errors
/// Fails if the whole request fails.
pub async fn one(link: &Link, wire: PutEventsRequestEntry, plan: Plan) -> Result<Outcome, Error> {
    let answer = put(link, vec![wire.clone()], plan).await?;
    let mut report = plan.report();
    record(&mut report, &[Entry { origin: 1.into(), wire }], Ok(answer));
    Ok(outcome(report, None))
}

/// Publishes all entries. Stops early on `stop`, or when a request fails for a reason other than its entries. Always
/// waits for the requests in flight.
pub async fn all(link: &Link, feed: Feed, plan: Plan, progress: &Progress, stop: impl Future<Output = ()>) -> Outcome {
    let desk = RefCell::new((feed, plan.report(), None::<Error>));
    let lanes = (0..plan.in_flight_count).map(|_| lane(link, &desk, plan, progress)).collect::<Vec<_>>();
    let mut lanes = pin!(together(lanes));
    tokio::select! {
        biased;
        () = &mut lanes => {}
        () = stop => {
            desk.borrow_mut().2.get_or_insert(Error::Stopped);
            lanes.as_mut().await;
        }
    }
    progress.clear();
    let (feed, report, trouble) = &mut *desk.borrow_mut();
    if trouble.is_some() {
        report.not_sent_from = feed.left();
    }
    outcome(std::mem::take(report), trouble.take())
}

impl Plan {
    fn report(self) -> Report {
        Report { keeps_ids: self.keep_ids, is_validated_only: self.validate_only, ..Report::default() }
    }
}

async fn lane(link: &Link, desk: &RefCell<(Feed, Report, Option<Error>)>, plan: Plan, progress: &Progress) {
    loop {
        let entries = {
            let (feed, _, trouble) = &mut *desk.borrow_mut();
            if trouble.is_some() {
                return;
            }
            match feed.next() {
                Ok(Some(entries)) => entries,
                Ok(None) => return,
                Err(error) => {
                    *trouble = Some(error);
                    return;
                }
            }
        };
        let wires = entries.iter().map(|entry| entry.wire.clone()).collect();
        let answer = put(link, wires, plan).await;
        let (feed, report, trouble) = &mut *desk.borrow_mut();
        if let Some(error) = record(report, &entries, answer) {
            // Keep the first error; concurrent failures usually have the same cause.
            trouble.get_or_insert(error);
        }
        progress.show(feed.events.read_bytes, report);
    }
}

/// Polls all futures on the current task, so that none outlives the command.
async fn together<F: Future<Output = ()>>(lanes: Vec<F>) {
    let mut open: Vec<Pin<Box<F>>> = lanes.into_iter().map(Box::pin).collect();
    poll_fn(|context| {
        open.retain_mut(|lane| lane.as_mut().poll(context).is_pending());
        if open.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn put(link: &Link, entries: Vec<PutEventsRequestEntry>, plan: Plan) -> Result<PutEventsResponse, Error> {
    let request = PutEventsRequest {
        entries,
        min_control_index: plan.min_control_index,
        request_id: link.request_id(None)?,
        validate_only: plan.validate_only,
    };
    // A retry could publish duplicates, so retry only when the response confirms that nothing was stored.
    let intent = if plan.validate_only { Intent::Read } else { Intent::Write };
    let manner = Manner { function: "put_events", intent, repeat: Repeat::IfRefused, request_id: None };
    let send = |request| {
        let mut stub = link.session.events();
        async move { stub.put_events(request).await }
    };
    link.call(manner, request, send).await
}

/// Records the results of one batch. Returns the error if publishing must stop.
fn record(report: &mut Report, entries: &[Entry], answer: Result<PutEventsResponse, Error>) -> Option<Error> {
    let error = match answer {
        Ok(answer) => {
            report.control_index = report.control_index.max(answer.control_index);
            let mut results = answer.entries.into_iter();
            for entry in entries {
                let fate = match results.next() {
                    Some(result) if result.error_code.is_empty() => Fate::Accepted { id: result.event_id },
                    Some(result) => failed(result.error_code, result.error_message, &entry.wire),
                    None => Fate::Unknown,
                };
                report.add(entry.origin, fate);
            }
            return None;
        }
        Err(error) => error,
    };
    let told = explain(&error);
    let fate = match told.exit {
        Exit::Unknown => Fate::Unknown,
        _ => {
            let fields = told.violations.iter().filter(|it| !told.why.contains(&it.description));
            let fields: Vec<_> = fields.map(|it| format!("; `{}`: {}", it.subject, it.description)).collect();
            Fate::Failed { code: told.code, message: told.why + &fields.concat() }
        }
    };
    for entry in entries {
        report.add(entry.origin, fate.clone());
    }
    (!is_about_entries(&error)).then_some(error)
}

/// The server rejects a malformed detail with EventBridge's fixed text, so the cause is added here.
fn failed(code: String, mut message: String, entry: &PutEventsRequestEntry) -> Fate {
    if code == Reason::EntryDetailMalformed.name()
        && let Some(problem) = json::object_problem(&entry.detail)
    {
        message = format!("{message} It must be a JSON object, such as {{\"id\":1}}. In the detail: {problem}.");
    }
    Fate::Failed { code, message }
}

/// Whether the batch was refused because of its entries, so that other batches may still succeed.
fn is_about_entries(error: &Error) -> bool {
    match error {
        Error::Call(failed) => match &failed.source {
            Failure::Refused(refusal) => matches!(refusal.reason.code(), Code::InvalidArgument | Code::OutOfRange),
            _ => false,
        },
        _ => false,
    }
}

fn outcome(report: Report, trouble: Option<Error>) -> Outcome {
    let exit = match &trouble {
        // Use the worst result of all batches, not the first failure.
        _ if report.unknown_count > 0 => Exit::Unknown,
        Some(error) => explain(error).exit,
        None if report.failed_count > 0 => Exit::Negative,
        None => Exit::Done,
    };
    Outcome { exit, trouble, ..Outcome::done(report.view()) }
}

#[cfg(test)]
mod tests;
