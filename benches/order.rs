//! Measures on three nodes what order, tokens and a blocked key cost, as ratios to the same work without them.
//!
//! Arguments select some of the parts `deliveries`, `puts`, `blocked` and `tokens`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::v1::{HttpParameters, PutEventsRequest, PutEventsRequestEntry, Target};
use bascule_tests::chance::now_us;
use bascule_tests::client::{entry, signing, target};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::receiver::Receiver;
use bascule_tests::table_size::table_bytes;
use bascule_tests::{Outcome, command, orders, wait};
use tokio::task::{JoinSet, block_in_place};

const PRODUCERS: u64 = 20;
const BATCH: u64 = 10;
const ROUNDS: usize = 6;
const LIMIT: Duration = Duration::from_secs(600);

const SAMPLES: usize = 5;
const PUTS_PER_NODE: usize = 250;
const WINDOW_SECONDS: u64 = 60;
const WINDOWS: u64 = 9;
const TOKENS_PER_SECOND: u64 = 4_000;
const PARTS: [&str; 4] = ["deliveries", "puts", "blocked", "tokens"];
const DELIVERIES: [(&str, With, u64); 3] = [
    ("deliveries without a key", With::Nothing, 15_000),
    ("  with 1,000 keys", With::Keys(1_000), 15_000),
    ("  with one key", With::Keys(1), 600),
];
const PUTS: [(&str, With, u64); 3] = [
    ("puts without retries", With::Nothing, 60_000),
    ("  with automatic retries", With::AttemptIds, 60_000),
    ("  with a token for each entry", With::Tokens, 10_000),
];

static NEXT: AtomicU64 = AtomicU64::new(1);

/// What the events of a measurement have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum With {
    Nothing,
    AttemptIds,
    Tokens,
    Keys(u64),
    FailingKey,
}

