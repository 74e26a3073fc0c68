//! Measures the rate of a link between two regions of one node each: without delay, with a round trip of 100 ms, and
//! with 1 % of the packets lost as well.
//!
//! All cases use the same path, and count the events in a queue of the receiver. `--events N` sets the size of one
//! measurement, and `--groups N` the number of shard groups.
//!
//! As root, the benchmark creates a network namespace in which `packet_relay.py` delays and drops packets. Without
//! root, a TCP proxy adds the delay, and loss is not measured. `BASCULED` names another daemon.

use std::env;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::{CreateRegionLinkRequest, PauseRegionLinkRequest, ResumeRegionLinkRequest};
use bascule_tests::client::Client;
use bascule_tests::nodes::Plan;
use bascule_tests::orders;
use bascule_tests::regions::{ARRIVED, BUS, FORWARDER, FROM, Pair, Region, TO, order};
use bascule_tests::{Outcome, wait};
use tokio::task::JoinSet;

mod slow_path;

use slow_path::{Conditions, PacketRelay};

const PLAIN: Conditions = Conditions { delay_ms: 0, loss: 0.0 };
const DELAYED: Conditions = Conditions { delay_ms: 100, loss: 0.0 };
const LOSSY: Conditions = Conditions { delay_ms: 100, loss: 0.01 };
/// In this order, a machine that gets slower or faster favours neither side of the ratio.
const ROUNDS: [Conditions; 5] = [PLAIN, DELAYED, DELAYED, PLAIN, LOSSY];
const PRODUCERS: u64 = 16;
const PUT_ENTRIES: u64 = 10;
const DETAIL_BYTES: usize = 200;
/// About the size of one event in a transfer.
const EVENT_BYTES: f64 = 500.0;
/// On a slow path, a measurement has only as many events as one connection carries in this time.
const MEASUREMENT_SECONDS: f64 = 15.0;
const LIMIT: Duration = Duration::from_secs(300);

struct Arguments {
    events: u64,
    groups: u32,
}

fn arguments() -> Outcome<Arguments> {
    // Twelve groups are the daemon's default.
    let mut arguments = Arguments { events: 60_000, groups: 12 };
    let mut words = env::args().skip(1).filter(|word| word != "--bench");
    while let Some(word) = words.next() {
        let value = words.next().unwrap_or_default();
        let problem = || format!("`{word}` needs a number, not `{value}`");
        match word.as_str() {
            "--events" => arguments.events = value.parse().with_context(problem)?,
            "--groups" => arguments.groups = value.parse().with_context(problem)?,
            _ => bail!("this benchmark takes `--events N` and `--groups N`, not `{word}`"),
        }
    }
    Ok(arguments)
}

fn main() -> Outcome {
    let arguments = arguments()?;
    let relay = match slow_path::enter_namespace() {
        Ok(()) => Some(PacketRelay::start()?),
        Err(error) => {
            writeln!(io::stdout(), "Packet loss is not measured, and a TCP proxy adds the delay: {error:#}")?;
            None
        }
    };
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(Box::pin(run(&arguments, relay)))
}

async fn run(arguments: &Arguments, mut relay: Option<PacketRelay>) -> Outcome {
    // Use the build folder, because the temporary folder may be in memory.
    let program = env::current_exe()?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(program.parent().context("no build folder")?)?;
    let [from, mut to] = [FROM, TO].map(|name| Plan {
        groups: arguments.groups,
        home: Some(folder.path().join(name)),
        ..Region::plan(name, 1)
    });
    if relay.is_some() {
        to = to.set(&format!("listen.region={}:6474", slow_path::LOCAL));
    }
    let pair = Box::pin(Pair::start_with(&from, &to)).await?;
    let endpoints = if relay.is_some() { vec![format!("{}:6474", slow_path::REMOTE)] } else { pair.to.endpoints() };
    pair.link_with(CreateRegionLinkRequest { endpoints, ..pair.link_request() }, pair.acceptance_request()).await?;
    pair.forward().await?;
    let mut link = Link { pair, sent: 0 };
    Box::pin(link.live(arguments.events / 10)).await?;

    let mut out = io::stdout();
    writeln!(out, "delay ms  loss %   events  backlog/s   live/s  one TCP connection, MB/s")?;
    let mut rates = Vec::new();
    for conditions in ROUNDS {
        let Conditions { delay_ms, loss } = conditions;
        let (mut events, mut path) = (arguments.events, "not measured".to_owned());
        match &mut relay {
            Some(relay) => {
                let bytes_per_second = relay.set(conditions)?;
                events = events.min((bytes_per_second * MEASUREMENT_SECONDS / EVENT_BYTES) as u64);
                path = format!("{:.1}", bytes_per_second / 1e6);
            }
            None if conditions == LOSSY => continue,
            None => link.pair.delay(Duration::from_millis(delay_ms)),
        }
        let (backlog, live) = (Box::pin(link.backlog(events)).await?, Box::pin(link.live(events)).await?);
        writeln!(out, "{delay_ms:>8}{:>8}{events:>9}{backlog:>11.0}{live:>9.0}  {path}", loss * 100.0)?;
        rates.push((conditions, [backlog, live]));
    }
    let sum = |of: Conditions, at: usize| rates.iter().filter(|row| row.0 == of).map(|row| row.1[at]).sum::<f64>();
    let [backlog, live] = [0, 1].map(|at| 100.0 * sum(DELAYED, at) / sum(PLAIN, at));
    writeln!(
        out,
        "with delay: {backlog:.0} % of the rate without it from a backlog, {live:.0} % live; the goal is 80 %"
    )?;
    writeln!(out, "{} events were put, and as many are in the receiver's queue", link.sent)?;
    writeln!(out, "TCP congestion control: {}", slow_path::congestion_control())?;
    link.pair.from.nodes.end()?;
    link.pair.to.nodes.end()
}

