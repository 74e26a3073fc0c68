//! Benchmarks puts that match none of a bus's 300 rules, compared with a bus without rules.
//!
//! Each call sends one 1 KiB event over mTLS to a daemon on loopback. The rules (the default quota) have several
//! conditions each, and no event meets all of them. Unmatched events are not stored, so the disk is not involved. Set
//! `BASCULE_BENCH_BESIDE` to another `basculed`, such as an older build, to measure both in turn.

use std::env;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::orders::order;
use tokio::task::JoinSet;

mod rounds;
mod stretch;

use rounds::{over, shown};
use stretch::Measurement;

const ROUNDS: usize = 7;
const STRETCH: Duration = Duration::from_secs(3);
const RULES: u32 = 300;
const IN_FLIGHT: usize = 32;
const CONNECTIONS: usize = 4;

/// Returns the pattern of rule `number`, which events almost match.
fn pattern(number: u32) -> String {
    let shop = number % 20;
    match number % 4 {
        0 => format!(r#"{{"source":["shop-{shop}"],"detail":{{"order":{{"id":["o-{number}"]}}}}}}"#),
        1 => format!(
            r#"{{"source":["shop-{shop}"],"detail":{{"order":{{"total":[{{"numeric":[">",{number}000]}}]}}}}}}"#
        ),
        2 => format!(r#"{{"detail-type":["OrderPlaced"],"detail":{{"customer":[{{"prefix":"z-{number}"}}]}}}}"#),
        _ => format!(
            r#"{{"source":["shop-{shop}"],"detail":{{"customer":[{{"anything-but":{{"prefix":"c-"}}}}],"at":["{number}"]}}}}"#
        ),
    }
}

fn detail(number: u32) -> String {
    static ORDER: LazyLock<String> = LazyLock::new(|| order(1, 800));
    let cart = &*ORDER;
    format!(
        r#"{{"order":{{"id":"p-{number}","lines":[{{"sku":"A-113","count":2}}],"total":41.5}},"customer":"c-{number}","cart":{cart}}}"#
    )
}

async fn puts(clients: &[Arc<Client>]) -> Outcome<Measurement> {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..IN_FLIGHT {
        let client = Arc::clone(&clients[caller % clients.len()]);
        callers.spawn(async move {
            let (mut times, mut number) = (Vec::new(), caller as u32);
            while began.elapsed() < STRETCH {
                number = number.wrapping_add(7_919);
                let event = entry(&format!("shop-{}", number % 20), "OrderPlaced", &detail(number));
                let at = Instant::now();
                client.put_one(event).await?;
                times.push(u64::try_from(at.elapsed().as_micros())?);
            }
            Outcome::Ok(times)
        });
    }
    Measurement::gather(callers, began).await
}

/// A daemon under test and its measurements.
struct Subject {
    name: String,
    clients: Vec<Arc<Client>>,
    daemon: Daemon,
    rounds: Vec<Measurement>,
}

impl Subject {
    async fn start(folder: &Path, build: &str, binary: Option<&PathBuf>, rules: u32) -> Outcome<Self> {
        let name = format!("{build}, {rules} rules");
        let mut options = Options::default().home(&folder.join(name.replace([' ', ','], "-")));
        // Raise the rate limits, since all load comes from one principal.
        let limits = ["limits.principal_calls_per_second=1000000", "limits.bus_events_per_second=10000000"];
        options.settings.extend(limits.map(str::to_owned));
        options.binary = binary.cloned();
        let daemon = Daemon::start(&options)?;
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            clients.push(Arc::new(Client::operator(&daemon).await?));
        }
        let queue = clients[0].queue("orders").await?;
        for rule in 0..rules {
            let name = format!("rule-{rule}");
            clients[0].rule("", &name, &pattern(rule)).await?;
            clients[0].targets("", &name, vec![target("queue", &queue)]).await?;
        }
        puts(&clients).await?;
        anyhow::ensure!(clients[0].receive("orders", None).await?.is_empty(), "a rule wanted an event");
        Ok(Self { name, clients, daemon, rounds: Vec::new() })
    }
}

async fn run(folder: &Path) -> Outcome {
    let beside = env::var_os("BASCULE_BENCH_BESIDE").map(PathBuf::from);
    let mut subjects = Vec::new();
    for rules in [0, RULES] {
        subjects.push(Subject::start(folder, "this build", None, rules).await?);
        if beside.is_some() {
            subjects.push(Subject::start(folder, "the other", beside.as_ref(), rules).await?);
        }
    }
    for round in 1..=ROUNDS {
        writeln!(io::stderr(), "round {round} of {ROUNDS}")?;
        for subject in &mut subjects {
            subject.rounds.push(puts(&subject.clients).await?);
        }
    }
    let mut out = io::stdout().lock();
    writeln!(out, "what                     puts a second (range)   p50 µs (range)        p99 µs (range)")?;
    for Subject { name, rounds, .. } in &subjects {
        let (p50, p99) = (over(rounds, |one| one.at(0.5)), over(rounds, |one| one.at(0.99)));
        let rate = shown(over(rounds, |one| one.rate));
        writeln!(out, "{name:<24} {rate:<23} {:<21} {}", shown(p50), shown(p99))?;
    }
    subjects.into_iter().try_for_each(|subject| subject.daemon.end())
}

fn main() -> Outcome {
    let folder = tempfile::Builder::new().prefix("bench-").tempdir()?;
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(run(folder.path()))
}
