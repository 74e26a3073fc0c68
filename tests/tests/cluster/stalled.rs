//! Tests that a replica whose replication hangs is reported, does not count towards a majority, and recovers without an
//! operator. Only a debug build can stage the hang.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::Group;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::command::run;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{let_pass, until_every};

use super::full_node::{ALL, limit};
use super::metrics::{samples, scrape};

/// How long a stall may take to be noticed, or to end.
const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);

/// Forms a cluster, and makes node 1 stop replicating a shard group to node 3. Returns a client of node 1.
async fn stalled_cluster() -> Outcome<(Nodes, Client)> {
    let mut plan = Plan::zones(3);
    // In a long run, this is the only daemon that is a debug build.
    plan.binary = std::env::var_os("BASCULED_PLANTED").map(Into::into);
    plan.environment.push(("BASCULE_PLANT".to_owned(), "stall".to_owned()));
    let nodes = Nodes::form(&plan).await?;
    let client = nodes.client(1).await?;
    client.queued("kept", r#"{"source":["test.stalled"]}"#).await?;
    // An entry that is large even if compressed starts the stall.
    let mut text = String::new();
    for number in 1..12_000_u64 {
        write!(text, "{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_pow(3))?;
    }
    client.put_one(entry("test.stalled", "large", &format!(r#"{{"text":"{text}"}}"#))).await?;
    Ok((nodes, client))
}

/// Puts an event, and returns whether it was acknowledged.
async fn put(client: &Client) -> Outcome<bool> {
    let answer = match client.try_put(vec![entry("test.stalled", "small", "{}")]).await {
        // A put that has waited behind the stalled write is refused as a whole.
        Err(status) if status.code() == tonic::Code::Unavailable => return Ok(false),
        answer => answer?,
    };
    Ok(answer.entries.first().context("no answer to the entry")?.error_code.is_empty())
}

/// Puts events until node 2 reports a group whose replica on node 3 is stalled.
async fn noticed(nodes: &Nodes, client: &Client) -> Outcome<Group> {
    until_every(PAUSE, "the stall is noticed", LIMIT, async || {
        put(client).await?;
        let is_stalled = |group: &Group| group.replicas.iter().any(|replica| replica.node_id == 3 && replica.stalled);
        Ok(nodes.status(2).await?.groups.into_iter().find(is_stalled))
    })
    .await
}

/// Waits until node 3 has caught up in a later term of the group.
async fn recovered(nodes: &Nodes, stalled: &Group) -> Outcome {
    until_every(PAUSE, "the stall ends", LIMIT, async || {
        let groups = nodes.status(1).await?.groups;
        let later = groups.iter().filter(|group| group.id == stalled.id && group.term > stalled.term);
        let mut replicas = later.flat_map(|group| &group.replicas);
        Ok(replicas.any(|it| it.node_id == 3 && it.caught_up && it.lag_entries == Some(0)).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_replica_is_reported_and_recovers() -> Outcome {
    let (nodes, client) = stalled_cluster().await?;
    let group = noticed(&nodes, &client).await?;
    ensure!(group.quorum_margin == 0, "{group:?}");
    let stalled = samples(&scrape(&nodes, 2)?, "bascule_raft_replica_stalled");
    let stalled: Vec<_> = stalled.iter().filter(|(_, value)| *value > 0.0).map(|(labels, _)| labels).collect();
    ensure!(matches!(stalled[..], [it] if it["group"] == group.name && it["node"] == "3"), "{stalled:?}");
    let refusal = run(nodes.node(1)?, &["node", "can-stop", "2"])?;
    let obstacle = format!("{} would be left with `1` voters", group.name);
    ensure!(refusal.code == Some(1) && refusal.output.contains(&obstacle), "{refusal:?}");
    let status = run(nodes.node(1)?, &["cluster", "status"])?;
    ensure!(status.output.contains("STALLED: node 3"), "{status:?}");
    recovered(&nodes, &group).await
}

#[tokio::test(flavor = "multi_thread")]
async fn group_that_needs_a_stalled_replica_passes_puts_on_and_recovers() -> Outcome {
    let (mut nodes, client) = stalled_cluster().await?;
    let group = noticed(&nodes, &client).await?;
    nodes.node_mut(2)?.kill9()?;
    until_every(PAUSE, "a put is acknowledged", LIMIT, async || Ok(put(&client).await?.then_some(()))).await?;
    recovered(&nodes, &group).await
}

/// Each refusal doubles the leader's backoff, until that is longer than its timeout for opening a stream.
#[tokio::test(flavor = "multi_thread")]
async fn replica_that_refused_entries_catches_up_without_a_stall() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.queued("kept", r#"{"source":["test.stalled"]}"#).await?;
    limit(&mut nodes, 3, ALL, ALL)?;
    until_every(PAUSE, "a put is acknowledged", LIMIT, async || Ok(put(&client).await?.then_some(()))).await?;
    let_pass(Duration::from_secs(3), "the leader's backoff reaches its maximum").await;
    limit(&mut nodes, 3, "0", "0")?;
    nodes.whole(FORM_LIMIT).await?;
    for number in [1, 2] {
        let stalls = samples(&scrape(&nodes, number)?, "bascule_raft_stalls_total");
        ensure!(!stalls.is_empty() && stalls.iter().all(|(_, count)| *count == 0.0), "node {number}: {stalls:?}");
    }
    nodes.end()
}
