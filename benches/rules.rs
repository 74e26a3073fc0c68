//! Benchmarks a bus with a million rules: creation rate, effect on puts, and the time until a change takes effect.
//!
//! Uses `PutRule` and `PutTargets` on one daemon on loopback. Each rule names a customer and one of 1,000 sources, and
//! each event matches one rule. At each size, puts are measured with and without concurrent rule changes. A put after
//! each change verifies that it took effect. `BASCULE_BENCH_RULES` sets the final number of rules (default 1,000,000).

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_api::v1::{DeleteRuleRequest, RemoveTargetsRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::read_event;
use bascule_tests::orders;
use tokio::task::JoinSet;

mod stretch;

use stretch::Measurement;

const RULES: u32 = 1_000_000;
const STRETCH: Duration = Duration::from_secs(5);
/// The number of concurrent calls that create rules.
const LOADERS: u32 = 64;
const PUTTERS: u32 = 16;
const CONNECTIONS: usize = 4;
/// The number of add-and-delete cycles at each size.
const CHANGES: u32 = 200;
const SOURCES: u32 = 1_000;

fn pattern(rule: u32) -> String {
    format!(r#"{{"source":["shop-{}"],"detail":{{"customer":["c-{rule}"]}}}}"#, rule % SOURCES)
}

fn detail(customer: u32) -> String {
    format!(
        r#"{{"order":{{"id":"o-{customer}-7","lines":[{{"sku":"A-113","count":2}}],"total":41.5}},"customer":"c-{customer}","note":"{}"}}"#,
        orders::padding(500)
    )
}

/// Creates the rules in this range.
async fn load(clients: &[Arc<Client>], rules: std::ops::Range<u32>, queue: &str) -> Outcome {
    let next = Arc::new(AtomicU32::new(rules.start));
    let mut loaders = JoinSet::new();
    for loader in 0..LOADERS {
        let client = Arc::clone(&clients[loader as usize % clients.len()]);
        let (next, queue, end) = (Arc::clone(&next), queue.to_owned(), rules.end);
        loaders.spawn(async move {
            loop {
                let rule = next.fetch_add(1, Ordering::Relaxed);
                if rule >= end {
                    return Outcome::Ok(());
                }
                let name = format!("rule-{rule}");
                client.rule("", &name, &pattern(rule)).await?;
                client.targets("", &name, vec![target("queue", &queue)]).await?;
            }
        });
    }
    while let Some(one) = loaders.join_next().await {
        one??;
    }
    Ok(())
}

/// Puts events of all customers until told to stop.
async fn puts(clients: &[Arc<Client>], rules: u32, stop: Arc<AtomicBool>) -> Outcome<Measurement> {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..PUTTERS {
        let client = Arc::clone(&clients[caller as usize % clients.len()]);
        let stop = Arc::clone(&stop);
        callers.spawn(async move {
            let (mut times, mut customer) = (Vec::new(), caller);
            while !stop.load(Ordering::Relaxed) {
                // A large prime stride spreads the puts across customers.
                customer = (customer + 15_485_863) % rules;
                let event = entry(&format!("shop-{}", customer % SOURCES), "OrderPlaced", &detail(customer));
                let at = Instant::now();
                client.put_one(event).await?;
                times.push(u64::try_from(at.elapsed().as_micros())?);
            }
            Outcome::Ok(times)
        });
    }
    Measurement::gather(callers, began).await
}

/// Puts one event for each rule, in calls of ten.
async fn match_each(clients: &[Arc<Client>], rules: std::ops::Range<u32>) -> Outcome {
    let mut callers = JoinSet::new();
    for caller in 0..PUTTERS as usize {
        let client = Arc::clone(&clients[caller % clients.len()]);
        let customers: Vec<u32> = rules.clone().skip(caller).step_by(PUTTERS as usize).collect();
        callers.spawn(async move {
            for some in customers.chunks(10) {
                let event = |it: &u32| entry(&format!("shop-{}", it % SOURCES), "OrderPlaced", &detail(*it));
                client.put(some.iter().map(event).collect()).await?;
            }
            Outcome::Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Prints the resident memory after events have matched 1,000 rules, and after as many have each matched another rule.
/// The first half is the baseline: the messages in the queue take memory too.
async fn memory(daemon: &Daemon, clients: &[Arc<Client>], rules: u32, out: &mut impl Write) -> Outcome {
    let (rules, mib) = (rules.min(100_000), || daemon.rss_bytes().map(|bytes| bytes / 1_048_576));
    let before = mib()?;
    for _ in 0..rules.div_ceil(1_000) {
        match_each(clients, 0..rules.min(1_000)).await?;
    }
    let few = mib()?;
    match_each(clients, 0..rules).await?;
    let series = daemon.metrics()?.keys().filter(|name| name.starts_with("bascule_rule_matched_events")).count();
    writeln!(
        out,
        "resident MiB: {before} at first, {few} after events for 1000 rules, {} after as many for {rules} different rules; \
         {series} rules have metrics",
        mib()?
    )?;
    Ok(())
}

/// The latencies of rule changes, each including the put that observes it.
struct Changes {
    add: Measurement,
    delete: Measurement,
}

/// Repeatedly adds and deletes a rule. Exactly the events put while it exists must arrive.
async fn change(client: &Client, queue: &str) -> Outcome<Changes> {
    let (began, mut adds, mut deletes) = (Instant::now(), Vec::new(), Vec::new());
    for _ in 0..CHANGES {
        let event = || entry("probe", "Probed", "{}");
        client.rule("", "probe", r#"{"source":["probe"]}"#).await?;
        let at = Instant::now();
        let index = client.targets("", "probe", vec![target("queue", queue)]).await?;
        let wanted = client.put_after(index, event()).await?;
        adds.push(u64::try_from(at.elapsed().as_micros())?);
        // Receive first, because deleting a rule cancels its pending deliveries.
        let arrived = client.receive("probes", None).await?;
        client.delete("probes", arrived.iter().map(|one| one.receipt_handle.clone()).collect()).await?;
        let ids: Vec<String> = arrived.iter().filter_map(|one| Some(read_event(&one.body)?.id)).collect();
        ensure!(ids == [wanted.as_str()], "{wanted} was wanted, and {ids:?} came");
        let at = Instant::now();
        let (rule, ids) = ("probe".to_owned(), vec!["queue".to_owned()]);
        client.session().targets().remove_targets(RemoveTargetsRequest { rule, ids, ..Default::default() }).await?;
        let request = DeleteRuleRequest { name: "probe".to_owned(), ..DeleteRuleRequest::default() };
        let index = client.session().rules().delete_rule(request).await?.into_inner().control_index;
        client.put_after(index, event()).await?;
        deletes.push(u64::try_from(at.elapsed().as_micros())?);
    }
    Ok(Changes { add: Measurement::of(adds, began.elapsed())?, delete: Measurement::of(deletes, began.elapsed())? })
}

async fn run(folder: &Path, rules: u32) -> Outcome {
    let mut daemon = Daemon::start(&Options::default().home(&folder.join("home")))?;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(Arc::new(Client::operator(&daemon).await?));
    }
    let client = Arc::clone(clients.first().context("no client")?);
    let quotas = UpdateQuotasRequest { rules_per_event_bus: Some(1_000_000), ..UpdateQuotasRequest::default() };
    client.session().quotas().update_quotas(quotas).await?;
    let (queue, probes) = (client.queue("orders").await?, client.queue("probes").await?);
    let mut out = io::stdout().lock();
    writeln!(
        out,
        "rules      taken in, a second   MiB    puts a second, p50, p99 µs   beside changes              added p50, p99 µs   deleted p50, p99 µs"
    )?;
    let mut there = 0;
    for size in [1_000, 10_000, 100_000, RULES].into_iter().filter(|size| *size < rules).chain([rules]) {
        writeln!(io::stderr(), "{size} rules")?;
        let began = Instant::now();
        // Leave one slot for the rule that is added and deleted.
        load(&clients, there..size - 1, &queue).await?;
        let rate = f64::from(size - 1 - there) / began.elapsed().as_secs_f64();
        there = size - 1;
        let stop = Arc::new(AtomicBool::new(false));
        let (alone, ()) = tokio::join!(puts(&clients, there, Arc::clone(&stop)), async {
            tokio::time::sleep(STRETCH).await;
            stop.store(true, Ordering::Relaxed);
        });
        let stop = Arc::new(AtomicBool::new(false));
        let (beside, changes) = tokio::join!(puts(&clients, there, Arc::clone(&stop)), async {
            let changes = change(&client, &probes).await;
            stop.store(true, Ordering::Relaxed);
            changes
        });
        let changes = changes?;
        let times = |of: &Measurement| format!("{:.0}, {:.0}", of.at(0.5), of.at(0.99));
        let rated = |of: &Measurement| format!("{:.0}, {}", of.rate, times(of));
        writeln!(
            out,
            "{size:<10} {rate:<20.0} {:<6} {:<28} {:<27} {:<19} {}",
            daemon.rss_bytes()? / 1_048_576,
            rated(&alone?),
            rated(&beside?),
            times(&changes.add),
            times(&changes.delete)
        )?;
    }
    let late = client.drain("probes").await?.len();
    ensure!(late == 0, "{late} events came for which there was no rule");
    let began = Instant::now();
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    client.put_one(entry("shop-0", "OrderPlaced", &detail(0))).await?;
    writeln!(out, "stopped, started and put again: {:.1} s", began.elapsed().as_secs_f64())?;
    memory(&daemon, &[Arc::new(client)], there, &mut out).await?;
    daemon.end()
}

fn main() -> Outcome {
    let rules = match std::env::var("BASCULE_BENCH_RULES") {
        Ok(count) => count.parse().context("BASCULE_BENCH_RULES is no number")?,
        Err(_) => RULES,
    };
    ensure!((1_000..=RULES).contains(&rules), "BASCULE_BENCH_RULES is 1,000 to 1,000,000, not {rules}");
    // Use the build folder, because the temporary folder may be in memory.
    let near = std::env::current_exe()?;
    let near = near.parent().context("the benchmark's own binary lies nowhere")?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(near)?;
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(run(folder.path(), rules))
}
