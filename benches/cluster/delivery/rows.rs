//! Sets up both sides and their destinations, and runs the selected rows in interleaved rounds.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_bench_cluster::certificates::certify;
use bascule_bench_cluster::load::{self, Calls};
use bascule_bench_cluster::nats::Nats;
use bascule_bench_cluster::run::{peer_program, say};
use bascule_tests::Outcome;
use tokio::runtime::Handle;

use crate::arguments::Arguments;
use crate::arrivals::Arrivals;
use crate::broker::Broker;
use crate::measure::{Destination, Load, Meter, Sample, Side};
use crate::ours::Ours;
use crate::peer::Peer;
use crate::receiver::{Behaviour, Receiver};

/// Each destination, with the rows that select its live load and its backlog.
const DESTINATIONS: [(Destination, &str, &str); 4] = [
    (Destination::Webhook, "webhook", "backlog"),
    (Destination::Queue, "queue", "queue"),
    (Destination::FanOut, "fan-out", "fan-out"),
    (Destination::Broker, "broker", "broker"),
];
/// The load before each live measurement.
const WARM_UP: Duration = Duration::from_millis(500);
/// The webhook targets of the row `dead-target`.
const TARGETS: usize = 100;
/// Calls time out after five seconds. After this much load, a short measurement sees calls that hang, their timeouts,
/// and the circuit breaker.
const DEAD_LEAD: Duration = Duration::from_secs(4);

/// The samples of one side in one measurement, one per round.
pub struct Series {
    /// The measurement, such as `webhook-live`.
    pub name: String,
    /// `bascule` or `nats`; for `dead-target`, `healthy` or `dead`.
    pub side: &'static str,
    /// The samples.
    pub samples: Vec<Sample>,
}

/// Everything that runs during the benchmark, and the results so far.
pub struct Bench<'a> {
    /// The results, in the order in which they were first measured.
    pub results: Vec<Series>,
    arguments: &'a Arguments,
    ours: Arc<Ours>,
    meter: Meter,
    broker: Option<Broker>,
    certificates: PathBuf,
}

impl<'a> Bench<'a> {
    /// Starts the receivers and the clusters in `home`. Consumers will run on `runtime`.
    ///
    /// # Errors
    /// Fails if a server does not start or a call is rejected.
    pub async fn set_up(arguments: &'a Arguments, home: &Path, runtime: &Handle) -> Outcome<Self> {
        let (certificates, arrivals) = (home.join("receivers"), Arrivals::default());
        certify(&certificates)?;
        let receiver = Receiver::start(&certificates, Behaviour::Record(arrivals.clone()))?;
        let ours = Arc::new(Ours::form(&home.join("bascule"), arguments.nodes, &certificates).await?);
        ours.add_webhook(Destination::Webhook.name(), &receiver.url()).await?;
        if arguments.wants("dead-target") {
            for nth in 0..TARGETS - 1 {
                ours.add_webhook(&healthy_target(nth), &receiver.url()).await?;
            }
        }
        let (mut sides, mut broker) = (vec![Side::Ours(Arc::clone(&ours))], None);
        if let Some(program) = peer_program()? {
            let address = broker.insert(Broker::start(&certificates, &program, arrivals.clone()).await?).address();
            ours.add_broker(address).await?;
            // With a size limit, the stream would discard part of a large backlog.
            let nats = Nats::form(&home.join("nats"), &program, None).await?;
            let peer = Peer::new(nats, &certificates, receiver.address, address, arguments.acks_each)?;
            sides.push(Side::Peer(Arc::new(peer)));
        }
        say(&format!("Bascule runs as the processes {:?}", ours.cluster.pids()?))?;
        let meter = Meter { arrivals, receiver, runtime: runtime.clone(), sides, home: home.to_owned() };
        Ok(Self { results: Vec::new(), arguments, ours, meter, broker, certificates })
    }

