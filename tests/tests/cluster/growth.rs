//! Tests that a cluster grows from three nodes and groups to six and twelve, under keyed load and with kills.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bascule_api::admin::v1::{GrowClusterRequest, Growth};
use bascule_api::v1::{HttpParameters, PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, signing, target, target_with_longest_timeout};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::wait::{LONG_PAUSE, let_pass, until_every};
use serde_json::{Value, json};

use crate::providers::setup::cli;

const ALL: &str = r#"{"source":["shop"]}"#;
/// The target fails for the first ten of these keys, until the others have moved.
const KEYS: u64 = 30;
const BLOCKED_KEYS: u64 = 10;
const STEP_LIMIT: Duration = Duration::from_secs(150);

/// An event with a token, whose id must be the same for each put.
fn event(key: u64, number: u64) -> PutEventsRequestEntry {
    let detail = json!({"key": key.to_string(), "number": number}).to_string();
    PutEventsRequestEntry {
        ordering_key: key.to_string(),
        client_token: number.to_string(),
        ..entry("shop", "Order", &detail)
    }
}

/// Puts events as a client library does: again after a temporary failure. Returns their ids and sequence numbers.
async fn put(client: &Client, entries: Vec<PutEventsRequestEntry>) -> Outcome<Vec<(String, u64)>> {
    let deadline = Instant::now() + Duration::from_secs(25);
    loop {
        match client.try_put(entries.clone()).await {
            Ok(response) if response.failed_entry_count == 0 => {
                return Ok(response.entries.into_iter().map(|it| (it.event_id, it.sequence_number)).collect());
            }
            failed => ensure!(Instant::now() < deadline, "a put keeps failing: {failed:?}"),
        }
        let_pass(LONG_PAUSE, "an election takes time").await;
    }
}

/// Puts one event for each key per round, and then some of the last round again. Returns the number of rounds.
async fn produce(client: Client, stop: Arc<AtomicBool>) -> Outcome<u64> {
    let (mut number, mut before) = (0, Vec::<(String, u64)>::new());
    while !stop.load(Ordering::Relaxed) {
        let mut stored = Vec::new();
        for first in (0..KEYS).step_by(10) {
            stored.extend(put(&client, (first..first + 10).map(|key| event(key, number)).collect()).await?);
        }
        ensure!(before.iter().zip(&stored).all(|(old, new)| old.1 < new.1), "a sequence number fell in round {number}");
        if number > 0 {
            let repeated = put(&client, (KEYS - 10..KEYS).map(|key| event(key, number - 1)).collect()).await?;
            ensure!(repeated == before[KEYS as usize - 10..], "a token of round {} was forgotten", number - 1);
        }
        (number, before) = (number + 1, stored);
        let_pass(Duration::from_secs(1), "the load must leave room for six nodes").await;
    }
    Ok(number)
}

fn key_and_number(body: &str) -> Outcome<(String, u64)> {
    let detail = &serde_json::from_str::<Value>(body)?["detail"];
    Ok((detail["key"].as_str().unwrap_or_default().to_owned(), detail["number"].as_u64().unwrap_or(u64::MAX)))
}

/// The numbers of each key in the order of their arrival, without immediate repeats of one event.
#[derive(Default)]
struct Arrivals(BTreeMap<String, Vec<(u64, String)>>);

impl Arrivals {
    fn add(&mut self, body: &str) -> Outcome {
        let (key, number) = key_and_number(body)?;
        let arrived = self.0.entry(key).or_default();
        arrived.push((number, serde_json::from_str::<Value>(body)?["id"].to_string()));
        arrived.dedup();
        Ok(())
    }

    fn is_complete(&self, rounds: u64) -> Outcome<bool> {
        for (key, arrived) in &self.0 {
            ensure!(arrived.iter().map(|it| it.0).eq(0..arrived.len() as u64), "key {key} got {arrived:?}");
        }
        Ok(self.0.values().map(|it| it.len() as u64).sum::<u64>() == KEYS * rounds)
    }
}

/// Takes some messages from the FIFO queue. Those whose receive or delete meets a kill come again.
async fn consume(client: &Client, queued: &mut Arrivals) -> Outcome {
    let messages = client.receive("all.fifo", Some(10)).await.unwrap_or_default();
    for message in &messages {
        let (key, number) = key_and_number(&message.body)?;
        let is_known = queued.0.get(&key).is_some_and(|arrived| number < arrived.len() as u64);
        ensure!(!is_known || message.receive_count > 1, "event {number} of key {key} was stored twice");
        if !is_known {
            queued.add(&message.body)?;
        }
    }
    let _ = client.delete("all.fifo", messages.into_iter().map(|it| it.receipt_handle).collect()).await;
    Ok(())
}

