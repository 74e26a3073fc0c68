//! Takes one measurement of one side: puts events, waits until all have arrived, and reads what that cost.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_bench_cluster::events;
use bascule_bench_cluster::load::{self, Calls};
use bascule_bench_cluster::machine::{Spent, Watch, stored_bytes};
use bascule_bench_cluster::run::say;
use bascule_tests::Outcome;
use tokio::runtime::Handle;

use crate::arrivals::Arrivals;
use crate::consumers::{self, Consumers};
use crate::ours::Ours;
use crate::peer::Peer;
use crate::receiver::Receiver;

/// Events per put at full speed.
const BATCH_EVENTS: usize = 10;
/// Concurrent puts at full speed.
const OPEN_PUTS: usize = 16;
/// Time for the last checkpoint or acknowledgement, whose cost belongs to the measurement.
const TAIL: Duration = Duration::from_millis(300);

/// Where events are delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// The HTTPS receiver.
    Webhook,
    /// Consumers that only acknowledge.
    Queue,
    /// Ten of those, each of which gets every event.
    FanOut,
    /// Another NATS server.
    Broker,
}

impl Destination {
    /// Returns its name in the results, which is also that of its target.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Queue => "queue",
            Self::FanOut => "fan-out",
            Self::Broker => "broker",
        }
    }

    /// Returns how often each event must arrive.
    pub const fn copies(self) -> usize {
        if matches!(self, Self::FanOut) { 10 } else { 1 }
    }

    /// Returns the name of the target, or of the NATS consumer, that gets one of the copies.
    pub fn name_of_copy(self, nth: usize) -> String {
        if self.copies() == 1 { self.name().to_owned() } else { format!("{}-{nth}", self.name()) }
    }
}

/// How events are put.
#[derive(Debug, Clone, Copy)]
pub enum Load {
    /// Batches at full speed for some time.
    Full(Duration),
    /// Single events, this many per second, for some time.
    Paced(u32, Duration),
    /// Batches at full speed until this many events are put, rounded up to a whole batch.
    Count(u64),
}

/// One of the two systems.
#[derive(Clone)]
pub enum Side {
    /// Bascule.
    Ours(Arc<Ours>),
    /// NATS with its consumer.
    Peer(Arc<Peer>),
}

impl Side {
    /// Returns its name in the results.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ours(_) => "bascule",
            Self::Peer(_) => "nats",
        }
    }

    fn pids(&self) -> Outcome<Vec<u32>> {
        match self {
            Self::Ours(ours) => ours.cluster.pids(),
            Self::Peer(peer) => peer.nats.pids(),
        }
    }

    async fn put(self, arrivals: Arrivals, to: Destination, caller: usize, count: usize) -> Outcome<u64> {
        let numbers = arrivals.issue(count);
        match self {
            Self::Ours(ours) => {
                let entries = numbers.map(|number| ours.cluster.event(Some(number), to.name())).collect();
                ours.cluster.put(caller, entries).await
            }
            Self::Peer(peer) if count == 1 => peer.nats.publish(caller, events::message(numbers.start)).await,
            Self::Peer(peer) => peer.nats.publish_batch(caller, numbers.map(events::message).collect()).await,
        }
    }

    async fn settle(&self, to: Destination) -> Outcome {
        match self {
            Self::Ours(ours) => ours.settle(to).await,
            Self::Peer(peer) => peer.settle(to).await,
        }
    }
}

/// The result of one measurement.
#[derive(Debug, Clone)]
pub struct Sample {
    /// The number of different events.
    pub events: u64,
    /// Events per second that were acknowledged; NaN if none was put.
    pub put_rate: f64,
    /// Events per second that arrived while puts went on, or else until the last one; NaN if none was to arrive.
    pub arrival_rate: f64,
    /// The median time from put to arrival in microseconds; NaN for a backlog.
    pub p50_us: f64,
    /// Its 99th percentile.
    pub p99_us: f64,
    /// Arrivals of events that had arrived before.
    pub duplicates: u64,
    /// What it cost.
    pub cost: Cost,
}

/// What was used from the first put until shortly after the last arrival.
#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// Processor time and disk writes of the processes.
    pub spent: Spent,
    /// Processor time of the consumers in seconds. It is part of that of the clients.
    pub consumers: f64,
    /// Connections that were opened to the webhook.
    pub connections: u64,
    /// By how much the folders of the side's servers grew, logs included. It is negative if they shrank.
    pub stored_bytes: f64,
    /// The time in which all this was used.
    pub took: Duration,
}

/// What all measurements share.
pub struct Meter {
    /// The events of the current measurement.
    pub arrivals: Arrivals,
    /// The webhook.
    pub receiver: Receiver,
    /// The consumers' threads.
    pub runtime: Handle,
    /// Bascule, and NATS if it is there.
    pub sides: Vec<Side>,
    /// The folder in which each side has a folder of its name.
    pub home: PathBuf,
}

impl Meter {
    /// Measures deliveries that keep up with the load as well as they can. `warm_up` opens the connections before.
    ///
    /// # Errors
    /// Fails if a call is rejected or an event does not arrive.
    pub async fn live(&self, name: &str, side: &Side, to: Destination, [warm_up, load]: [Load; 2]) -> Outcome<Sample> {
        if let Side::Peer(peer) = side {
            peer.hold(to).await?;
        }
        let consumers = self.deliver(side, to).await?;
        let label = format!("{name} {}", side.name());
        let sample = self.observe(&label, side, self.put(side, to, warm_up), self.put(side, to, load)).await;
        // A failed consumer explains missing events, so its error goes first.
        consumers.stop().await?;
        let sample = sample?;
        side.settle(to).await?;
        Ok(sample)
    }

