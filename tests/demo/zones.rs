//! `demo --zones 3`: runs three daemons under load, kills one, partitions and heals a zone, and accounts for every
//! event.
//!
//! In: the built `basculed`, `bascule` and `receiver`.
//! Out: progress on standard error and a table on standard output; success only if no acknowledged event is missing and
//! duplicates are within their limit.
//! Never: an estimated count, or an unknown outcome reported as acknowledged.

use std::io;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::wait;

use crate::commands::{Commands, print_result};
use crate::say;
use crate::zones::account::{Puts, ZoneResults};
use crate::zones::consumers::Consumers;
use crate::zones::setup::{RULES, SOURCE};

mod account;
mod consumers;
mod setup;

/// Maximum unconfirmed deliveries per group, which each leader change may duplicate.
const UNCONFIRMED: u64 = 64;
/// The number of concurrent producers.
const PRODUCERS: usize = 12;
/// Pause between two puts of one producer.
const PUT_PAUSE: Duration = Duration::from_millis(50);
/// Events to acknowledge in each phase: before a fault, during it, and after recovery.
const PHASE_EVENTS: u64 = 200;
/// How long the zone stays cut off, at least.
const CUT_SPAN: Duration = Duration::from_secs(5);
/// Timeout for one phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for recovery, which takes seconds on an idle machine.
const BACK_LIMIT: Duration = Duration::from_secs(120);
/// Timeout for all accepted events to arrive.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(60);

/// Runs the demo and returns whether all events are accounted for.
///
/// # Errors
/// Fails if a process cannot be started or a step times out.
pub async fn demo() -> Outcome<bool> {
    let began = Instant::now();
    let folder = tempfile::Builder::new().prefix("bascule-demo-").tempdir()?;
    say("1. Start three daemons in three zones: the first with `basculed init`, the others with `basculed \
         join` and a token:");
    let mut plan = Plan::zones(3).set(&format!("delivery.max_unconfirmed_deliveries={UNCONFIRMED}"));
    plan.home = Some(folder.path().join("nodes"));
    // Relays behave the same with and without root privileges.
    plan.ways = Ways::Relayed;
    let mut nodes = Nodes::form(&plan).await?;
    say(&format!("   all nodes vote and lead a group after {:.1} s", began.elapsed().as_secs_f32()));
    let commands = Commands::new(nodes.node(1)?, folder.path())?;
    commands.show(&["cluster", "status"])?;
    let receiver = nodes.receiver()?;
    let control_index = setup::everything(&nodes.client(2).await?, &receiver).await?;
    let terms = terms(&nodes).await?;

    say(&format!("2. Start {PRODUCERS} producers across the nodes, and a queue consumer on each node:"));
    let plan = ProducerPlan {
        detail_types: setup::detail_types(),
        min_control_index: control_index,
        ..ProducerPlan::retrying(PRODUCERS, PUT_PAUSE, SOURCE)
    };
    let traffic = Producers::start(nodes.contexts()?, plan);
    let consumers = Consumers::start(nodes.contexts()?, setup::QUEUE);
    await_progress(&traffic, "before any fault").await?;
    let killed = kill(&mut nodes, &traffic).await?;
    cut_off(&nodes, &traffic, killed).await?;

    say("5. Stop the load and wait for all accepted events to arrive:");
    let again = traffic.retries();
    let puts = Puts::of(traffic.stop_with_details().await?);
    say(&format!(
        "   {} acknowledged, {} with unknown outcome, {} rejected; {again} safe retries on another node",
        puts.acknowledged(),
        puts.unknown(),
        puts.refused()
    ));
    settle(&nodes, &puts, &consumers).await?;
    let changes = changes(&terms, &self::terms(&nodes).await?);
    let seen = setup::look(&receiver, consumers.stop().await?)?;
    let account = ZoneResults::of(&puts, &seen, changes * UNCONFIRMED);
    say("6. Count the deliveries in the receiver's log and the queue:");
    account.write(&mut io::stdout())?;
    print_result(&format!(
        "at most {changes} leader changes, each of which may repeat {UNCONFIRMED} deliveries; {}, after {:.1} s",
        if account.is_right() { "nothing that was acknowledged is missing" } else { "the check FAILED" },
        began.elapsed().as_secs_f32()
    ));
    nodes.end()?;
    Ok(account.is_right())
}

