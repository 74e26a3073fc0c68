//! Batches events from concurrent tasks into shared calls, without adding delay.
//!
//! In: single entries, each from a task that waits for its own result.
//! Out: puts filled up to the request limits, on one stream per node, retried like [`Endpoints::put_events`].
//! Never: delays an entry to fill a batch, or queues entries without a limit.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use crate::client::batches::{self, Batches, EntryReply, Queued};
use crate::client::endpoints::Endpoints;
use crate::client::put_stream::PutStream;
use crate::error::Error;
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

pub(super) type PublishReply = Result<PutEventsResultEntry, PublishError>;

/// A handle for publishing events. Cheap to clone; clones share batches.
#[derive(Debug, Clone)]
pub struct Publisher {
    entries: mpsc::Sender<Queued<PublishReply>>,
}

/// The background worker that sends a publisher's batches. The caller must run it as a separate task.
#[derive(Debug)]
pub struct Courier {
    endpoints: Endpoints,
    batches: Batches<PublishReply>,
}

impl Publisher {
    /// Creates a publisher and its [`Courier`]. Nothing is sent until the courier runs.
    #[must_use]
    pub fn new(endpoints: Endpoints) -> (Self, Courier) {
        let (entries, batches) = Batches::new();
        (Self { entries }, Courier { endpoints, batches })
    }

    /// Publishes one event and returns its id or error. Entries with the same `ordering_key` are stored in the order of
    /// these calls. After one has failed, the others fail too until [`Self::resume`]. If the future is dropped, the
    /// event may or may not be published.
    ///
    /// # Errors
    /// Fails with [`PublishError::Call`] if [`Endpoints::put_events`] fails, or with [`PublishError::Closed`].
    pub async fn publish(&self, entry: PutEventsRequestEntry) -> PublishReply {
        batches::publish(&self.entries, entry).await?
    }

    /// Like [`Self::publish`], but returns once the entry has its place in the order.
    pub(super) async fn enqueue(
        &self,
        entry: PutEventsRequestEntry,
    ) -> Result<oneshot::Receiver<PublishReply>, PublishError> {
        batches::enqueue(&self.entries, entry).await
    }

    /// Lets the entries of an ordering key be sent again, after one of them has failed.
    ///
    /// # Errors
    /// Fails with [`PublishError::Closed`].
    pub async fn resume(&self, ordering_key: &str) -> Result<(), PublishError> {
        batches::resume(&self.entries, ordering_key).await
    }
}

impl Courier {
    /// Sends batches until all publishers are dropped and all calls have finished.
    pub async fn run(self) {
        let Self { endpoints, batches } = self;
        let (streams, workers) = endpoints.put_streams();
        tokio::select! {
            biased;
            () = batches.send(|request| deliver(&endpoints, &streams, request), Ok) => {}
            _ = futures_util::future::join_all(workers) => {}
        }
    }
}

async fn deliver(
    endpoints: &Endpoints,
    streams: &[PutStream],
    request: PutEventsRequest,
) -> (PutEventsRequest, Vec<PublishReply>) {
    let replies = match endpoints.put_events_on(streams, &request).await {
        Ok(answer) => answer.entries.into_iter().map(Ok).collect(),
        Err(error) => vec![Err(PublishError::Call(Arc::new(error))); request.entries.len()],
    };
    (request, replies)
}

impl EntryReply for PublishReply {
    fn is_accepted(&self) -> bool {
        self.as_ref().is_ok_and(|result| result.error_code.is_empty())
    }

    fn is_refused_call(&self) -> bool {
        let Err(PublishError::Call(error)) = self else { return false };
        matches!(&**error, Error::Refused(refusal) if refusal.reason.again() == Again::Never)
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::limits::{PUT_EVENTS_LIMIT_BYTES, PUT_EVENTS_LIMIT_ENTRIES};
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
    async fn a_failed_entry_stops_its_key_until_that_is_resumed() {
        let world = world(&[ServerBehavior::RefusesSource(2)]).await;
        let (publisher, courier) = Publisher::new(world.endpoints.clone());
        let courier = tokio::spawn(courier.run());
        let keyed = |nth: usize| PutEventsRequestEntry { ordering_key: format!("k{}", nth % 2), ..entry(nth, 1) };
        for (nth, answer) in join_all((0..40).map(|nth| publisher.publish(keyed(nth)))).await.into_iter().enumerate() {
            let expected =
                if nth % 2 == 1 || nth == 0 { Some("") } else { (nth > 2).then_some("ENTRY_PREDECESSOR_FAILED") };
            assert_eq!(answer.ok().map(|it| it.error_code).as_deref(), expected, "{nth}");
        }
        assert_eq!(publisher.publish(keyed(40)).await.unwrap().event_id, "");
        publisher.resume("k0").await.unwrap();
        assert_eq!(publisher.publish(keyed(40)).await.unwrap().event_id, "40@0");
        drop(publisher);
        courier.await.unwrap();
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
