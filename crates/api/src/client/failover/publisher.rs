//! Batches and streams events like the publisher for one region, with failover to a second region.

use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};

use crate::client::failover::{FIRST, Failover, PutOutcome, RegionalResult, SECOND};
use crate::client::publisher::{Batches, PublishError, QueuedPublish};
use crate::client::put_stream::PutStream;
use crate::error::Error;
use crate::reasons::Again;
use crate::v1::{PutEventsRequest, PutEventsRequestEntry};

/// A handle for publishing events to one of two regions. Cheap to clone; clones share batches.
#[derive(Debug, Clone)]
pub struct FailoverPublisher {
    entries: mpsc::Sender<QueuedPublish<RegionalResult>>,
}

/// The background worker that sends a [`FailoverPublisher`]'s batches. The caller must run it as a separate task.
#[derive(Debug)]
pub struct FailoverCourier {
    failover: Failover,
    batches: Batches<RegionalResult>,
}

impl FailoverPublisher {
    /// Creates a publisher and its courier. Nothing is sent until the courier runs.
    #[must_use]
    pub fn new(failover: Failover) -> (Self, FailoverCourier) {
        let (entries, batches) = Batches::new();
        (Self { entries }, FailoverCourier { failover, batches })
    }

    /// Publishes one event like [`Failover::put_events`]. If the future is dropped, the event may or may not be
    /// published.
    ///
    /// # Errors
    /// Fails with [`PublishError::Closed`]. The errors of calls are in the result, with their region.
    pub async fn publish(&self, entry: PutEventsRequestEntry) -> Result<RegionalResult, PublishError> {
        let (told, answer) = oneshot::channel();
        self.entries.send(QueuedPublish { entry, told }).await.map_err(|_| PublishError::Closed)?;
        answer.await.map_err(|_| PublishError::Closed)
    }
}

impl FailoverCourier {
    /// Sends batches until all publishers are dropped and all calls have finished.
    pub async fn run(self) {
        let Self { failover, batches } = self;
        let (first, mut workers) = failover.regions[FIRST].endpoints.put_streams();
        let (second, more) = failover.regions[SECOND].endpoints.put_streams();
        workers.extend(more);
        tokio::select! {
            biased;
            () = batches.send(|batch| deliver(&failover, [&first, &second], batch)) => {}
            _ = join_all(workers) => {}
        }
    }
}

async fn deliver(failover: &Failover, streams: [&[PutStream]; 2], batch: Vec<QueuedPublish<RegionalResult>>) {
    let (entries, waiting): (Vec<_>, Vec<_>) = batch.into_iter().map(|waiting| (waiting.entry, waiting.told)).unzip();
    let request = PutEventsRequest { entries, ..PutEventsRequest::default() };
    let results = failover.put_events_on(streams, &request).await;
    let is_shared = results.len() > 1;
    for ((entry, told), mut result) in request.entries.into_iter().zip(waiting).zip(results) {
        // One bad entry may have failed the whole batch, so resend each entry separately.
        if is_shared && is_refused_call(&result) {
            let alone = PutEventsRequest { entries: vec![entry], ..PutEventsRequest::default() };
            result = failover.put_events(&alone).await.pop().unwrap_or(result);
        }
        // The caller may no longer be waiting.
        let _ = told.send(result);
    }
}

fn is_refused_call(result: &RegionalResult) -> bool {
    let Err(error) = &result.result else { return false };
    result.outcome() == PutOutcome::NotStored
        && matches!(&**error, Error::Refused(refusal) if refusal.reason.again() == Again::Never)
}
