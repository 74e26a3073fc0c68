//! Kills leaders during a replay, and checks that a queue gets each recorded event exactly once.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::ensure;
use bascule_api::v1::{ReceiveMessageRequest, ResumeReplayRequest, StartReplayRequest};
use bascule_tests::client::Client;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::{Outcome, wait};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::fixture::{LIMIT, REPLAYED, archive, archived, event, is_completed, number, replayed, until};

const CONCURRENT_CALLS: usize = 12;

/// Puts events through all nodes, so that several groups store them. Returns their IDs.
async fn produce(nodes: &Nodes, events: u32) -> Outcome<BTreeSet<String>> {
    let clients = try_join_all(nodes.numbers().into_iter().map(|number| nodes.client(number))).await?;
    // Describing the archive makes each node's view catch up with it.
    try_join_all(clients.iter().map(|client| archived(client, "kept"))).await?;
    let calls = (0..events).step_by(10).zip(clients.iter().cycle());
    let puts = stream::iter(calls).map(|(first, client)| client.put((first..first + 10).map(event).collect()));
    Ok(puts.buffer_unordered(CONCURRENT_CALLS).try_concat().await?.into_iter().collect())
}

/// Receives until the queue has been empty for two seconds. The messages stay hidden for the rest of the test.
async fn consume(client: &Client) -> Outcome<Vec<Value>> {
    let request = ReceiveMessageRequest {
        queue_name: "inbox".to_owned(),
        max_messages: 10,
        visibility_timeout: Some(3_600),
        wait_seconds: 2,
        ..Default::default()
    };
    let mut events = Vec::new();
    loop {
        let messages = client.session().queues().receive_message(request.clone()).await?.into_inner().messages;
        if messages.is_empty() {
            return Ok(events);
        }
        for message in messages {
            events.push(serde_json::from_str(&message.body)?);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_delivers_exactly_the_recorded_events_while_leaders_are_killed() -> Outcome {
    let is_long = std::env::var_os("BASCULE_LONG").is_some();
    let (events, groups, rate): (u32, &[u32], u32) =
        if is_long { (100_000, &[0, 1, 2, 0, 1], 1_000) } else { (900, &[0, 1], 8) };
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let mut client = nodes.client(1).await?;
    let request = StartReplayRequest { rate_limit_per_second: rate, ..archive(&client, "kept", "default").await? };
    client.queued("inbox", REPLAYED).await?;
    let originals = produce(&nodes, events).await?;
    client.session().replays().start_replay(request).await?;
    let (began, mut done) = (Instant::now(), 0);
    for group in groups {
        done = replayed(&until(&client, |replay| replayed(replay) > done).await?);
        ensure!(done < events.into(), "the replay finished before all leaders were killed");
        let victim = nodes.leader(*group, &nodes.numbers()).await?;
        nodes.node_mut(victim)?.kill9()?;
        println!("killed node {victim}, the leader of group {group}, after {done} events");
        client = nodes.client(nodes.others(victim)[0]).await?;
        // Counts change only when every group has a leader again.
        until(&client, |replay| replayed(replay) > done + u64::from(rate) * 2).await?;
        nodes.node_mut(victim)?.start_again()?;
        nodes.whole(FORM_LIMIT).await?;
    }
    let faster =
        ResumeReplayRequest { name: "again".to_owned(), rate_limit_per_second: 1_000_000, ..Default::default() };
    wait::until("a new rate", LIMIT, async || Ok(client.session().replays().resume_replay(faster.clone()).await.ok()))
        .await?;
    let (raised, left) = (Instant::now(), u64::from(events) - replayed(&until(&client, |_| true).await?));
    let completed = until(&client, is_completed).await?;
    println!(
        "replayed {events} events in {:.1?}, the last {left} unthrottled in {:.1?}",
        began.elapsed(),
        raised.elapsed()
    );
    assert_eq!((replayed(&completed), completed.state_reason.as_str()), (events.into(), ""));

    let received = try_join_all((0..CONCURRENT_CALLS).map(|_| consume(&client))).await?.concat();
    let numbers: BTreeSet<u64> = received.iter().map(number).collect();
    let ids: BTreeSet<String> = received.iter().filter_map(|event| event["id"].as_str().map(str::to_owned)).collect();
    let kept = archived(&client, "kept").await?;
    println!("received {}, of which {} distinct; the archive holds {kept}", received.len(), numbers.len());
    ensure!(
        received.len() == originals.len() && numbers.into_iter().eq(0..events.into()),
        "events are missing or repeated"
    );
    ensure!(ids.len() == received.len() && ids.is_disjoint(&originals), "the IDs are not new");
    ensure!(received.iter().all(|event| event["replay-name"] == "again"), "an event has no replay name");
    ensure!(kept == u64::from(events), "replayed events were archived");
    Ok(())
}
