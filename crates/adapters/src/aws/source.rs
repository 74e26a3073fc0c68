//! Reads a queue of Amazon SQS for a pipe.
//!
//! In: the queue, and the connection that claims its account and region.
//! Out: its messages as records, in AWS's shape.
//! Never: showing a receipt handle to a target, which could delete the message with it.

mod calls;
mod in_flight;
mod record;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;

use bascule_model::ambient::{Clock, PortFuture};
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::source::{Backlog, FETCH_LIMIT_BYTES, Fetch, Handle, Record, Source, SourceResult, SourceSetup};

use self::calls::{BATCH_LIMIT_MESSAGES, Calls};
use self::in_flight::InFlight;
use self::record::Origin;

/// The most receives at once.
const RECEIVES_LIMIT_CALLS: usize = 10;
/// The longest wait that SQS allows.
const WAIT_LIMIT_SECONDS: u64 = 20;
/// A shorter visibility timeout could end between two calls of `keep_open`.
const VISIBILITY_MIN_SECONDS: u64 = 2;
/// The longest that SQS allows.
const VISIBILITY_LIMIT_SECONDS: u64 = 43_200;

pub(crate) async fn open(ports: AdapterPorts, setup: SourceSetup) -> SourceResult<Box<dyn Source>> {
    let (calls, target) = (Calls::new(&ports, &setup.login)?, &setup.login.target);
    let source = SqsSource {
        origin: Origin { arn: setup.name, region: target.arn.region().to_owned(), is_fifo: target.is_fifo() },
        calls,
        clock: ports.clock,
        in_flight: Mutex::default(),
        visibility_seconds: AtomicU64::new(VISIBILITY_MIN_SECONDS),
        receives: AtomicUsize::new(1),
    };
    source.backlog().await?;
    Ok(Box::new(source))
}

struct SqsSource {
    origin: Origin,
    calls: Calls,
    clock: Arc<dyn Clock>,
    in_flight: Mutex<InFlight>,
    /// The queue's setting at the last count. Each receive repeats it, so that a change cannot end a message's time early.
    visibility_seconds: AtomicU64,
    /// How many receives the next fetch makes at once.
    receives: AtomicUsize,
}

/// What one receive brought.
#[derive(Debug, Clone, Copy)]
struct Received {
    messages: usize,
    bytes: usize,
}

impl SqsSource {
    async fn receive(&self, limit: usize, wait_seconds: u64) -> SourceResult<Received> {
        let visibility_seconds = self.visibility_seconds.load(Ordering::Relaxed);
        let reply = self.calls.receive(limit, wait_seconds, visibility_seconds).await?;
        let messages = record::all(&reply, limit, &self.origin)?;
        let received = Received { messages: messages.len(), bytes: reply.len() };
        self.in_flight.lock().add(messages, self.clock.boot(), visibility_seconds * 1_000);
        Ok(received)
    }

    /// Receives once or several times at once. Only a single receive waits, because a fetch ends with its slowest.
    async fn receive_for(&self, fetch: &Fetch) -> SourceResult<()> {
        let (began, sizes) = (self.clock.boot(), sizes(fetch.limit, self.receives.load(Ordering::Relaxed)));
        let wait_seconds = if sizes.len() > 1 { 0 } else { fetch.wait.as_secs().min(WAIT_LIMIT_SECONDS) };
        let results = join_all(sizes.iter().map(|limit| self.receive(*limit, wait_seconds))).await;
        let received: Vec<Received> = results.iter().flatten().copied().collect();
        self.receives.store(next_receives(&received), Ordering::Relaxed);
        // The messages of the other receives would stay hidden after an error. If it lasts, a later fetch reports it.
        if received.iter().all(|it| it.messages == 0) {
            results.into_iter().try_for_each(|result| result.map(drop))?;
            // SQS waits only for whole seconds, and each call costs money.
            let spent = Duration::from_millis(self.clock.boot().since(began));
            if sizes.len() == 1 {
                tokio::time::sleep(fetch.wait.min(Duration::from_secs(1)).saturating_sub(spent)).await;
            }
        }
        Ok(())
    }
}

/// Divides the limit of a fetch among at most `receives` calls.
fn sizes(limit: usize, receives: usize) -> Vec<usize> {
    (0..limit).step_by(BATCH_LIMIT_MESSAGES).take(receives).map(|at| BATCH_LIMIT_MESSAGES.min(limit - at)).collect()
}

/// Twice the calls that the last messages would have filled, as far as their replies fit into one fetch.
fn next_receives(last: &[Received]) -> usize {
    let messages: usize = last.iter().map(|it| it.messages).sum();
    let fitting = FETCH_LIMIT_BYTES / last.iter().map(|it| it.bytes).fold(1, usize::max);
    (2 * messages / BATCH_LIMIT_MESSAGES).min(fitting).clamp(1, RECEIVES_LIMIT_CALLS)
}

impl Source for SqsSource {
    fn fetch<'a>(&'a self, fetch: &'a Fetch) -> PortFuture<'a, SourceResult<Vec<Record>>> {
        Box::pin(async move {
            let left_over = self.in_flight.lock().take(fetch.limit, self.clock.boot());
            if !left_over.is_empty() {
                return Ok(left_over);
            }
            self.receive_for(fetch).await?;
            Ok(self.in_flight.lock().take(fetch.limit, self.clock.boot()))
        })
    }

    fn confirm<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        Box::pin(async move {
            let receipts = self.in_flight.lock().remove(handles);
            self.calls.delete(&receipts).await
        })
    }

    fn release<'a>(&'a self, handles: &'a [Handle]) -> PortFuture<'a, SourceResult<()>> {
        self.in_flight.lock().forget(handles);
        Box::pin(std::future::ready(Ok(())))
    }

    fn keep_open(&self) -> PortFuture<'_, SourceResult<()>> {
        Box::pin(async move {
            let seconds = self.visibility_seconds.load(Ordering::Relaxed);
            let receipts = self.in_flight.lock().renew(self.clock.boot(), seconds * 1_000);
            self.calls.hide(&receipts, seconds).await
        })
    }

    fn backlog(&self) -> PortFuture<'_, SourceResult<Backlog>> {
        Box::pin(async move {
            let names = ["VisibilityTimeout", "ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"];
            let attributes = self.calls.attributes(json!(names)).await?;
            let [seconds, visible, hidden] = names.map(|name| attributes.get(name)?.parse::<u64>().ok());
            let seconds = seconds.ok_or_else(super::errors::garbled)?;
            let seconds = seconds.clamp(VISIBILITY_MIN_SECONDS, VISIBILITY_LIMIT_SECONDS);
            self.visibility_seconds.store(seconds, Ordering::Relaxed);
            Ok(Backlog { records: visible.unwrap_or(0).saturating_add(hidden.unwrap_or(0)), ..Backlog::default() })
        })
    }
}
