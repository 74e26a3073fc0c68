//! Offers ten times the load that the cluster can take, and measures what it still delivers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_bench_cluster::load::{self, Calls};
use bascule_bench_cluster::machine::Watch;
use bascule_bench_cluster::run::say;
use bascule_bench_cluster::spread::{Spread, fine, whole};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use crate::arguments::Arguments;
use crate::ours::{Ours, Wanted};

const BATCH_EVENTS: usize = 10;
/// The peak is the best rate with any of these numbers of open puts.
const PEAK_OPEN_PUTS: [usize; 2] = [16, 256];
const FACTOR: f64 = 10.0;
/// These measurements last this many times as long as others, so that queues fill.
const SPANS: u32 = 2;
/// The producers of a flood. Each has one put open, and they share connections up to a connection's limit of calls.
const PRODUCERS: usize = 3_072;
const PRODUCERS_PER_CONNECTION: usize = 128;
const DRAIN_LIMIT: Duration = Duration::from_secs(60);

/// What a producer does after a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// Waits as long as the node asks, as the client library does.
    Waits,
    /// Sends its next put on time.
    GoesOn,
}

/// The puts of some producers.
#[derive(Default)]
struct Puts {
    accepted_us: Vec<u64>,
    refused: u64,
    /// Not stored either: the nodes answered each other too late.
    without_leader: u64,
}

/// One flood. Rates are in events per second.
#[derive(Debug, Clone)]
pub struct Sample {
    manner: Manner,
    peak: f64,
    offered: f64,
    accepted: f64,
    /// Until the last accepted event was delivered.
    delivered: f64,
    p99_ms: f64,
    without_leader: u64,
    memory_mib: f64,
    /// The producers' share of the processor time of producers and nodes.
    producers: f64,
}

/// Measures the peak and both kinds of flood in each round.
///
/// # Errors
/// Fails if a put has an unknown outcome, an overloaded node names no time to wait, or an event is not delivered.
pub async fn measure(ours: &Arc<Ours>, arguments: &Arguments) -> Outcome<Vec<Sample>> {
    let (mut clients, mut samples) = (Vec::new(), Vec::new());
    for number in ours.cluster.nodes.numbers().into_iter().cycle().take(PRODUCERS / PRODUCERS_PER_CONNECTION) {
        clients.push(ours.cluster.nodes.client(number).await?);
    }
    for nth in 1..=arguments.rounds {
        say(&format!("overload, round {nth} of {}", arguments.rounds))?;
        let mut peak: f64 = 0.0;
        for open in PEAK_OPEN_PUTS {
            let (began, caller) = (Instant::now(), Arc::clone(ours));
            let put = move |nth| {
                let ours = Arc::clone(&caller);
                async move { ours.put(nth, BATCH_EVENTS, Wanted::ByOne).await }
            };
            let events = load::closed(open, arguments.span * SPANS, put).await?.events;
            peak = peak.max(delivered_rate(ours, events, began).await?);
        }
        for manner in [Manner::Waits, Manner::GoesOn] {
            samples.push(flood(ours, &clients, manner, peak, arguments.span * SPANS).await?);
        }
    }
    Ok(samples)
}

async fn delivered_rate(ours: &Ours, events: u64, began: Instant) -> Outcome<f64> {
    ours.drained(events, DRAIN_LIMIT).await?;
    let rate = events as f64 / began.elapsed().as_secs_f64();
    ours.discard().map(|()| rate)
}