    /// Runs `warm_up`, and then measures the events that `puts` puts.
    ///
    /// # Errors
    /// As [`Meter::live`].
    pub async fn observe(
        &self,
        label: &str,
        side: &Side,
        warm_up: impl Future<Output = Outcome<Calls>>,
        puts: impl Future<Output = Outcome<Calls>>,
    ) -> Outcome<Sample> {
        warm_up.await?;
        self.arrivals.complete().await?;
        let (_, earlier_duplicates) = self.arrivals.take(Instant::now())?;
        let began = Instant::now();
        let work = async {
            let puts = puts.await?;
            let arrival_rate = self.arrivals.count() as f64 / puts.took.as_secs_f64();
            self.arrivals.complete().await?;
            Ok((puts, arrival_rate))
        };
        let ((puts, arrival_rate), cost) = self.cost_of(label, side, work).await?;
        let (arrived, duplicates) = self.arrivals.take(began)?;
        Ok(Sample {
            events: puts.events,
            put_rate: puts.rate(),
            arrival_rate,
            p50_us: arrived.at(0.5),
            p99_us: arrived.at(0.99),
            duplicates: earlier_duplicates + duplicates,
            cost,
        })
    }

    /// Measures how a backlog is put, and how it drains.
    ///
    /// # Errors
    /// As [`Meter::live`].
    pub async fn backlog(&self, side: &Side, to: Destination, events: u64) -> Outcome<[Sample; 2]> {
        let label = |step: &str| format!("{}-{step} {}", to.name(), side.name());
        match side {
            Side::Ours(ours) => ours.hold(to).await?,
            Side::Peer(peer) => peer.hold(to).await?,
        }
        let (puts, cost) = self.cost_of(&label("fill"), side, self.put(side, to, Load::Count(events))).await?;
        ensure!(self.arrivals.count() == 0, "events arrived although delivery was stopped");
        let (events, unknown) = (puts.events, f64::NAN);
        let fill = Sample {
            events,
            put_rate: puts.rate(),
            arrival_rate: unknown,
            p50_us: unknown,
            p99_us: unknown,
            duplicates: 0,
            cost,
        };
        let work = async {
            let began = Instant::now();
            let consumers = self.deliver(side, to).await?;
            let complete = self.arrivals.complete().await;
            consumers.stop().await?;
            complete.map(|()| began)
        };
        let (began, cost) = self.cost_of(&label("drain"), side, work).await?;
        side.settle(to).await?;
        let (arrived, duplicates) = self.arrivals.take(began)?;
        let drain = Sample { put_rate: unknown, arrival_rate: arrived.rate(), duplicates, cost, ..fill };
        Ok([fill, drain])
    }

    async fn deliver(&self, side: &Side, to: Destination) -> Outcome<Consumers> {
        match side {
            Side::Ours(ours) => ours.deliver(to, &self.arrivals, &self.runtime).await,
            Side::Peer(peer) => Ok(peer.deliver(to, &self.arrivals, &self.runtime)),
        }
    }

    async fn put(&self, side: &Side, to: Destination, load: Load) -> Outcome<Calls> {
        let calls = |count| {
            let (side, arrivals) = (side.clone(), self.arrivals.clone());
            move |caller| side.clone().put(arrivals.clone(), to, caller, count)
        };
        match load {
            Load::Full(span) => load::closed(OPEN_PUTS, span, calls(BATCH_EVENTS)).await,
            Load::Paced(per_second, span) => load::paced(per_second, span, calls(1)).await,
            Load::Count(events) => {
                let begun = Arc::new(AtomicU64::new(0));
                let goes_on = move || begun.fetch_add(BATCH_EVENTS as u64, Ordering::Relaxed) < events;
                load::closed_while(OPEN_PUTS, goes_on, calls(BATCH_EVENTS)).await
            }
        }
    }

    async fn cost_of<T>(&self, label: &str, side: &Side, work: impl Future<Output = Outcome<T>>) -> Outcome<(T, Cost)> {
        say(&format!("measuring {label}"))?;
        let other = self.sides.iter().find(|other| other.name() != side.name());
        let (servers, beside) = (side.pids()?, other.map(Side::pids).transpose()?.unwrap_or_default());
        let (consumers, connections) = (consumers::processor_time()?, self.receiver.connections());
        let folder = self.home.join(side.name());
        let stored_before = stored_bytes(&folder) as f64;
        let (watch, began) = (Watch::start(&servers, &beside)?, Instant::now());
        let result = work.await.map_err(|error| error.context(format!("cannot measure {label}")))?;
        tokio::time::sleep(TAIL).await;
        let cost = Cost {
            consumers: consumers::processor_time()? - consumers,
            connections: self.receiver.connections() - connections,
            took: began.elapsed(),
            stored_bytes: stored_bytes(&folder) as f64 - stored_before,
            // Last, because it waits for the disk.
            spent: watch.stop()?,
        };
        Ok((result, cost))
    }
}
