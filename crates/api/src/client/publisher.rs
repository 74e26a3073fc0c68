//! Batches events from concurrent tasks into shared calls, without adding delay.
//!
//! In: single entries, each from a task that waits for its own result.
//! Out: puts filled up to the request limits, on one stream per node, retried like [`Endpoints::put_events`].
//! Never: delays an entry to fill a batch, or queues more than [`PUBLISHER_WAITING_MAX_ENTRIES`] entries.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use bascule_model::limits::{PUT_EVENTS_LIMIT_BYTES, PUT_EVENTS_LIMIT_ENTRIES};

use crate::client::endpoints::Endpoints;
use crate::client::put_stream::PutStream;
use crate::error::Error;
use crate::limits::{PUBLISHER_OPEN_MAX_CALLS, PUBLISHER_WAITING_MAX_ENTRIES};
use crate::reasons::Again;
use crate::v1::{PutEventsRequest, PutEventsRequestEntry, PutEventsResultEntry};

/// Why publishing an event returned no result.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PublishError {
    /// The whole call that contained the event failed.
    #[error("the call failed")]
    Call(#[source] Arc<Error>),
    /// The [`Courier`] has stopped.
    #[error("the publisher's `Courier` task has stopped; events in flight may have been published")]
    Closed,
}

type PublishReply = Result<PutEventsResultEntry, PublishError>;

/// A handle for publishing events. Cheap to clone; clones share batches.
#[derive(Debug, Clone)]
pub struct Publisher {
    entries: mpsc::Sender<QueuedPublish<PublishReply>>,
}

/// The background worker that sends a publisher's batches. The caller must run it as a separate task.
#[derive(Debug)]
pub struct Courier {
    endpoints: Endpoints,
    batches: Batches<PublishReply>,
}

/// The queue of entries whose callers wait for a reply of type `R`.
#[derive(Debug)]
pub(super) struct Batches<R> {
    entries: mpsc::Receiver<QueuedPublish<R>>,
    /// An entry that did not fit into the previous batch.
    held: Option<QueuedPublish<R>>,
}

#[derive(Debug)]
pub(super) struct QueuedPublish<R> {
    pub(super) entry: PutEventsRequestEntry,
    pub(super) told: oneshot::Sender<R>,
}

impl Publisher {
    /// Creates a publisher and its [`Courier`]. Nothing is sent until the courier runs.
    #[must_use]
    pub fn new(endpoints: Endpoints) -> (Self, Courier) {
        let (entries, batches) = Batches::new();
        (Self { entries }, Courier { endpoints, batches })
    }

    /// Publishes one event and returns its id or error. Order is preserved if each call is awaited before the next. If
    /// the future is dropped, the event may or may not be published.
    ///
    /// # Errors
    /// Fails with [`PublishError::Call`] if [`Endpoints::put_events`] fails, or with [`PublishError::Closed`].
    pub async fn publish(&self, entry: PutEventsRequestEntry) -> PublishReply {
        let (told, answer) = oneshot::channel();
        self.entries.send(QueuedPublish { entry, told }).await.map_err(|_| PublishError::Closed)?;
        answer.await.unwrap_or(Err(PublishError::Closed))
    }
}

impl Courier {
    /// Sends batches until all publishers are dropped and all calls have finished.
    pub async fn run(self) {
        let Self { endpoints, batches } = self;
        let (streams, workers) = endpoints.put_streams();
        tokio::select! {
            biased;
            () = batches.send(|batch| deliver(&endpoints, &streams, batch)) => {}
            _ = futures_util::future::join_all(workers) => {}
        }
    }
}

impl<R> Batches<R> {
    pub(super) fn new() -> (mpsc::Sender<QueuedPublish<R>>, Self) {
        let (send, entries) = mpsc::channel(PUBLISHER_WAITING_MAX_ENTRIES);
        (send, Self { entries, held: None })
    }

    /// Passes each batch to `deliver`, until all senders are dropped and all deliveries have finished.
    pub(super) async fn send<F: Future<Output = ()>>(mut self, deliver: impl Fn(Vec<QueuedPublish<R>>) -> F) {
        let mut open = FuturesUnordered::new();
        loop {
            let has_room = open.len() < PUBLISHER_OPEN_MAX_CALLS;
            tokio::select! {
                biased;
                Some(()) = open.next() => {}
                first = self.next(), if has_room => match first {
                    Some(first) => open.push(deliver(self.fill_batch(first))),
                    None => break,
                },
            }
        }
        while open.next().await.is_some() {}
    }

    async fn next(&mut self) -> Option<QueuedPublish<R>> {
        match self.held.take() {
            Some(held) => Some(held),
            None => self.entries.recv().await,
        }
    }

    /// Builds a batch from the entries that are already queued.
    fn fill_batch(&mut self, first: QueuedPublish<R>) -> Vec<QueuedPublish<R>> {
        let mut bytes = size_bytes(&first.entry);
        let mut batch = vec![first];
        while batch.len() < PUT_EVENTS_LIMIT_ENTRIES
            && let Ok(next) = self.entries.try_recv()
        {
            bytes += size_bytes(&next.entry);
            if bytes >= PUT_EVENTS_LIMIT_BYTES {
                self.held = Some(next);
                break;
            }
            batch.push(next);
        }
        batch
    }
}

