//! A publisher whose puts return once the event is queued, so that a single task can fill batches.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use prost::Message as _;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::client::endpoints::Endpoints;
use crate::client::event::{self, Event, PutError};
use crate::client::publisher::{Courier, PublishError, Publisher};
use crate::client::runtime;
use crate::limits::{PUBLISHER_PENDING_MAX_BYTES, PUBLISHER_WAITING_MAX_ENTRIES};

/// The least room that an event takes, so that the limit of bytes also limits the number of events.
const EVENT_MIN_BYTES: usize = PUBLISHER_PENDING_MAX_BYTES / PUBLISHER_WAITING_MAX_ENTRIES;

/// Puts events in batches. Cheap to clone; clones share batches, and are flushed and closed together.
///
/// Events with the same ordering key are stored in the order of their puts. After one has failed, the others fail too
/// until [`Self::resume`]. Call [`Self::close`] before the program ends, or queued events are lost.
#[derive(Debug, Clone)]
pub struct BufferedPublisher {
    publisher: Publisher,
    /// One permit for each byte.
    room: Arc<Semaphore>,
    progress: watch::Sender<Progress>,
}

/// The result of one put: the event's id, or its error. The event is sent even if this is dropped.
#[derive(Debug)]
pub struct PendingPut(oneshot::Receiver<Result<String, PutError>>);

/// The events that have failed since the last flush.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{failed_count} of the publisher's events failed; the first: {first}")]
#[non_exhaustive]
pub struct FlushError {
    /// How many have failed.
    pub failed_count: u64,
    /// The first error.
    pub first: PutError,
    /// Whether any of them may have been stored.
    pub is_outcome_unknown: bool,
}

#[derive(Debug, Default)]
struct Progress {
    /// The number that the next put gets.
    next: u64,
    /// The numbers of the puts that have no result yet.
    pending: BTreeSet<u64>,
    failures: Option<FlushError>,
}

/// Counts a put as pending until it is dropped, so that a cancelled put blocks no flush.
struct PendingGuard {
    number: u64,
    progress: watch::Sender<Progress>,
    _room: OwnedSemaphorePermit,
}

impl BufferedPublisher {
    pub(super) fn new(endpoints: Endpoints) -> (Self, Courier) {
        let (publisher, courier) = Publisher::new(endpoints);
        let room = Arc::new(Semaphore::new(PUBLISHER_PENDING_MAX_BYTES));
        (Self { publisher, room, progress: watch::Sender::new(Progress::default()) }, courier)
    }

    /// Queues one event for the default bus. The arguments are those of [`Event::new`].
    ///
    /// # Errors
    /// Fails like [`Event::new`] and [`Self::put_event`].
    pub async fn put(&self, source: &str, detail_type: &str, detail: impl Serialize) -> Result<PendingPut, PutError> {
        let event = Event::new(source, detail_type, detail)?;
        self.put_event(event).await
    }

    /// Queues one event. It waits while 1,024 events or 32 MiB have no result. If the future is dropped meanwhile, the
    /// event is not sent.
    ///
    /// # Errors
    /// Fails if the event is too large, or the publisher is closed. That does not stop the event's ordering key.
    pub async fn put_event(&self, event: Event) -> Result<PendingPut, PutError> {
        let entry = event.into_entry()?;
        let bytes = entry.encoded_len().clamp(EVENT_MIN_BYTES, PUBLISHER_PENDING_MAX_BYTES);
        let room = Arc::clone(&self.room).acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        let guard = PendingGuard::new(&self.progress, room.await.map_err(|_| PutError::Closed)?);
        // A close that came before the guard does not wait for this put.
        if self.room.is_closed() {
            return Err(PutError::Closed);
        }
        let reply = self.publisher.enqueue(entry).await.map_err(|_| PutError::Closed)?;
        let (sender, receiver) = oneshot::channel();
        runtime::spawn(Box::pin(async move {
            let result = match reply.await {
                Ok(Ok(entry)) => event::id_of(entry),
                Ok(Err(PublishError::Call(error))) => Err(PutError::Call(error)),
                Ok(Err(PublishError::Closed)) | Err(_) => Err(PutError::Interrupted),
            };
            if let Err(error) = &result {
                guard.progress.send_modify(|progress| progress.record_failure(error));
            }
            // The caller may have dropped its end.
            let _ = sender.send(result);
            drop(guard);
        }));
        Ok(PendingPut(receiver))
    }

    /// Lets the events of an ordering key be sent again, after one of them has failed. Earlier puts still fail.
    ///
    /// # Errors
    /// Fails with [`PutError::Closed`] if the publisher's task has stopped.
    pub async fn resume(&self, ordering_key: &str) -> Result<(), PutError> {
        self.publisher.resume(ordering_key).await.map_err(|_| PutError::Closed)
    }

