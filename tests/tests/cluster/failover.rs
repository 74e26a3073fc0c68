//! Kills a group's leader and checks that the cluster keeps working and loses no acknowledged event.

use std::time::Duration;

use bascule_tests::client::{entry, target};
use bascule_tests::ledger::{Ledger, ReceivedEvent, read_event};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::producers::{ProducerPlan, Producers, SentEvent};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, is_long};

/// The names of the webhook lane and the queue lane.
const LANES: [&str; 2] = ["hook", "kept"];

async fn await_progress(traffic: &Producers, when: &str) -> Outcome {
    let least = traffic.acknowledged() + if is_long() { 60 } else { 30 };
    wait::until(&format!("puts are acknowledged {when}"), WAIT_TIMEOUT, async || {
        Ok((traffic.acknowledged() >= least).then_some(()))
    })
    .await
}

/// Kills the leader of this group under load.
async fn check(group: u32) -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let receiver = nodes.receiver()?;
    let client = nodes.client(1).await?;
    client.webhook("hook", r#"{"source":["test.failover"]}"#, &receiver.url("/ok")).await?;
    let arn = client.queue("kept").await?;
    let min_control_index = client.targets("", "hook", vec![target("kept", &arn)]).await?;
    let plan = ProducerPlan {
        min_control_index,
        ..ProducerPlan::retrying(6, Duration::from_millis(if is_long() { 30 } else { 150 }), "test.failover")
    };
    let traffic = Producers::start(nodes.contexts()?, plan);
    await_progress(&traffic, "before the kill").await?;
    let victim = nodes.leader(group, &nodes.numbers()).await?;
    nodes.node_mut(victim)?.kill9()?;
    await_progress(&traffic, "through the others").await?;
    for number in nodes.others(victim) {
        let client = nodes.client(number).await?;
        wait::until(&format!("node {number} takes a rule"), WAIT_TIMEOUT, async || {
            Ok(client.rule("", &format!("by-{number}"), r#"{"source":["test.nothing"]}"#).await.ok())
        })
        .await?;
    }
    nodes.node_mut(victim)?.start_again()?;
    nodes.whole(FORM_LIMIT).await?;
    await_progress(&traffic, "after it is back").await?;
    demand_complete(&nodes, &receiver, &traffic.stop_with_details().await?, victim).await
}

async fn demand_complete(nodes: &Nodes, receiver: &Receiver, sent: &[SentEvent], asked: u64) -> Outcome {
    let client = nodes.client(asked).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    let mut ledger = Ledger::default();
    for sent in sent {
        ledger.put(&sent.put, &LANES);
    }
    for record in receiver.at("/ok")?.into_iter().filter(|record| record.is_accepted()) {
        ledger.delivered("hook", &ReceivedEvent { id: record.event_id, mark: record.mark });
    }
    for arrived in client.drain("kept").await?.iter().filter_map(|message| read_event(&message.body)) {
        ledger.delivered("kept", &arrived);
    }
    ledger.report().ensure_complete()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_of_the_control_group_is_killed() -> Outcome {
    check(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn shard_group_leader_is_killed() -> Outcome {
    check(2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_leader_is_replaced_without_an_election_timeout() -> Outcome {
    // The usual election would begin only after the waits below have failed.
    let plan = Plan::zones(3).set("raft.election_min_ms=120000").set("raft.election_max_ms=240000");
    let mut nodes = Nodes::form(&plan).await?;
    let victim = nodes.leader(0, &nodes.numbers()).await?;
    nodes.node_mut(victim)?.kill9()?;
    let others = nodes.others(victim);
    for group in 0..=plan.groups {
        nodes.leader(group, &others).await?;
    }
    let client = nodes.client(others[0]).await?;
    client.queued("inbox", r#"{"source":["shop"]}"#).await?;
    client.put_one(entry("shop", "t", "{}")).await?;
    assert_eq!(client.drain_at_least("inbox", 1).await?.len(), 1);
    Ok(())
}