fn request(source: &str, with: With) -> PutEventsRequest {
    let call = NEXT.fetch_add(1, Ordering::Relaxed);
    let to = if with == With::FailingKey { "failing" } else { "working" };
    let event = entry(source, to, &format!(r#"{{"text":"{}"}}"#, orders::padding(200)));
    let entries = (call * BATCH..(call + 1) * BATCH).map(|number| match with {
        With::Nothing | With::AttemptIds => event.clone(),
        With::Tokens => PutEventsRequestEntry { client_token: number.to_string(), ..event.clone() },
        With::Keys(count) => PutEventsRequestEntry { ordering_key: (number % count).to_string(), ..event.clone() },
        With::FailingKey => PutEventsRequestEntry { ordering_key: to.to_owned(), ..event.clone() },
    });
    let attempt_id =
        if with == With::AttemptIds { format!("00000000-0000-4000-8000-{call:012}") } else { String::new() };
    PutEventsRequest { entries: entries.collect(), attempt_id, ..PutEventsRequest::default() }
}

/// Returns the events per second.
async fn put(nodes: &Nodes, source: &'static str, with: With, events: u64) -> Outcome<f64> {
    let (mut producers, began) = (JoinSet::<Outcome>::new(), Instant::now());
    for number in 0..PRODUCERS {
        let client = nodes.client(1 + number % 3).await?;
        producers.spawn(async move {
            for _ in 0..events / PRODUCERS / BATCH {
                let response = client.session().events().put_events(request(source, with)).await?.into_inner();
                ensure!(response.failed_entry_count == 0, "{response:?}");
            }
            Ok(())
        });
    }
    producers.join_all().await.into_iter().collect::<Outcome>()?;
    Ok(events as f64 / began.elapsed().as_secs_f64())
}

/// Returns the events per second at which the webhook gets a backlog.
async fn deliver(nodes: &Nodes, with: With, events: u64) -> Outcome<f64> {
    let control = |verb| command::run_json(nodes.node(1)?, &["target", verb, "--rule", "hook", "--id", "hook"]);
    let client = nodes.client(1).await?;
    control("pause")?;
    put(nodes, "hook", with, events).await?;
    control("resume")?;
    let began = Instant::now();
    // The last outcomes wait for a checkpoint, which is not part of the rate.
    let pending = async || Ok(Some(client.deliveries("", "hook").await?[0].pending).filter(|it| *it <= events / 10));
    let pending = wait::until_every(Duration::from_millis(50), "the backlog is delivered", LIMIT, pending).await?;
    let rate = (events - pending) as f64 / began.elapsed().as_secs_f64();
    client.settled("", "hook", LIMIT).await?;
    Ok(rate)
}

/// Prints the rate of each row over all rounds, and its ratio to that of the first. Each measurement has a new cluster,
/// so that it does not pay for the flushes and compactions of another.
async fn compare(rows: [(&str, With, u64); 3], measure: impl AsyncFn(&Nodes, With, u64) -> Outcome<f64>) -> Outcome {
    let mut seconds_per_event = [0.0; 3];
    for round in 0..ROUNDS {
        for at in if round % 2 == 0 { [0, 1, 2] } else { [1, 0, 2] } {
            let (nodes, _receiver) = start().await?;
            seconds_per_event[at] += 1.0 / measure(&nodes, rows[at].1, rows[at].2).await? / ROUNDS as f64;
            nodes.end()?;
        }
    }
    for ((name, ..), seconds) in rows.iter().zip(seconds_per_event) {
        writeln!(io::stdout(), "{name:<32}{:>8.0} events/s{:>7.2}", 1.0 / seconds, seconds_per_event[0] / seconds)?;
    }
    Ok(())
}

/// Returns the times from put to arrival, in microseconds, of keys that work.
async fn latencies(nodes: &Nodes, receiver: &Receiver) -> Outcome<Vec<u64>> {
    let mut sent = BTreeMap::new();
    // Which node leads differs after a restart, so each node takes a third of the puts.
    for number in nodes.numbers() {
        let client = nodes.client(number).await?;
        for _ in 0..PUTS_PER_NODE {
            let began_us = now_us();
            let ids = client.put(request("hook", With::Keys(1_000)).entries).await?;
            sent.extend(ids.into_iter().map(|id| (id, began_us)));
            wait::let_pass(Duration::from_millis(15), "the load is light").await;
        }
    }
    wait::until("all have arrived", LIMIT, async || {
        let records = receiver.records()?;
        let times: Vec<u64> =
            records.iter().filter_map(|it| Some(it.time_us.saturating_sub(*sent.get(&it.event_id)?))).collect();
        Ok((times.len() >= sent.len()).then_some(times))
    })
    .await
}

/// Prints the p99 of all samples and of each, the nodes' processor time, and the memory of the largest node.
async fn observe(when: &str, nodes: &Nodes, receiver: &Receiver) -> Outcome {
    wait::let_pass(Duration::from_secs(20), "the compactions of earlier puts must not be measured").await;
    let daemons: Vec<_> = nodes.numbers().into_iter().map(|number| nodes.node(number)).collect::<Outcome<_>>()?;
    let processor_time = || daemons.iter().map(|it| it.processor_time()).sum::<Outcome<Duration>>();
    let (before, mut samples) = (processor_time()?, Vec::new());
    for _ in 0..SAMPLES {
        samples.push(latencies(nodes, receiver).await?);
    }
    let seconds = processor_time()?.saturating_sub(before).as_secs();
    let memory = daemons.iter().filter_map(|it| it.rss_bytes().ok()).max().context("no node runs")? >> 20;
    let (all, each) = (p99_ms(samples.concat()), samples.into_iter().map(p99_ms).collect::<Vec<_>>());
    Ok(writeln!(io::stdout(), "{when:<32}p99 {all:.1} ms {each:.1?}, {seconds} processor seconds, {memory} MiB")?)
}

fn p99_ms(mut times_us: Vec<u64>) -> f64 {
    times_us.sort_unstable();
    times_us[times_us.len() * 99 / 100] as f64 / 1e3
}

async fn start() -> Outcome<(Nodes, Receiver)> {
    let nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    let (client, receiver) = (nodes.client(1).await?, nodes.receiver()?);
    let hook = target("hook", &client.destination("hook", &receiver.url("/ok/*"), signing()).await?);
    let path = HttpParameters { path_parameter_values: vec!["$.detail-type".to_owned()], ..Default::default() };
    client.rule("", "hook", r#"{"source":["hook"]}"#).await?;
    client.targets("", "hook", vec![Target { ordered: Some(true), http_parameters: Some(path), ..hook }]).await?;
    client.queued("queue", r#"{"source":["queue"]}"#).await?;
    receiver.behave("/ok/failing", "/status/500")?;
    Ok((nodes, receiver))
}

async fn kill_each(nodes: &mut Nodes) -> Outcome {
    for number in nodes.numbers() {
        nodes.node_mut(number)?.kill9()?;
        block_in_place(|| nodes.node_mut(number)?.start_again())?;
        nodes.whole(LIMIT).await?;
    }
    Ok(())
}

async fn blocked((mut nodes, receiver): (Nodes, Receiver)) -> Outcome {
    for (when, events) in [("no key is blocked", 0), ("a million events are blocked", 1_000_000)] {
        put(&nodes, "hook", With::FailingKey, events).await?;
        observe(when, &nodes, &receiver).await?;
        kill_each(&mut nodes).await?;
        observe("  after each node was killed", &nodes, &receiver).await?;
    }
    nodes.end()
}

/// Prints the size of a node's tables during each window. The events match no rule, so only their tokens are stored.
/// Expired tokens leave the disk at a compaction, so sizes are compared over three windows at a time.
async fn tokens(nodes: Nodes) -> Outcome {
    let (node, mut ticks) = (nodes.node(1)?, tokio::time::interval(Duration::from_secs(1)));
    command::run_json(node, &["bus", "update", "default", "--deduplication-seconds", &WINDOW_SECONDS.to_string()])?;
    let mut sizes = Vec::new();
    for window in 1..=WINDOWS {
        let (began, mut most) = (Instant::now(), 0);
        for _ in 0..WINDOW_SECONDS {
            ticks.tick().await;
            put(&nodes, "nowhere", With::Tokens, TOKENS_PER_SECOND).await?;
            most = most.max(table_bytes(&node.data())?);
        }
        let (tokens, seconds) = (window * WINDOW_SECONDS * TOKENS_PER_SECOND, began.elapsed().as_secs());
        writeln!(
            io::stdout(),
            "window {window} ({seconds} s): {tokens} tokens so far, tables of up to {} MB",
            most / 1_000_000
        )?;
        sizes.push(most);
    }
    let peaks: Vec<u64> = sizes.chunks(3).filter_map(|three| three.iter().copied().max()).collect();
    ensure!(peaks[2] <= peaks[1] + peaks[1] / 5, "the tables keep growing: {peaks:?} bytes in each three windows");
    nodes.end()
}

#[tokio::main]
async fn main() -> Outcome {
    let asked: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    ensure!(asked.iter().all(|word| PARTS.contains(&word.as_str())), "the parts are {PARTS:?}, not {asked:?}");
    for part in PARTS.into_iter().filter(|part| asked.is_empty() || asked.iter().any(|word| word == part)) {
        match part {
            "deliveries" => compare(DELIVERIES, deliver).await?,
            "puts" => compare(PUTS, async |nodes, with, events| put(nodes, "queue", with, events).await).await?,
            "blocked" => blocked(start().await?).await?,
            _ => tokens(start().await?.0).await?,
        }
    }
    Ok(())
}