    /// Waits for the results of all events that were queued so far.
    ///
    /// # Errors
    /// Fails if events have failed since the last flush.
    pub async fn flush(&self) -> Result<(), FlushError> {
        let mut changes = self.progress.subscribe();
        let end = changes.borrow().next;
        drop(changes.wait_for(|progress| progress.pending.first().is_none_or(|first| *first >= end)).await);
        let mut failures = None;
        self.progress.send_modify(|progress| failures = progress.failures.take());
        failures.map_or(Ok(()), Err)
    }

    /// Makes waiting and later puts fail with [`PutError::Closed`], and then flushes.
    ///
    /// # Errors
    /// Fails like [`Self::flush`].
    pub async fn close(&self) -> Result<(), FlushError> {
        self.room.close();
        self.flush().await
    }
}

impl Future for PendingPut {
    type Output = Result<String, PutError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|result| result.unwrap_or(Err(PutError::Interrupted)))
    }
}

impl Progress {
    fn record_failure(&mut self, error: &PutError) {
        let none = || FlushError { failed_count: 0, first: error.clone(), is_outcome_unknown: false };
        let failures = self.failures.get_or_insert_with(none);
        failures.failed_count += 1;
        failures.is_outcome_unknown |= error.is_outcome_unknown();
    }
}

impl PendingGuard {
    fn new(progress: &watch::Sender<Progress>, room: OwnedSemaphorePermit) -> Self {
        let mut number = 0;
        progress.send_modify(|progress| {
            number = progress.next;
            progress.next += 1;
            progress.pending.insert(number);
        });
        Self { number, progress: progress.clone(), _room: room }
    }
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        let number = self.number;
        self.progress.send_modify(|progress| {
            progress.pending.remove(&number);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::task::coop::unconstrained;

    use super::*;
    use crate::client::Deadlines;
    use crate::client::endpoints::tests::{ServerBehavior, world};
    use crate::reasons::Reason;

    /// Without `unconstrained`, tokio could make a future wait only to give other tasks a turn.
    fn waits(future: impl Future) -> bool {
        unconstrained(future).now_or_never().is_none()
    }

    #[tokio::test]
    async fn a_put_waits_while_the_publisher_is_full() {
        for (bytes, room) in [(1, 1_024), (1_000_000, 33)] {
            let (publisher, courier) = BufferedPublisher::new(world(&[ServerBehavior::Closed]).await.endpoints);
            let event = Event::new("a", "b", "x".repeat(bytes)).unwrap();
            for _ in 0..room {
                assert!(!waits(publisher.put_event(event.clone())), "{bytes}");
            }
            let mut blocked = pin!(publisher.put_event(event));
            assert!(waits(blocked.as_mut()) && waits(publisher.close()), "{bytes}");
            assert!(matches!(blocked.await, Err(PutError::Closed)), "{bytes}");
            drop(courier);
            let failures = publisher.flush().await.unwrap_err();
            assert_eq!((failures.failed_count, failures.is_outcome_unknown), (room, true));
            assert_eq!(publisher.room.available_permits(), PUBLISHER_PENDING_MAX_BYTES);
        }
    }

    #[tokio::test]
    async fn each_put_has_its_result_and_a_flush_reports_failures_once() {
        let world = world(&[ServerBehavior::RefusesSource(2)]).await;
        let endpoints = world.endpoints.clone().with_deadlines(Deadlines { attempt_ms: 60_000, call_ms: 60_000 });
        let (publisher, courier) = BufferedPublisher::new(endpoints);
        let keyed = |source: &str, key: &str| Event::new(source, "b", "{}").unwrap().with_ordering_key(key);
        let rows = [
            ("0", "k", Ok("0@0")),
            ("1", "", Ok("1@0")),
            ("2", "k", Err(Some(Reason::EntryDetailMalformed))),
            ("3", "k", Err(Some(Reason::EntryPredecessorFailed))),
            ("4", "other", Ok("4@0")),
        ];
        let mut results = Vec::new();
        for (source, key, _) in rows {
            results.push(publisher.put_event(keyed(source, key)).await.unwrap());
        }
        let courier = tokio::spawn(courier.run());
        let failures = publisher.flush().await.unwrap_err();
        assert_eq!((failures.failed_count, failures.is_outcome_unknown), (2, false));
        assert_eq!(world.calls.lock().unwrap()[0], (0, rows.len()));
        for (result, (source, _, expected)) in results.into_iter().zip(rows) {
            let result = unconstrained(result).now_or_never().unwrap();
            assert_eq!(result.as_deref().map_err(PutError::reason), expected, "{source}");
        }
        publisher.resume("k").await.unwrap();
        let resumed = publisher.put_event(keyed("5", "k")).await.unwrap();
        publisher.close().await.unwrap();
        assert_eq!(resumed.await.unwrap(), "5@0");
        drop(publisher);
        courier.await.unwrap();
    }
}