async fn flood(ours: &Arc<Ours>, clients: &[Client], manner: Manner, peak: f64, span: Duration) -> Outcome<Sample> {
    let pids = ours.cluster.pids()?;
    let (watch, began, mut producers) = (Watch::start(&pids, &[])?, Instant::now(), JoinSet::new());
    let between = Duration::from_secs_f64(BATCH_EVENTS as f64 / (FACTOR * peak));
    let period = between * u32::try_from(PRODUCERS)?;
    for (nth, client) in (0..).zip(clients.iter().cycle().take(PRODUCERS)) {
        let times = Times { first: began + between * nth, period, end: began + span };
        producers.spawn(produce(Arc::clone(ours), client.clone(), manner, times));
    }
    let (mut all, mut memory_bytes) = (Puts::default(), 0);
    while !producers.is_empty() {
        sleep(Duration::from_millis(100)).await;
        for number in ours.cluster.nodes.numbers() {
            memory_bytes = memory_bytes.max(ours.cluster.nodes.node(number)?.rss_bytes()?);
        }
        while let Some(puts) = producers.try_join_next() {
            let puts = puts??;
            all.accepted_us.extend(puts.accepted_us);
            all.refused += puts.refused;
            all.without_leader += puts.without_leader;
        }
    }
    let events = (all.accepted_us.len() * BATCH_EVENTS) as u64;
    let accepted = Calls::of(all.accepted_us, events, began.elapsed())?;
    let delivered = delivered_rate(ours, events, began).await?;
    let spent = watch.stop()?;
    Ok(Sample {
        manner,
        peak,
        offered: (events + (all.refused + all.without_leader) * BATCH_EVENTS as u64) as f64 / span.as_secs_f64(),
        accepted: accepted.rate(),
        delivered,
        p99_ms: accepted.at(0.99) / 1e3,
        without_leader: all.without_leader,
        memory_mib: memory_bytes as f64 / 1_048_576.0,
        producers: spent.clients / (spent.clients + spent.servers),
    })
}

/// When a producer puts. It skips the times at which its last put is still open.
struct Times {
    first: Instant,
    period: Duration,
    end: Instant,
}

async fn produce(ours: Arc<Ours>, client: Client, manner: Manner, times: Times) -> Outcome<Puts> {
    let (mut puts, mut due) = (Puts::default(), times.first);
    while due < times.end {
        sleep_until(due.into()).await;
        let began = Instant::now();
        let pause = match client.try_put(ours.events(BATCH_EVENTS, Wanted::ByOne)).await {
            Ok(answer) if answer.entries.iter().all(|entry| entry.error_code == Reason::NoLeader.name()) => {
                puts.without_leader += 1;
                Duration::ZERO
            }
            Ok(answer) => {
                ensure!(answer.failed_entry_count == 0, "entries failed: {:?}", answer.entries.first());
                puts.accepted_us.push(u64::try_from(began.elapsed().as_micros())?);
                Duration::ZERO
            }
            Err(status) => {
                let Refusal { reason: Reason::Overloaded, retry_after: Some(wait), .. } =
                    Refusal::from_status(&status)?
                else {
                    bail!("a put was not refused as overloaded, with a time to wait: {status:?}");
                };
                puts.refused += 1;
                if manner == Manner::Waits { wait } else { Duration::ZERO }
            }
        };
        due = (due + times.period).max(Instant::now() + pause);
    }
    Ok(puts)
}

/// Returns the results as a Markdown table.
pub fn table(samples: &[Sample]) -> String {
    let mut text =
        "| producers, after a refusal | peak, events/s | offered, of the peak | accepted, of the peak | delivered, \
        of the peak (goal ≥ 0.9) | p99 of accepted puts, ms | puts that found no leader | largest node, MiB | \
        producers' share of processor time |\n|---|---|---|---|---|---|---|---|---|\n"
            .to_owned();
    for (manner, name) in [(Manner::Waits, "wait as told"), (Manner::GoesOn, "do not wait")] {
        let of = |figure: fn(&Sample) -> f64| Spread::of(samples.iter().filter(|it| it.manner == manner).map(figure));
        let cells = [
            whole(of(|it| it.peak)),
            fine(of(|it| it.offered / it.peak)),
            fine(of(|it| it.accepted / it.peak)),
            fine(of(|it| it.delivered / it.peak)),
            whole(of(|it| it.p99_ms)),
            whole(of(|it| it.without_leader as f64)),
            whole(of(|it| it.memory_mib)),
            fine(of(|it| it.producers)),
        ];
        text += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    text
}