    /// Runs all rounds. Backlogs come last, because their compactions would disturb the short measurements.
    ///
    /// # Errors
    /// Fails if a call is rejected or an event does not arrive.
    pub async fn rounds(&mut self) -> Outcome {
        let arguments = self.arguments;
        let has_broker = self.broker.is_some();
        let destinations = || DESTINATIONS.into_iter().filter(move |(to, ..)| has_broker || *to != Destination::Broker);
        for round in 1..=arguments.rounds {
            say(&format!("round {round} of {}", arguments.rounds))?;
            for (to, ..) in destinations().filter(|(_, row, _)| arguments.wants(row)) {
                self.live(to, round).await?;
            }
            if arguments.wants("dead-target") {
                self.dead_target(round).await?;
            }
        }
        for round in 1..=arguments.backlog_rounds {
            for (to, ..) in destinations().filter(|(.., row)| arguments.wants(row)) {
                for side in in_turn(self.meter.sides.clone(), round) {
                    let [fill, drain] =
                        self.meter.backlog(&side, to, arguments.backlog.div_ceil(to.copies() as u64)).await?;
                    self.record(&format!("{}-fill", to.name()), side.name(), fill);
                    self.record(&format!("{}-drain", to.name()), side.name(), drain);
                }
            }
        }
        Ok(())
    }

    /// Stops everything.
    ///
    /// # Errors
    /// Fails if a daemon does not exit cleanly.
    pub fn end(self) -> Outcome {
        drop(self.meter);
        Arc::into_inner(self.ours).context("a caller is still running")?.cluster.nodes.end()
    }

    async fn live(&mut self, to: Destination, round: usize) -> Outcome {
        let (spans, rate) = ([WARM_UP, self.arguments.span], self.arguments.rate);
        for (step, loads) in [("live", spans.map(Load::Full)), ("latency", spans.map(|span| Load::Paced(rate, span)))] {
            let name = format!("{}-{step}", to.name());
            for side in in_turn(self.meter.sides.clone(), round) {
                let sample = self.meter.live(&name, &side, to, loads).await?;
                self.record(&name, side.name(), sample);
            }
        }
        Ok(())
    }

    async fn dead_target(&mut self, round: usize) -> Outcome {
        for side in in_turn(vec!["healthy", "dead"], round) {
            let behaviour =
                if side == "dead" { Behaviour::Hang } else { Behaviour::Record(self.meter.arrivals.clone()) };
            // A new target, because the circuit breaker of an earlier one is open.
            let (last, receiver) = (format!("{side}-{round}"), Receiver::start(&self.certificates, behaviour)?);
            self.ours.add_webhook(&last, &receiver.url()).await?;
            let (lead, puts) = (self.spread_puts(&last, DEAD_LEAD), self.spread_puts(&last, self.arguments.span));
            let sample = self.meter.observe(&format!("dead-target {side}"), &self.meter.sides[0], lead, puts).await?;
            ensure!(receiver.connections() > 0, "the last target was never called; raise `--rate`");
            self.ours.remove(&last).await?;
            self.record("dead-target", side, sample);
        }
        Ok(())
    }

    /// Puts single events for each of [`TARGETS`] targets in turn. Those for the `last` get no number, so only the
    /// others are measured.
    async fn spread_puts(&self, last: &str, span: Duration) -> Outcome<Calls> {
        load::paced(self.arguments.rate, span, |nth| {
            let (ours, target) = (Arc::clone(&self.ours), nth % TARGETS);
            let event = if target == TARGETS - 1 {
                ours.cluster.event(None, last)
            } else {
                ours.cluster.event(Some(self.meter.arrivals.issue(1).start), healthy_target(target))
            };
            async move { ours.cluster.put(nth, vec![event]).await }
        })
        .await
    }

    fn record(&mut self, name: &str, side: &'static str, sample: Sample) {
        match self.results.iter_mut().find(|series| series.name == name && series.side == side) {
            Some(series) => series.samples.push(sample),
            None => self.results.push(Series { name: name.to_owned(), side, samples: vec![sample] }),
        }
    }
}

fn healthy_target(nth: usize) -> String {
    format!("webhook-{nth}")
}

/// Reverses the order in every second round, so that neither side always runs after the other.
fn in_turn<T>(mut sides: Vec<T>, round: usize) -> Vec<T> {
    if round.is_multiple_of(2) {
        sides.reverse();
    }
    sides
}