async fn consume_until(client: Client, stop: Arc<AtomicBool>) -> Outcome<Arrivals> {
    let mut queued = Arrivals::default();
    while !stop.load(Ordering::Relaxed) {
        consume(&client, &mut queued).await?;
        let_pass(Duration::from_millis(200), "the load must leave room for six nodes").await;
    }
    Ok(queued)
}

async fn wait_for(nodes: &Nodes, what: &str, is_reached: fn(Growth) -> bool) -> Outcome {
    let reached =
        async || Ok(nodes.status(1).await.ok().and_then(|it| it.growth).filter(|it| is_reached(*it)).map(drop));
    until_every(Duration::from_secs(1), what, STEP_LIMIT, reached).await
}

fn kill_and_start(nodes: &mut Nodes, number: u64) -> Outcome {
    nodes.node_mut(number)?.kill9()?;
    nodes.node_mut(number)?.start_again()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_and_groups_become_six_and_twelve_and_keys_keep_their_order() -> Outcome {
    let zones = ["a", "b", "c", "a", "b", "c"].map(str::to_owned).to_vec();
    // This turns on what nodes with many cores do differently.
    let environment = vec![("TOKIO_WORKER_THREADS".to_owned(), "8".to_owned())];
    let mut nodes = Nodes::begin(&Plan { zones, environment, ways: Ways::Straight, ..Plan::zones(3) }, 3).await?;
    let (client, receiver) = (nodes.client(1).await?, nodes.receiver()?);
    cli(nodes.node(1)?, "bus update default --deduplication-seconds 60")?;
    let arn = client.destination("hook", &receiver.url("/ok/*"), signing()).await?;
    let path = HttpParameters { path_parameter_values: vec!["$.detail.key".to_owned()], ..Default::default() };
    let hook = Target { ordered: Some(true), http_parameters: Some(path), ..target_with_longest_timeout("hook", &arn) };
    client.rule("", "hook", ALL).await?;
    client.targets("", "hook", vec![hook]).await?;
    cli(nodes.node(1)?, "queue create all.fifo --deduplication-scope messageGroup")?;
    client.rule("", "queue", ALL).await?;
    client.targets("", "queue", vec![target("queue", "arn:aws:sqs:us-east-1:000000000000:all.fifo")]).await?;
    (0..BLOCKED_KEYS).try_for_each(|key| receiver.behave(&format!("/ok/{key}"), "/status/500"))?;
    let stop = Arc::new(AtomicBool::new(false));
    let producer = tokio::spawn(produce(nodes.client(1).await?, Arc::clone(&stop)));
    let consumer = tokio::spawn(consume_until(nodes.client(1).await?, Arc::clone(&stop)));

    for number in 4..=6 {
        nodes.admit(number).await?;
    }
    client.session().cluster().grow_cluster(GrowClusterRequest { group_count: 12, ..Default::default() }).await?;
    kill_and_start(&mut nodes, 2)?;
    wait_for(&nodes, "slots begin to move", |it| it.group_count == 12 && it.key_group_count == 6).await?;
    kill_and_start(&mut nodes, 3)?;
    wait_for(&nodes, "all slots without a blocked key have moved", |it| {
        u64::from(it.moving_slot_count) <= BLOCKED_KEYS
    })
    .await?;
    kill_and_start(&mut nodes, 4)?;
    (0..BLOCKED_KEYS).try_for_each(|key| receiver.behave(&format!("/ok/{key}"), "/ok"))?;
    // A changed destination is tried again at once.
    cli(nodes.node(1)?, "destination update hook --description working")?;
    stop.store(true, Ordering::Relaxed);
    let rounds = producer.await??;
    nodes.whole(FORM_LIMIT).await?;

    let mut queued = consumer.await??;
    until_every(LONG_PAUSE, "the queue has had every event", STEP_LIMIT, async || {
        consume(&client, &mut queued).await?;
        Ok(queued.is_complete(rounds)?.then_some(()))
    })
    .await?;
    until_every(LONG_PAUSE, "the target has had every event", STEP_LIMIT, async || {
        let mut called = Arrivals::default();
        receiver.records()?.iter().filter(|it| it.is_accepted()).try_for_each(|it| called.add(&it.body))?;
        Ok(called.is_complete(rounds)?.then_some(()))
    })
    .await?;
    // After a kill or an election, leadership returns to the preferred node only after a pause.
    let mut leaders = Vec::new();
    let balanced = until_every(LONG_PAUSE, "each node leads one key group", STEP_LIMIT, async || {
        leaders = nodes.status(1).await?.groups[1..=6].iter().map(|group| group.leader_node_id).collect();
        leaders.sort_unstable();
        Ok((leaders == [1, 2, 3, 4, 5, 6]).then_some(()))
    });
    balanced.await.with_context(|| format!("the leaders are {leaders:?}"))?;
    nodes.end()
}
