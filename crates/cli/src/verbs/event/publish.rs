//! Publishes batches concurrently and records the result of each entry.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::future::{Future, poll_fn};
use std::io::BufRead;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::task::Poll;

use tokio::sync::Mutex;
use tonic::Code;

use bascule_api::error::Error as Failure;
use bascule_api::reasons::Reason;
use bascule_api::trace::TraceContext;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry, PutEventsResponse, PutEventsResultEntry};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{Exit, explain};
use bascule_cli_io::inputs::events::{self, Origin};
use bascule_cli_io::inputs::{Problem, json};
use bascule_cli_io::output::event::{PublishReport, PublishResult};

use crate::entries::{self, EntryBatcher, NumberedEntry};
use crate::verbs::CliOutcome;
use crate::verbs::event::progress::PublishProgress;

/// The options for publishing.
#[derive(Debug, Clone, Copy)]
pub struct PublishOptions {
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
pub struct BatchReader {
    path: PathBuf,
    events: events::Events,
    /// The entry at which reading stopped.
    unreadable: Option<(Origin, Problem)>,
    gather: EntryBatcher,
    ready: VecDeque<Vec<NumberedEntry>>,
    ended: bool,
    trace: Option<TraceContext>,
}

impl BatchReader {
    /// Reads entries from `lines`. `path` is used in error messages.
    pub fn new(path: PathBuf, lines: Box<dyn BufRead>) -> Self {
        Self {
            path,
            events: events::Events::new(lines),
            unreadable: None,
            gather: EntryBatcher::default(),
            ready: VecDeque::new(),
            ended: false,
            trace: None,
        }
    }

    /// Gives a trace context to the entries that have none.
    #[must_use]
    pub fn with_trace(self, trace: Option<TraceContext>) -> Self {
        Self { trace, ..self }
    }

    /// Returns the next batch, or `None` at the end. If an entry is unreadable, the preceding entries are returned
    /// first, then the error.
    fn next(&mut self) -> Result<Option<Vec<NumberedEntry>>, Error> {
        while self.ready.is_empty() && !self.ended {
            match entries::next(&mut self.events) {
                Ok(Some(mut entry)) => {
                    if let Some(context) = &self.trace {
                        entry.wire.inherit_trace(context);
                    }
                    self.ready.extend(self.gather.add(entry));
                }
                end => {
                    (self.ended, self.unreadable) = (true, end.err());
                    self.ready.extend(self.gather.flush());
                }
            }
        }
        match (self.ready.pop_front(), &self.unreadable) {
            (None, Some((_, problem))) => Err(problem.clone().in_file(&self.path, entries::FORM)),
            (put, _) => Ok(put),
        }
    }