/// Waits until `PHASE_EVENTS` more events are acknowledged.
async fn await_progress(traffic: &Producers, when: &str) -> Outcome {
    let least = traffic.acknowledged() + PHASE_EVENTS;
    wait::until(&format!("{least} acknowledged puts {when}"), PHASE_TIMEOUT, async || {
        Ok((traffic.acknowledged() >= least).then_some(()))
    })
    .await?;
    say(&format!("   {} acknowledged {when}", traffic.acknowledged()));
    Ok(())
}

/// Kills and restarts the leader of a shard group, and returns its id.
async fn kill(nodes: &mut Nodes, traffic: &Producers) -> Outcome<u64> {
    let victim = nodes.leader(1, &nodes.numbers()).await?;
    say(&format!("3. SIGKILL to node {victim} in {}, {}:", nodes.zone(victim)?, leads(nodes, victim).await?));
    let at = Instant::now();
    say(&format!("   {} puts were in flight", traffic.unanswered()));
    nodes.node_mut(victim)?.kill9()?;
    await_progress(traffic, "while it was dead").await?;
    nodes.node_mut(victim)?.start_again()?;
    await_recovery(nodes, traffic, at, "killed").await?;
    await_progress(traffic, "after it had caught up").await?;
    Ok(victim)
}

/// Cuts another zone off, preferably that of the control group's leader, and heals it.
async fn cut_off(nodes: &Nodes, traffic: &Producers, killed: u64) -> Outcome {
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    let victim = if leader == killed { nodes.others(killed)[0] } else { leader };
    say(&format!(
        "4. Partition {} with node {victim}, {}. Producers can still reach it, but its peers cannot:",
        nodes.zone(victim)?,
        leads(nodes, victim).await?
    ));
    let at = Instant::now();
    say(&format!("   {} puts were in flight", traffic.unanswered()));
    nodes.links().cut_off(victim)?;
    await_progress(traffic, "while it was cut off").await?;
    tokio::time::sleep(CUT_SPAN.saturating_sub(at.elapsed())).await;
    nodes.links().heal()?;
    await_recovery(nodes, traffic, at, "cut off").await?;
    await_progress(traffic, "after it was healed").await
}

/// Waits until the cluster is healthy and prints the longest gap between acknowledgements.
async fn await_recovery(nodes: &Nodes, traffic: &Producers, at: Instant, what: &str) -> Outcome {
    nodes.whole(BACK_LIMIT).await.with_context(|| format!("after a node was {what}"))?;
    let whole = Instant::now();
    say(&format!(
        "   healthy again {:.1} s after the node was {what}; the longest gap between acknowledgements was {} ms",
        whole.duration_since(at).as_secs_f32(),
        traffic.longest_gap(at, whole).as_millis()
    ));
    Ok(())
}

/// Describes the groups that a node leads.
async fn leads(nodes: &Nodes, number: u64) -> Outcome<String> {
    let status = nodes.status(number).await?;
    let led = status.groups.iter().filter(|group| group.leader_node_id == number).map(|group| group.name.as_str());
    Ok(format!("which leads {}", led.collect::<Vec<_>>().join(" and ")))
}

/// The term of each group.
async fn terms(nodes: &Nodes) -> Outcome<Vec<u64>> {
    Ok(nodes.status(1).await?.groups.iter().map(|group| group.term).collect())
}

/// Returns an upper bound on the leader changes, since each needs a new term.
fn changes(before: &[u64], after: &[u64]) -> u64 {
    before.iter().zip(after).map(|(before, after)| after.saturating_sub(*before)).sum()
}

/// Waits until nothing is pending and all queue messages have been received.
async fn settle(nodes: &Nodes, puts: &Puts, consumers: &Consumers) -> Outcome {
    let client = nodes.client(1).await?;
    for rule in RULES {
        client.settled("", rule.name, ARRIVAL_LIMIT).await.context("waiting until nothing is pending")?;
    }
    let owed = puts.owed(setup::queued());
    // Ignore a timeout: the table reports missing events in more detail.
    let _ = wait::until("all messages of the queue", ARRIVAL_LIMIT, async || {
        let taken = consumers.events();
        Ok(owed.iter().all(|id| taken.contains(*id)).then_some(()))
    })
    .await;
    Ok(())
}
