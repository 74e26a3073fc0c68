//! Benchmarks put latency with 1, 16 and 128 calls in flight, compared with a raw append and fdatasync on the same
//! disk.
//!
//! Each call sends one 1 KiB event over mTLS to a daemon on loopback. One of 300 rules matches and targets a queue, so
//! an acknowledged event has been matched, encrypted, synced and enqueued. Rounds are interleaved; results are medians
//! and ranges.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::orders;
use tokio::task::JoinSet;

mod rounds;
mod stretch;

use rounds::{over, shown};
use stretch::Measurement;

const ROUNDS: usize = 5;
const STRETCH: Duration = Duration::from_secs(3);
/// The default quota of rules per bus.
const RULES: usize = 300;
const EVENT_BYTES: usize = 1_024;
const IN_FLIGHT: [usize; 3] = [1, 16, 128];
/// Calls that share one connection.
const CALLS_A_CONNECTION: usize = 32;

fn fdatasync(folder: &Path) -> Outcome<Measurement> {
    let mut file = File::create(folder.join("bare"))?;
    let (block, began) = ([7_u8; EVENT_BYTES], Instant::now());
    let mut times = Vec::new();
    while began.elapsed() < STRETCH {
        let at = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        times.push(u64::try_from(at.elapsed().as_micros())?);
    }
    Measurement::of(times, began.elapsed())
}

async fn puts(clients: &[Arc<Client>], in_flight: usize, next: &Arc<AtomicU64>) -> Outcome<Measurement> {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..in_flight {
        let client = Arc::clone(&clients[caller / CALLS_A_CONNECTION % clients.len()]);
        let next = Arc::clone(next);
        callers.spawn(async move {
            let mut times = Vec::new();
            while began.elapsed() < STRETCH {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let filler = orders::padding(EVENT_BYTES - 200);
                let detail = format!(r#"{{"number":{number},"filler":"{filler}"}}"#);
                let at = Instant::now();
                client.put_one(entry("bench.rule-7", "Benched", &detail)).await?;
                times.push(u64::try_from(at.elapsed().as_micros())?);
            }
            Outcome::Ok(times)
        });
    }
    Measurement::gather(callers, began).await
}

async fn prepare(client: &Client) -> Outcome {
    let queue = client.queue("bench").await?;
    for number in 0..RULES {
        let name = format!("rule-{number}");
        client.rule("", &name, &format!(r#"{{"source":["bench.{name}"]}}"#)).await?;
        client.targets("", &name, vec![bascule_tests::client::target("queue", &queue)]).await?;
    }
    Ok(())
}

async fn run(folder: &Path) -> Outcome {
    let home = folder.join("home");
    let options = Options::default().home(&home);
    let daemon = Daemon::start(&options)?;
    let mut clients = Vec::new();
    for _ in 0..IN_FLIGHT[2].div_ceil(CALLS_A_CONNECTION) {
        clients.push(Arc::new(Client::operator(&daemon).await?));
    }
    let at_rest = daemon.rss_bytes()?;
    prepare(clients.first().context("no client")?).await?;
    let next = Arc::new(AtomicU64::new(0));
    puts(&clients, 16, &next).await?;
    let mut bare = Vec::new();
    let mut put: Vec<Vec<Measurement>> = IN_FLIGHT.iter().map(|_| Vec::new()).collect();
    for round in 1..=ROUNDS {
        writeln!(io::stderr(), "round {round} of {ROUNDS}")?;
        bare.push(fdatasync(folder)?);
        for (place, in_flight) in IN_FLIGHT.iter().enumerate() {
            put[place].push(puts(&clients, *in_flight, &next).await?);
        }
    }
    let mut out = io::stdout().lock();
    let sync = over(&bare, |stretch| stretch.at(0.5));
    writeln!(
        out,
        "what            p50 µs (range)        p99 µs (range)        per second (range)     p50 / fdatasync p50"
    )?;
    let rows = [("fdatasync".to_owned(), &bare)];
    let rows = rows.into_iter().chain(IN_FLIGHT.iter().zip(&put).map(|(n, rounds)| (format!("put, {n} open"), rounds)));
    for (name, rounds) in rows {
        let (p50, p99) = (over(rounds, |one| one.at(0.5)), over(rounds, |one| one.at(0.99)));
        let rate = over(rounds, |one| one.rate);
        let ratio = p50.0 / sync.0;
        writeln!(out, "{name:<15} {:<21} {:<21} {:<22} {ratio:.2}", shown(p50), shown(p99), shown(rate))?;
    }
    let goal = 1.5 * sync.0 + 500.0;
    let one = over(&put[0], |stretch| stretch.at(0.5)).0;
    writeln!(out, "latency (one node): {one:.0} µs, the goal is 1.5 × fdatasync p50 + 500 µs = {goal:.0} µs")?;
    let mib = |bytes: u64| bytes / 1_048_576;
    writeln!(out, "memory: {} MiB at rest, {} MiB now", mib(at_rest), mib(daemon.rss_bytes()?))?;
    daemon.end()
}

fn main() -> Outcome {
    // Use the build folder, because the temporary folder may be in memory.
    let near = std::env::current_exe()?;
    let near = near.parent().context("the benchmark's own binary lies nowhere")?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(near)?;
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(run(folder.path()))
}