struct Link {
    pair: Pair,
    /// Events that were put so far. Between two measurements, all of them have arrived.
    sent: u64,
}

impl Link {
    /// Fills the paused link, and returns the rate at which it drains.
    async fn backlog(&mut self, events: u64) -> Outcome<f64> {
        let (client, calls) = (self.pair.from.client.clone(), calls(events));
        let request = PauseRegionLinkRequest { name: TO.to_owned(), ..Default::default() };
        client.session().region_links().pause_region_link(request).await?;
        put(&client, calls).await?;
        let request = ResumeRegionLinkRequest { name: TO.to_owned(), ..Default::default() };
        client.session().region_links().resume_region_link(request).await?;
        self.rate(calls).await
    }

    /// Returns the rate of arrivals while the producers put as fast as they can.
    async fn live(&mut self, events: u64) -> Outcome<f64> {
        let (client, calls) = (self.pair.from.client.clone(), calls(events));
        let ((), rate) = tokio::try_join!(put(&client, calls), Box::pin(self.rate(calls)))?;
        Ok(rate)
    }

    /// Waits for all events of the producers. The rate leaves out the first fifth and the last tenth of them: the time
    /// in which connections open and TCP speeds up, and the wait for the slowest shard group.
    async fn rate(&mut self, calls: u64) -> Outcome<f64> {
        let (before, events) = (self.sent, calls * PRODUCERS * PUT_ENTRIES);
        self.sent += events;
        let arrived = async || -> Outcome<u64> {
            let counts = self.pair.to.client.counts(BUS, ARRIVED, ARRIVED).await?;
            Ok((counts.delivered + counts.pending).saturating_sub(before))
        };
        let (mut first, mut last) = ((Instant::now(), 0), None);
        let all = wait::until_every(Duration::from_millis(50), "all events arrive", LIMIT, async || {
            let count = arrived().await?;
            if count <= events / 5 {
                first = (Instant::now(), count);
            } else if count >= events / 10 * 9 && last.is_none() {
                last = Some((Instant::now(), count));
            }
            Ok(last.filter(|_| count >= events))
        })
        .await;
        let last = self.pair.explained(all).await?;
        self.pair.from.client.settled(BUS, FORWARDER, LIMIT).await?;
        self.pair.to.client.settled(BUS, ARRIVED, LIMIT).await?;
        let count = arrived().await?;
        ensure!(count == events, "{events} events were put, but {count} arrived");
        Ok((last.1 - first.1) as f64 / last.0.duration_since(first.0).as_secs_f64())
    }
}

/// The calls that each producer makes for at least this many events.
fn calls(events: u64) -> u64 {
    events.div_ceil(PRODUCERS * PUT_ENTRIES).max(1)
}

async fn put(client: &Client, calls: u64) -> Outcome {
    let event = order("placed", &format!(r#"{{"text":"{}"}}"#, orders::padding(DETAIL_BYTES)));
    let mut producers = JoinSet::<Outcome>::new();
    for _ in 0..PRODUCERS {
        let (client, entries) = (client.clone(), vec![event.clone(); PUT_ENTRIES as usize]);
        producers.spawn(async move {
            for _ in 0..calls {
                client.put(entries.clone()).await?;
            }
            Ok(())
        });
    }
    producers.join_all().await.into_iter().collect()
}
