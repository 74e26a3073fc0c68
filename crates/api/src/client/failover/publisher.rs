//! Batches and streams events like the publisher for one region, with failover to a second region.

use futures_util::future::join_all;
use tokio::sync::mpsc;

use crate::client::batches::{self, Batches, EntryReply, Queued};
use crate::client::failover::{FIRST, Failover, PutOutcome, RegionalResult, SECOND};
use crate::client::publisher::PublishError;
use crate::client::put_stream::PutStream;
use crate::error::Error;
use crate::reasons::Again;
use crate::v1::{PutEventsRequest, PutEventsRequestEntry};

/// A handle for publishing events to one of two regions. Cheap to clone; clones share batches.
#[derive(Debug, Clone)]
pub struct FailoverPublisher {
    entries: mpsc::Sender<Queued<RegionalResult>>,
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
        batches::publish(&self.entries, entry).await
    }

    /// Lets the entries of an ordering key be sent again, after one of them has failed.
    ///
    /// # Errors
    /// Fails with [`PublishError::Closed`].
    pub async fn resume(&self, ordering_key: &str) -> Result<(), PublishError> {
        batches::resume(&self.entries, ordering_key).await
    }
}

impl FailoverCourier {
    /// Sends batches until all publishers are dropped and all calls have finished.
    pub async fn run(self) {
        let Self { failover, batches } = self;
        let (first, mut workers) = failover.regions[FIRST].endpoints.put_streams();
        let (second, more) = failover.regions[SECOND].endpoints.put_streams();
        workers.extend(more);
        let unsent = |entry| RegionalResult { region: failover.regions[FIRST].name.clone(), result: Ok(entry) };
        tokio::select! {
            biased;
            () = batches.send(|request| deliver(&failover, [&first, &second], request), unsent) => {}
            _ = join_all(workers) => {}
        }
    }
}

async fn deliver(
    failover: &Failover,
    streams: [&[PutStream]; 2],
    request: PutEventsRequest,
) -> (PutEventsRequest, Vec<RegionalResult>) {
    let results = failover.put_events_on(streams, &request).await;
    (request, results)
}

impl EntryReply for RegionalResult {
    fn is_accepted(&self) -> bool {
        self.outcome() == PutOutcome::Accepted
    }

    fn is_refused_call(&self) -> bool {
        let Err(error) = &self.result else { return false };
        self.outcome() == PutOutcome::NotStored
            && matches!(&**error, Error::Refused(refusal) if refusal.reason.again() == Again::Never)
    }
}
