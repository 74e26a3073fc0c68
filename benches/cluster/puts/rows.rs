//! Defines the workloads and runs them alternately on Bascule and NATS.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bascule_bench_cluster::events;
use bascule_bench_cluster::load::{self, Calls};
use bascule_bench_cluster::machine::{self, Spent, Watch};
use bascule_bench_cluster::nats::Nats;
use bascule_tests::Outcome;

use crate::discard::Discard;
use crate::ours::{Ours, Wanted};

/// Timeout for pending deliveries after a measurement.
const DRAIN_LIMIT: Duration = Duration::from_secs(120);
/// The duration of the raw disk measurement in each round.
const BARE_SPAN: Duration = Duration::from_secs(1);

/// The system and kind of call to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Puts of a batch of events in one call.
    Put { batch: usize, wanted: Wanted },
    /// Single events through Bascule's batching publisher.
    Hand,
    /// Single NATS messages.
    Publish,
    /// Atomic NATS batches.
    PublishBatch { batch: usize },
}

/// A workload.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The name under which its results are reported.
    pub name: &'static str,
    /// The names of the benchmarks that use this workload.
    pub goals: &'static [&'static str],
    work: Work,
    in_flight: usize,
}

/// All rows, in the order of each round.
pub const ROWS: [Row; 9] = [
    row("publish, 128 open", &["throughput"], Work::Hand, 128),
    row("NATS, 128 open", &["throughput"], Work::Publish, 128),
    row("put, 128 open", &["throughput"], Work::Put { batch: 1, wanted: Wanted::ByOne }, 128),
    row("put of 10, 16 open", &["batches", "unmatched"], Work::Put { batch: 10, wanted: Wanted::ByOne }, 16),
    row("NATS, batches of 10, 16 open", &["batches"], Work::PublishBatch { batch: 10 }, 16),
    row("NATS, 160 open", &["batches"], Work::Publish, 160),
    row("put, 1 open", &["latency"], Work::Put { batch: 1, wanted: Wanted::ByOne }, 1),
    row("NATS, 1 open", &["latency"], Work::Publish, 1),
    row("unmatched of 10, 16 open", &["unmatched"], Work::Put { batch: 10, wanted: Wanted::ByNone }, 16),
];