/// Returns an upper bound on the entry's size as PutEvents counts it: the encoded length, plus 14 bytes for a
/// timestamp.
fn size_bytes(entry: &PutEventsRequestEntry) -> usize {
    entry.encoded_len() + 14
}

async fn deliver(endpoints: &Endpoints, streams: &[PutStream], batch: Vec<QueuedPublish<PublishReply>>) {
    let (entries, waiting): (Vec<_>, Vec<_>) = batch.into_iter().map(|waiting| (waiting.entry, waiting.told)).unzip();
    let mut request = PutEventsRequest { entries, ..PutEventsRequest::default() };
    match endpoints.put_events_on(streams, &request).await {
        // `put_events` always returns one result per entry.
        Ok(answer) => waiting.into_iter().zip(answer.entries).for_each(|(told, entry)| send_reply(told, Ok(entry))),
        // One bad entry may have failed the whole batch, so resend each entry separately.
        Err(Error::Refused(refusal)) if waiting.len() > 1 && refusal.reason.again() == Again::Never => {
            for (entry, told) in std::mem::take(&mut request.entries).into_iter().zip(waiting) {
                request.entries = vec![entry];
                let answer = endpoints.put_events(&request).await.map_err(|error| PublishError::Call(Arc::new(error)));
                send_reply(
                    told,
                    answer.and_then(|answer| answer.entries.into_iter().next().ok_or(PublishError::Closed)),
                );
            }
        }
        Err(error) => {
            let error = Arc::new(error);
            waiting.into_iter().for_each(|told| send_reply(told, Err(PublishError::Call(Arc::clone(&error)))));
        }
    }
}

/// Sends a result, ignoring a caller that is no longer waiting.
fn send_reply(told: oneshot::Sender<PublishReply>, answer: PublishReply) {
    let _ = told.send(answer);
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;
    use crate::client::endpoints::tests::{ServerBehavior, world};
    use crate::reasons::Reason;

    fn entry(source: usize, bytes: usize) -> PutEventsRequestEntry {
        let detail = "x".repeat(bytes);
        PutEventsRequestEntry { source: source.to_string(), detail, ..PutEventsRequestEntry::default() }
    }

    /// Publishes from `count` concurrent tasks. Returns their results in order, and the size of each batch.
    async fn told(ways: &[ServerBehavior], count: usize, bytes: usize) -> (Vec<PublishReply>, Vec<usize>) {
        let world = world(ways).await;
        let (publisher, courier) = Publisher::new(world.endpoints.clone());
        let courier = tokio::spawn(courier.run());
        let answers = join_all((0..count).map(|nth| publisher.publish(entry(nth, bytes)))).await;
        drop(publisher);
        courier.await.unwrap();
        let calls = world.calls.lock().unwrap().iter().map(|(_, entries)| *entries).collect();
        (answers, calls)
    }

    #[tokio::test]
    async fn queued_entries_are_batched_and_get_individual_results() {
        let (answers, calls) = told(&[ServerBehavior::Accepts], 25, 1).await;
        for (nth, answer) in answers.into_iter().enumerate() {
            assert_eq!(answer.unwrap().event_id, format!("{nth}@0"));
        }
        assert_eq!(calls.iter().sum::<usize>(), 25);
        assert!(calls.len() < 25 && calls.iter().all(|entries| *entries <= PUT_EVENTS_LIMIT_ENTRIES), "{calls:?}");
    }

    #[tokio::test]
    async fn batches_stay_within_the_byte_limit() {
        let (answers, calls) = told(&[ServerBehavior::Accepts], 9, PUT_EVENTS_LIMIT_BYTES / 3).await;
        assert!(answers.iter().all(Result::is_ok));
        assert!(calls.iter().all(|entries| *entries <= 2), "{calls:?}");
    }

    #[tokio::test]
    async fn rejected_entry_does_not_fail_other_entries() {
        let (answers, calls) = told(&[ServerBehavior::Partly(Reason::AccessDenied)], 3, 1).await;
        let refused = answers.iter().filter(|answer| !answer.as_ref().unwrap().error_code.is_empty()).count();
        // The scripted server accepts the first entry of each call.
        assert_eq!(refused, 3 - calls.len());
    }

    #[tokio::test]
    async fn batch_rejected_for_one_entry_fails_only_that_entry() {
        let (answers, calls) = told(&[ServerBehavior::RefusesSource(2)], 8, 1).await;
        for (nth, answer) in answers.into_iter().enumerate() {
            assert_eq!(answer.is_err(), nth == 2, "{nth}: {answer:?}");
        }
        assert!(calls.iter().any(|entries| *entries > 1), "{calls:?}");
    }

    #[tokio::test]
    async fn failed_calls_and_closed_publishers_return_errors() {
        let (answers, _) = told(&[ServerBehavior::Refuses(Reason::AccessDenied)], 3, 1).await;
        for answer in answers {
            let PublishError::Call(error) = answer.unwrap_err() else { panic!("the courier runs") };
            assert!(matches!(&*error, Error::Refused(refusal) if refusal.reason == Reason::AccessDenied));
        }
        let (publisher, courier) = Publisher::new(world(&[ServerBehavior::Accepts]).await.endpoints);
        drop(courier);
        assert!(matches!(publisher.publish(entry(0, 1)).await, Err(PublishError::Closed)));
    }
}
