//! Reports how the processor time of an event spreads over nodes and threads, with and without keys and tokens.
//!
//! A small machine cannot show the rate of a large cluster, but it can show which part would limit it. Each node runs
//! with the threads that it would have on 16 cores.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::{Outcome, command, orders, wait};
use tempfile::TempDir;
use tokio::task::JoinSet;

const ROUNDS: usize = 3;
const EVENTS: u64 = 72_000;
const BATCH: u64 = 10;
const PRODUCERS_PER_NODE: u64 = 8;
const KEYS: u64 = 1_000;
const LIMIT: Duration = Duration::from_secs(600);

static NEXT: AtomicU64 = AtomicU64::new(0);

/// What the events of a measurement have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum With {
    Nothing,
    Keys,
    Tokens,
}

/// Events per second, microseconds per event of all nodes and of the busiest, and the busiest thread's share of its node.
type Figures = [f64; 4];

fn batch(with: With, event: &PutEventsRequestEntry) -> Vec<PutEventsRequestEntry> {
    let first = NEXT.fetch_add(BATCH, Ordering::Relaxed);
    let numbered = |number: u64| match with {
        With::Nothing => event.clone(),
        With::Keys => PutEventsRequestEntry { ordering_key: (number % KEYS).to_string(), ..event.clone() },
        With::Tokens => PutEventsRequestEntry { client_token: number.to_string(), ..event.clone() },
    };
    (first..first + BATCH).map(numbered).collect()
}

/// Returns the microseconds that each thread of a process has run.
fn thread_times(pid: u32) -> Outcome<BTreeMap<std::ffi::OsString, f64>> {
    let mut times = BTreeMap::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?;
        // A thread can end at any time.
        let Ok(text) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
        times.insert(thread.file_name(), text.split(' ').next().context("no time")?.parse::<f64>()? / 1_000.0);
    }
    Ok(times)
}

async fn put_and_deliver(nodes: &Nodes, client: &Client, with: With) -> Outcome {
    let (expected, mut producers) =
        (client.counts("", "all", "all").await?.delivered + EVENTS, JoinSet::<Outcome>::new());
    let count = nodes.numbers().len() as u64;
    for producer in 0..count * PRODUCERS_PER_NODE {
        let (client, event) =
            (nodes.client(1 + producer % count).await?, entry("shop", "Order", &orders::order(producer, 830)));
        producers.spawn(async move {
            for _ in 0..EVENTS / BATCH / count / PRODUCERS_PER_NODE {
                client.put(batch(with, &event)).await?;
            }
            Ok(())
        });
    }
    producers.join_all().await.into_iter().collect::<Outcome>()?;
    let is_done = async || Ok((client.counts("", "all", "all").await?.delivered >= expected).then_some(()));
    wait::until_every(wait::LONG_PAUSE, "all deliveries", LIMIT, is_done).await
}

async fn measure(nodes: &Nodes, client: &Client, with: With) -> Outcome<Figures> {
    let read = || -> Outcome<Vec<_>> {
        let daemons = nodes.numbers().into_iter().map(|number| nodes.node(number));
        daemons.map(|it| it.and_then(|it| Ok((it.processor_time()?, thread_times(it.pid()?)?)))).collect()
    };
    let (before, began) = (read()?, Instant::now());
    put_and_deliver(nodes, client, with).await?;
    let mut figures = [EVENTS as f64 / began.elapsed().as_secs_f64(), 0.0, 0.0, 0.0];
    for ((earlier, earlier_threads), (later, threads)) in before.into_iter().zip(read()?) {
        let micros = (later - earlier).as_secs_f64() * 1e6;
        let used = threads.iter().map(|(id, time)| time - earlier_threads.get(id).unwrap_or(&0.0));
        figures[1] += micros / EVENTS as f64;
        figures[2] = figures[2].max(micros / EVENTS as f64);
        figures[3] = figures[3].max(used.fold(0.0, f64::max) / micros);
    }
    Ok(figures)
}

/// Returns the median of each figure.
async fn of_cluster(count: u32) -> Outcome<BTreeMap<With, Figures>> {
    let (delivered, zones) = (TempDir::new()?, (0..count).map(|nth| format!("zone-{}", nth % 3)).collect());
    let environment = vec![("TOKIO_WORKER_THREADS".to_owned(), "16".to_owned())];
    let plan = Plan { zones, groups: 4 * count, environment, ways: Ways::Straight, ..Plan::zones(count) }
        .set("log.level=warn")
        .set("limits.principal_calls_per_second=1000000")
        .set("limits.bus_events_per_second=10000000")
        .set(&format!("delivery.log_folder={}", delivered.path().display()));
    let nodes = Nodes::form(&plan).await?;
    command::run_json(nodes.node(1)?, &["cluster", "grow"])?;
    let client = nodes.client(1).await?;
    client.rule("", "all", r#"{"source":["shop"]}"#).await?;
    client.targets("", "all", vec![target("all", "arn:aws:logs:us-east-1:000000000000:log-group:all")]).await?;
    // This fills the caches.
    put_and_deliver(&nodes, &client, With::Nothing).await?;
    let mut rounds = BTreeMap::<With, Vec<Figures>>::new();
    for with in [[With::Nothing, With::Keys, With::Tokens]; ROUNDS].concat() {
        rounds.entry(with).or_default().push(measure(&nodes, &client, with).await?);
    }
    nodes.end()?;
    let median = |rounds: &[Figures], at: usize| {
        let mut all: Vec<f64> = rounds.iter().map(|figures| figures[at]).collect();
        all.sort_by(f64::total_cmp);
        all[ROUNDS / 2]
    };
    Ok(rounds.into_iter().map(|(with, rounds)| (with, [0, 1, 2, 3].map(|at| median(&rounds, at)))).collect())
}

#[tokio::main]
async fn main() -> Outcome {
    writeln!(io::stdout(), "nodes  with     events/s  µs, all nodes  µs, busiest node  its busiest thread")?;
    for count in [3, 9] {
        for (with, [rate, all, busiest, thread]) in of_cluster(count).await? {
            let with = format!("{with:?}").to_lowercase();
            writeln!(
                io::stdout(),
                "{count:<7}{with:<9}{rate:>8.0}{all:>15.1}{busiest:>18.1}{:>18.1} %",
                100.0 * thread
            )?;
        }
    }
    Ok(())
}