const fn row(name: &'static str, goals: &'static [&'static str], work: Work, in_flight: usize) -> Row {
    Row { name, goals, work, in_flight }
}

impl Row {
    /// Whether this workload runs on NATS.
    pub const fn is_of_peer(&self) -> bool {
        matches!(self.work, Work::Publish | Work::PublishBatch { .. })
    }
}

/// One measurement of a workload.
#[derive(Debug, Clone)]
pub struct Sample {
    /// Its calls.
    pub calls: Calls,
    /// CPU time used during the calls.
    pub spent: Spent,
    /// Events that were acknowledged but not yet delivered when the calls ended.
    pub behind: u64,
    /// The time it took to deliver that backlog.
    pub drained: Duration,
}

/// One round: the raw disk latency and a sample of each selected workload.
#[derive(Debug, Clone)]
pub struct Round {
    /// Appends and fdatasyncs of one thread.
    pub bare: Calls,
    /// Indexed like [`ROWS`].
    pub samples: Vec<Option<Sample>>,
}

/// Both clusters.
pub struct Sides {
    /// The Bascule cluster.
    pub ours: Arc<Ours>,
    /// The NATS cluster, if available.
    pub nats: Option<Arc<Nats>>,
    /// The consumer of NATS.
    discard: Option<Discard>,
    /// The total number of messages that NATS has stored.
    stored: u64,
}

impl Sides {
    /// Wraps two unused clusters, and starts the consumer of NATS.
    ///
    /// # Errors
    /// Fails if the consumer cannot be created.
    pub async fn new(ours: Arc<Ours>, nats: Option<Arc<Nats>>) -> Outcome<Self> {
        let discard = match &nats {
            Some(nats) => Some(Discard::start(nats).await?),
            None => None,
        };
        Ok(Self { ours, nats, discard, stored: 0 })
    }

    /// Measures the disk, then each workload that the selected goals need.
    ///
    /// # Errors
    /// Fails if a call is rejected or pending events are not delivered.
    pub async fn round(&mut self, only: &[String], nth: usize, span: Duration, folder: &Path) -> Outcome<Round> {
        let bare = machine::fdatasync(folder, BARE_SPAN)?;
        let mut samples = vec![None; ROWS.len()];
        // Alternate the order between rounds, so that neither system always runs after the other.
        let order: Vec<usize> =
            if nth.is_multiple_of(2) { (0..ROWS.len()).rev().collect() } else { (0..ROWS.len()).collect() };
        for place in order {
            let row = ROWS[place];
            let wanted = only.is_empty() || row.goals.iter().any(|goal| only.iter().any(|named| named == goal));
            if wanted && (!row.is_of_peer() || self.nats.is_some()) {
                samples[place] = Some(self.measure(row, span).await?);
            }
        }
        Ok(Round { bare, samples })
    }

    /// Measures one workload.
    ///
    /// # Errors
    /// As [`Sides::round`].
    pub async fn measure(&mut self, row: Row, span: Duration) -> Outcome<Sample> {
        let ours = self.ours.cluster.pids()?;
        let nats = self.nats.as_ref().map(|nats| nats.pids()).transpose()?.unwrap_or_default();
        let (servers, beside) = if row.is_of_peer() { (&nats, &ours) } else { (&ours, &nats) };
        let watch = Watch::start(servers, beside)?;
        let calls = self.call(row, span).await?;
        let spent = watch.stop()?;
        let (behind, drained) = self.drain(row, calls.events).await?;
        Ok(Sample { calls, spent, behind, drained })
    }

    async fn call(&self, row: Row, span: Duration) -> Outcome<Calls> {
        match (row.work, &self.nats) {
            (Work::Put { batch, wanted }, _) => {
                let ours = Arc::clone(&self.ours);
                let call = move |caller| {
                    let ours = Arc::clone(&ours);
                    async move { ours.put(caller, batch, wanted).await }
                };
                load::closed(row.in_flight, span, call).await
            }
            (Work::Hand, _) => {
                let ours = Arc::clone(&self.ours);
                let call = move |caller| {
                    let ours = Arc::clone(&ours);
                    async move { ours.publish(caller).await }
                };
                load::closed(row.in_flight, span, call).await
            }
            (Work::Publish, Some(nats)) => {
                let nats = Arc::clone(nats);
                let call = move |caller| {
                    let nats = Arc::clone(&nats);
                    async move { nats.publish(caller, events::message(caller as u64)).await }
                };
                load::closed(row.in_flight, span, call).await
            }
            (Work::PublishBatch { batch }, Some(nats)) => {
                let nats = Arc::clone(nats);
                let call = move |caller| {
                    let nats = Arc::clone(&nats);
                    async move { nats.publish_batch(caller, (0..batch as u64).map(events::message).collect()).await }
                };
                load::closed(row.in_flight, span, call).await
            }
            (_, None) => anyhow::bail!("the peer is not there"),
        }
    }

    async fn drain(&mut self, row: Row, events: u64) -> Outcome<(u64, Duration)> {
        match (row.work, &self.discard) {
            (Work::Put { wanted: Wanted::ByNone, .. }, _) => Ok((0, Duration::ZERO)),
            (Work::Put { .. } | Work::Hand, _) => {
                let behind = events.saturating_sub(self.ours.delivered()?);
                let drained = self.ours.drained(events, DRAIN_LIMIT).await?;
                self.ours.discard()?;
                Ok((behind, drained))
            }
            (_, Some(discard)) => {
                self.stored += events;
                let behind = self.stored.saturating_sub(discard.delivered());
                Ok((behind, discard.drained(self.stored, DRAIN_LIMIT).await?))
            }
            (_, None) => Ok((0, Duration::ZERO)),
        }
    }
}
