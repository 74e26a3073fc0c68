//! Backs up four busy nodes, restores onto three, and accounts for every event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::v1::Target;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, target};
use bascule_tests::command::run_json;
use bascule_tests::ledger::read_event;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::principals::{allow, trust};
use bascule_tests::wait::{let_pass, until};
use tokio::task::JoinSet;

use super::{PATTERN, event, is_long};

const LIMIT: Duration = Duration::from_secs(180);

/// An acknowledged put.
struct Put {
    mark: String,
    sent: Instant,
    acknowledged: Instant,
}

#[derive(Default)]
struct Progress {
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

/// Sends each event to the queue `direct`, and through a second bus to the queue `forwarded`.
async fn set_up(client: &Client) -> Outcome<u64> {
    let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role_arn = client.role("forward", &service, &allow("events:PutEvents", "*")).await?;
    client.queued("direct", PATTERN).await?;
    client.bus("second").await?;
    client.rule("second", "keep", PATTERN).await?;
    client.targets("second", "keep", vec![target("keep", &client.queue("forwarded").await?)]).await?;
    client.rule("", "forward", PATTERN).await?;
    let second = target("second", "arn:aws:events:us-east-1:000000000000:event-bus/second");
    client.targets("", "forward", vec![Target { role_arn, ..second }]).await
}

/// Puts one event at a time, on each node in turn, so that consecutive events go to different groups.
async fn produce(producer: usize, clients: Vec<Client>, index: u64, progress: Arc<Progress>) -> Vec<Put> {
    let mut puts = Vec::new();
    for (number, client) in clients.iter().cycle().enumerate() {
        if progress.stop.load(Ordering::Relaxed) {
            break;
        }
        let (mark, sent) = (format!("{producer}-{number}"), Instant::now());
        // A few large events make each group longer than one chunk.
        if client.put_after(index, event(&mark, if number < 4 { 150_000 } else { 500 })).await.is_ok() {
            puts.push(Put { mark, sent, acknowledged: Instant::now() });
            progress.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        if !is_long() {
            let_pass(Duration::from_millis(100), "the rate of puts").await;
        }
    }
    puts
}

/// Returns a node that lacks a shard group. In a new cluster, a group's former voter stays a learner for a moment.
async fn partial_node(nodes: &Nodes) -> Outcome<u64> {
    until("a node that lacks the last group", FORM_LIMIT, async || {
        let group = nodes.status(1).await?.groups.pop().context("no groups")?;
        let lacks = |node: &u64| group.replicas.iter().all(|replica| replica.node_id != *node);
        Ok(nodes.numbers().into_iter().find(lacks))
    })
    .await
}

/// Receives until the queue has shown `count` different events. Messages stay hidden, and failed calls are repeated.
async fn marks(client: &Client, queue: &str, count: usize) -> Outcome<BTreeSet<String>> {
    let mut marks = BTreeSet::new();
    // Messages that reappear come first, so all must be received within this time.
    let hidden_seconds = if is_long() { 150 } else { 60 };
    until(&format!("{count} events in `{queue}`"), LIMIT, async || {
        while marks.len() < count
            && let Some(messages) =
                client.receive(queue, Some(hidden_seconds)).await.ok().filter(|found| !found.is_empty())
        {
            marks.extend(messages.iter().filter_map(|message| read_event(&message.body)).map(|event| event.mark));
        }
        Ok((marks.len() >= count).then_some(()))
    })
    .await?;
    Ok(marks)
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_under_load_restores_every_event_into_a_cluster_of_another_size() -> Outcome {
    let (producers, events) = if is_long() { (32, 20_000) } else { (6, 100) };
    let plan = |nodes| Plan { groups: 4, ways: Ways::Straight, ..Plan::zones(nodes) };
    let mut original = Nodes::form(&plan(4)).await?;
    run_json(original.node(1)?, &["archive", "create", "all"])?;
    let (index, contacted) = (set_up(&original.client(1).await?).await?, partial_node(&original).await?);
    let (progress, mut clients, mut load) = (Arc::new(Progress::default()), Vec::new(), JoinSet::new());
    for node in original.numbers() {
        clients.push(original.client(node).await?);
    }
    for producer in 0..producers {
        load.spawn(produce(producer, clients.clone(), index, Arc::clone(&progress)));
    }
    let count = || progress.acknowledged.load(Ordering::Relaxed);
    until("the first events", LIMIT, async || Ok((count() >= events).then_some(()))).await?;
    let began = Instant::now();
    let backup = TestBackup::create(original.node(contacted)?, &original.home().join("load.backup"))?;
    let (took, at_end) = (began.elapsed(), count());
    until("events after the backup", LIMIT, async || Ok((count() > at_end + 2 * producers).then_some(()))).await?;
    progress.stop.store(true, Ordering::Relaxed);
    let puts: Vec<Put> = load.join_all().await.into_iter().flatten().collect();
    original.stop_all()?;

    let report = backup.verify(&[])?;
    let mut restored = Nodes::restore(&plan(3), &backup)?;
    for node in [2, 3] {
        restored.admit(node).await?;
    }
    restored.whole(FORM_LIMIT).await?;
    // The nodes that joined must have received everything.
    restored.node_mut(1)?.kill9()?;
    let archived = report["Contents"]["ArchivedEvents"].as_u64().context("no count")? as usize;
    let client = restored.client(2).await?;
    let found = marks(&client, "direct", archived).await?;
    ensure!(marks(&client, "forwarded", archived).await? == found, "the two queues hold different events");

    let (kept, missing): (Vec<&Put>, Vec<&Put>) = puts.iter().partition(|put| found.contains(&put.mark));
    let first_missing = missing.iter().min_by_key(|put| put.acknowledged).context("later events were restored")?;
    ensure!(first_missing.acknowledged > began, "{} was acknowledged before the backup", first_missing.mark);
    let later = kept.iter().find(|put| put.sent > first_missing.acknowledged).map(|put| &put.mark);
    ensure!(later.is_none(), "not one instant: {later:?} was restored, but not the earlier {}", first_missing.mark);
    let during = puts.iter().filter(|put| put.acknowledged > began);
    println!(
        "{} events before the backup, {} restored, 0 lost; {} bytes in {took:?}; slowest put meanwhile {:?}",
        puts.len() - during.clone().count(),
        found.len(),
        report["SizeBytes"],
        during.map(|put| put.acknowledged - put.sent).max().unwrap_or_default(),
    );
    Ok(())
}
