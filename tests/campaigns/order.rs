//! The order campaign: the Rust and Python clients put events while leaders are killed, paused and cut off.
//!
//! In: the number of faults.
//! Out: a failure unless every put succeeds, the archive holds each event once, and a webhook and a FIFO queue get each
//! key in order.
//! Never: a put that the campaign repeats itself; only the client libraries do.

mod producers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::Target;
use bascule_tests::client::{Client, signing, target};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, wait};
use serde_json::Value;
use tokio::task::{JoinSet, block_in_place};

use self::producers::{KEYED, Producer, Progress};
use crate::archived::{self, ArchiveLedger};
use crate::arguments::Arguments;
use crate::campaign::CampaignVerdict;
use crate::production::cluster::Login;
use crate::production::programs::driver_path;
use crate::{report, say};

/// The default number of rounds then has a million events.
const EVENTS_PER_ROUND: u64 = 8_334;
const LIMIT: Duration = Duration::from_secs(300);
const QUEUE: &str = "keyed.fifo";

/// Runs the campaign and writes its page.
///
/// # Errors
/// Fails if a put fails, or an event is lost, doubled or out of order.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let (began, plan) = (Instant::now(), Plan::zones(3));
    let mut nodes = Nodes::form(&plan).await?;
    let receiver = nodes.receiver()?;
    create_resources(&nodes, &receiver).await?;
    let (login, progress) = (Login::write(&nodes, "producer", &nodes.context(1)?)?, Arc::new(Progress::default()));
    let mut kinds = vec![Producer::Plain, Producer::Plain, Producer::Plain, Producer::Keys, Producer::KeysAndTokens];
    kinds.extend(driver_path("python").map(|_| Producer::Python));
    let mut producers: JoinSet<_> = kinds.iter().map(|kind| kind.run(login.clone(), Arc::clone(&progress))).collect();
    let mut rounds = 0;
    while rounds < arguments.rounds && arguments.limit.is_none_or(|limit| began.elapsed() < limit) {
        rounds += 1;
        progress.want_more(EVENTS_PER_ROUND);
        wait::let_pass(Duration::from_millis(250), "the fault must meet puts in flight").await;
        let leader = nodes.leader(1 + rounds % plan.groups, &nodes.numbers()).await?;
        inject(&mut nodes, leader, rounds).await?;
        wait::until("the round's events are put", LIMIT, async || {
            if let Some(ended) = producers.try_join_next() {
                bail!("a producer has failed in round {rounds}: {:?}", ended?.err());
            }
            Ok(progress.has_enough().then_some(()))
        })
        .await?;
        say(&format!("round {rounds}: {} events after {} s", progress.events(), began.elapsed().as_secs()));
    }
    progress.stop();
    let (mut ledger, mut keyed) = (ArchiveLedger::default(), 0);
    for puts in producers.join_all().await {
        for put in puts? {
            keyed += u64::from(put.mark == KEYED);
            ledger.put(&put);
        }
    }
    let client = nodes.client(1).await?;
    if let Some(wrong) = ledger.check_all(&client).await {
        bail!(wrong);
    }
    check_targets(&client, &receiver, keyed).await?;
    nodes.end()?;
    let verdict = format!(
        "{} events from {kinds:?} are in the archive once, and the {keyed} with a key arrived in order, through {} \
         leader kills and {} pauses or partitions",
        progress.events(),
        rounds - rounds / 6,
        rounds / 6
    );
    report::keep(arguments, &format!("# Order campaign\n\nCommit {}: {verdict}.\n", report::commit()))?;
    say(&format!("campaign order: {verdict}"));
    Ok(CampaignVerdict::Passed)
}

async fn create_resources(nodes: &Nodes, receiver: &Receiver) -> Outcome {
    let client = nodes.client(1).await?;
    let hook = target("hook", &client.destination("hook", &receiver.url("/ok"), signing()).await?);
    let targets = vec![Target { ordered: Some(true), ..hook }, target("queue", &client.queue(QUEUE).await?)];
    client.rule("", KEYED, &format!(r#"{{"source":["{KEYED}"]}}"#)).await?;
    client.targets("", KEYED, targets).await?;
    archived::create(&client).await?;
    for number in nodes.numbers() {
        let client = nodes.client(number).await?;
        wait::until("the archive is known", LIMIT, async || Ok(archived::is_known(&client).await.then_some(())))
            .await?;
    }
    Ok(())
}

/// Five of six faults are kills.
async fn inject(nodes: &mut Nodes, victim: u64, round: u32) -> Outcome {
    let lasts = wait::let_pass(Duration::from_secs(4), "the others elect new leaders");
    match round % 12 {
        0 => {
            block_in_place(|| nodes.node(victim)?.pause())?;
            lasts.await;
            nodes.node(victim)?.go_on()?;
        }
        6 => {
            nodes.links().cut_off(victim)?;
            lasts.await;
            nodes.links().heal()?;
        }
        _ => block_in_place(|| {
            nodes.node_mut(victim)?.kill9()?;
            nodes.node_mut(victim)?.start_again()
        })?,
    }
    nodes.whole(LIMIT).await
}

async fn check_targets(client: &Client, receiver: &Receiver, expected: u64) -> Outcome {
    client.settled("", KEYED, LIMIT).await?;
    let calls = count_in_order(receiver.records()?.iter().map(|it| it.body.as_str())).context("the webhook")?;
    let messages = client.drain(QUEUE).await?;
    let queued = count_in_order(messages.iter().map(|it| it.body.as_str())).context("the queue")?;
    let all = messages.len() as u64;
    ensure!(
        [calls, queued, all] == [expected; 3],
        "of {expected} events, the webhook has {calls}, and the queue {queued} in {all} messages"
    );
    Ok(())
}

/// Counts the distinct events. Each must be the next of its key, or a repeat: a paused node's call can arrive late.
fn count_in_order<'a>(bodies: impl Iterator<Item = &'a str>) -> Outcome<u64> {
    let mut counts = BTreeMap::<String, u64>::new();
    for body in bodies {
        let detail = &serde_json::from_str::<Value>(body)?["detail"];
        let next = counts.entry(detail["key"].to_string()).or_default();
        let number = detail["number"].as_u64().context("an event has no number")?;
        ensure!(number <= *next, "{detail} arrived before number {next}");
        *next += u64::from(number == *next);
    }
    Ok(counts.values().sum())
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_event_that_overtakes_another_is_found() {
        for (numbers, expected) in [([0, 1, 2], Some(3)), ([0, 0, 1], Some(2)), ([0, 2, 1], None), ([1, 2, 3], None)] {
            let bodies = numbers.map(|number| format!(r#"{{"detail":{{"key":"a","number":{number}}}}}"#));
            assert_eq!(super::count_in_order(bodies.iter().map(String::as_str)).ok(), expected);
        }
    }
}