    /// The first entry that was not sent, if any.
    fn first_unsent_line(&mut self) -> Option<Origin> {
        let first = |put: Vec<NumberedEntry>| put.first().map(|entry| entry.origin);
        let held = self.ready.pop_front().or_else(|| self.gather.flush()).and_then(first);
        let unreadable = self.unreadable.as_ref().map(|(origin, _)| *origin);
        held.or(unreadable).or((!self.ended).then(|| self.events.unread()))
    }
}

/// Publishes one entry.
///
/// # Errors
/// Fails if the whole request fails.
pub async fn one(client: &ApiClient, wire: PutEventsRequestEntry, plan: PublishOptions) -> Result<CliOutcome, Error> {
    let response = put(client, vec![wire.clone()], plan).await?;
    let mut report = plan.report();
    record(&mut report, &[NumberedEntry { origin: 1.into(), wire }], Ok(response));
    Ok(outcome(report, None))
}

/// Publishes all entries. Stops early on `stop`, or when a request fails for a reason other than its entries. Always
/// waits for the requests in flight.
pub async fn all(
    client: &ApiClient,
    feed: BatchReader,
    plan: PublishOptions,
    progress: &PublishProgress,
    stop: impl Future<Output = ()>,
) -> CliOutcome {
    let state = RefCell::new((feed, plan.report(), None::<Error>));
    let keys = Mutex::default();
    let workers = (0..plan.in_flight_count).map(|_| worker(client, &state, &keys, plan, progress)).collect::<Vec<_>>();
    let mut workers = pin!(run_concurrently(workers));
    tokio::select! {
        biased;
        () = &mut workers => {}
        () = stop => {
            state.borrow_mut().2.get_or_insert(Error::Stopped);
            workers.as_mut().await;
        }
    }
    progress.clear();
    let (feed, report, stop_error) = &mut *state.borrow_mut();
    if stop_error.is_some() {
        report.not_sent_from = feed.first_unsent_line();
    }
    outcome(std::mem::take(report), stop_error.take())
}

impl PublishOptions {
    fn report(self) -> PublishReport {
        PublishReport { keeps_ids: self.keep_ids, is_validated_only: self.validate_only, ..PublishReport::default() }
    }
}

async fn worker(
    client: &ApiClient,
    state: &RefCell<(BatchReader, PublishReport, Option<Error>)>,
    keys: &Mutex<Keys>,
    plan: PublishOptions,
    progress: &PublishProgress,
) {
    loop {
        let entries = {
            let (feed, _, stop_error) = &mut *state.borrow_mut();
            if stop_error.is_some() {
                return;
            }
            match feed.next() {
                Ok(Some(entries)) => entries,
                Ok(None) => return,
                Err(error) => {
                    *stop_error = Some(error);
                    return;
                }
            }
        };
        let wires = entries.iter().map(|entry| entry.wire.clone()).collect();
        let response = put_in_order(client, wires, plan, keys).await;
        let (feed, report, stop_error) = &mut *state.borrow_mut();
        if let Some(error) = record(report, &entries, response) {
            // Keep the first error; concurrent failures usually have the same cause.
            stop_error.get_or_insert(error);
        }
        progress.show(feed.events.read_bytes, report);
    }
}

/// Polls all futures on the current task, so that none outlives the command.
async fn run_concurrently<F: Future<Output = ()>>(workers: Vec<F>) {
    let mut open: Vec<Pin<Box<F>>> = workers.into_iter().map(Box::pin).collect();
    poll_fn(|context| {
        open.retain_mut(|lane| lane.as_mut().poll(context).is_pending());
        if open.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// What is known of ordering keys. Its lock lets the batches that may have some go one after the other.
#[derive(Default)]
struct Keys {
    /// Those with a failed entry.
    failed: BTreeSet<String>,
    /// Whether a response has shown a key, which the bus may have taken from the event. `None` before the first.
    is_any_seen: Option<bool>,
}

fn shows_key(response: &Result<PutEventsResponse, Error>) -> bool {
    response.iter().flat_map(|it| &it.entries).any(|entry| entry.sequence_number > 0)
}

async fn put_in_order(
    client: &ApiClient,
    entries: Vec<PutEventsRequestEntry>,
    plan: PublishOptions,
    keys: &Mutex<Keys>,
) -> Result<PutEventsResponse, Error> {
    // A forced yield before it joins the lock's queue could let a later batch go first.
    let mut known = tokio::task::unconstrained(keys.lock()).await;
    if known.is_any_seen == Some(false) && entries.iter().all(|entry| entry.ordering_key.is_empty()) {
        drop(known);
        let response = put(client, entries, plan).await;
        if shows_key(&response) {
            keys.lock().await.is_any_seen = Some(true);
        }
        return response;
    }
    let Keys { failed: failed_keys, is_any_seen } = &mut *known;
    let sent: Vec<_> = entries.iter().filter(|entry| !failed_keys.contains(&entry.ordering_key)).cloned().collect();
    let mut response = if sent.is_empty() { Ok(PutEventsResponse::default()) } else { put(client, sent, plan).await };
    if let Ok(response) = &mut response {
        for (at, _) in entries.iter().enumerate().filter(|(_, entry)| failed_keys.contains(&entry.ordering_key)) {
            let error_code = Reason::EntryPredecessorFailed.name().to_owned();
            let error_message = "not sent, because an earlier entry with the same ordering key failed".to_owned();
            response.entries.insert(at, PutEventsResultEntry { error_code, error_message, ..Default::default() });
        }
    }
    *is_any_seen = Some(shows_key(&response)).max(*is_any_seen);
    let has_failed = |at: usize| !response.as_ref().is_ok_and(|response| response.entries[at].error_code.is_empty());
    let failed =
        entries.into_iter().enumerate().filter(|(at, entry)| has_failed(*at) && !entry.ordering_key.is_empty());
    failed_keys.extend(failed.map(|(_, entry)| entry.ordering_key));
    response
}

async fn put(
    client: &ApiClient,
    entries: Vec<PutEventsRequestEntry>,
    plan: PublishOptions,
) -> Result<PutEventsResponse, Error> {
    let request = PutEventsRequest {
        entries,
        min_control_index: plan.min_control_index,

        request_id: client.request_id(None)?,
        validate_only: plan.validate_only,
        ..PutEventsRequest::default()
    };
    client.put_events(&request).await
}

/// Records the results of one batch. Returns the error if publishing must stop.
fn record(
    report: &mut PublishReport,
    entries: &[NumberedEntry],
    response: Result<PutEventsResponse, Error>,
) -> Option<Error> {
    let error = match response {
        Ok(response) => {
            report.control_index = report.control_index.max(response.control_index);
            let mut results = response.entries.into_iter();
            for entry in entries {
                let status = match results.next() {
                    Some(result) if !result.warning_code.is_empty() => {
                        let (id, code, message) = (result.event_id, result.warning_code, result.warning_message);
                        PublishResult::Warned { id, code, message }
                    }
                    Some(result) if result.error_code.is_empty() => PublishResult::Accepted {
                        id: result.event_id,
                        sequence: result.sequence_number,
                        is_repeat: result.deduplicated,
                    },
                    Some(result) if is_unknown(&result.error_code) => PublishResult::Unknown,
                    Some(result) => failed(result.error_code, result.error_message, &entry.wire),
                    None => PublishResult::Unknown,
                };
                report.add(entry.origin, status);
            }
            return None;
        }
        Err(error) => error,
    };
    let told = explain(&error);
    let status = match told.exit {
        Exit::Unknown => PublishResult::Unknown,
        _ => {
            let fields = told.violations.iter().filter(|it| !told.why.contains(&it.description));
            let fields: Vec<_> = fields.map(|it| format!("; `{}`: {}", it.subject, it.description)).collect();
            PublishResult::Failed { code: told.code, message: told.why + &fields.concat() }
        }
    };
    for entry in entries {
        report.add(entry.origin, status.clone());
    }
    (!is_about_entries(&error)).then_some(error)
}

/// The server rejects a malformed detail with EventBridge's fixed text, so the cause is added here.
fn failed(code: String, mut message: String, entry: &PutEventsRequestEntry) -> PublishResult {
    if code == Reason::EntryDetailMalformed.name()
        && let Some(problem) = json::object_problem(&entry.detail)
    {
        message = format!("{message} It must be a JSON object, such as {{\"id\":1}}. In the detail: {problem}.");
    }
    PublishResult::Failed { code, message }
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

fn outcome(report: PublishReport, stop_error: Option<Error>) -> CliOutcome {
    let exit = match &stop_error {
        // Use the worst result of all batches, not the first failure.
        _ if report.unknown_count > 0 => Exit::Unknown,
        Some(error) => explain(error).exit,
        None if report.failed_count > 0 => Exit::Negative,
        None => Exit::Done,
    };
    CliOutcome { exit, stop_error, ..CliOutcome::done(report.view()) }
}

/// Whether an entry with this error code may have been stored anyway.
fn is_unknown(code: &str) -> bool {
    [Reason::OutcomeUnknown, Reason::DeadlineExceeded].iter().any(|reason| reason.name() == code)
}

#[cfg(test)]
mod tests;
