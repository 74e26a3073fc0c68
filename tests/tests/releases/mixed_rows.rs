//! Tests a backlog that has rows from before, during and after a rolling upgrade: with their own payloads, and with
//! shared, compressed bodies.

use std::collections::BTreeSet;

use anyhow::ensure;
use bascule_api::client::subscription::Following;
use bascule_tests::Outcome;
use bascule_tests::archives::everything;
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::table_size::{ORDERS, put_orders};
use bascule_tests::wait::WAIT_TIMEOUT;
use tokio::time::timeout;

use super::rolling::replace;
use crate::damage::{await_storage, flip_manifest};
use crate::providers::setup::cli;

/// The last one's target is paused, so that its events wait as deliveries.
const QUEUES: [&str; 3] = ["first", "second", "paused"];
/// Ten by the old build, ten after each node's upgrade, and ten at the new level.
const EVENTS: usize = 50;

async fn ensure_complete(nodes: &Nodes, client: &Client) -> Outcome {
    ensure!(client.archived(everything("orders")).await?.len() == EVENTS);
    cli(nodes.node(1)?, "archive delete orders")?;
    cli(nodes.node(1)?, "target resume --rule paused --id paused")?;
    for queue in QUEUES {
        let messages = client.drain_at_least(queue, EVENTS).await?;
        ensure!(messages.iter().all(|message| message.body.contains("orderId")), "{queue}");
        let events = BTreeSet::from_iter(messages.iter().map(|message| &message.body));
        ensure!(events.len() == EVENTS, "`{queue}` has {} different events", events.len());
    }
    Ok(())
}

/// Makes node 1 fetch all its rows again.
async fn damage_and_repair(nodes: &mut Nodes) -> Outcome {
    let victim = nodes.node_mut(1)?;
    victim.kill9()?;
    flip_manifest(&victim.data())?;
    victim.start_again()?;
    await_storage(nodes, (2, 1), |it| it.repair_count == 1 && !it.repairing).await?;
    nodes.whole(FORM_LIMIT).await
}

/// Takes ten new events through a subscription with more credits than an old build allows in one receive.
async fn subscribe(client: &Client) -> Outcome {
    let following = Following { queue_name: "live".to_owned(), credits: 1_000, visibility_timeout: Some(600) };
    let mut subscription = client.session().subscribe(following).await?;
    for _ in 0..10 {
        let message = timeout(WAIT_TIMEOUT, subscription.message()).await??;
        subscription.ack(vec![message.receipt_handle]).await?;
        ensure!(subscription.settled().await?.iter().all(|result| result.error_code.is_empty()));
    }
    Ok(subscription.close().await.map(drop)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_from_both_builds_is_repaired_delivered_and_restored_whole() -> Outcome {
    let name = "releases::mixed_rows::a_backlog_from_both_builds_is_repaired_delivered_and_restored_whole";
    let Some(released) = ReleasedBinaries::of(Release::V0_3, name)? else { return Ok(()) };
    let mut nodes = Nodes::form(&Plan { binary: Some(released.basculed.clone()), ..Plan::zones(3) }).await?;
    let client = nodes.client(1).await?;
    for queue in QUEUES {
        client.queued(queue, ORDERS).await?;
    }
    client.archive("orders", "default", "").await?;
    cli(nodes.node(1)?, "target pause --rule paused --id paused")?;
    put_orders(&client, 10).await?;
    client.queued("live", ORDERS).await?;
    for number in nodes.numbers() {
        replace(&mut nodes, number, &Program::Daemon.find()?).await?;
        put_orders(&nodes.client(1).await?, 10).await?;
        subscribe(&nodes.client(number).await?).await?;
    }
    let refused = cli(nodes.node(1)?, "bus update default --store-uncompressed true").err();
    ensure!(format!("{refused:?}").contains("FEATURE_NOT_READY"), "{refused:?}");
    cli(nodes.node(1)?, "bus update default --store-uncompressed false")?;
    cli(nodes.node(1)?, "cluster upgrade finish")?;
    put_orders(&nodes.client(1).await?, 10).await?;

    // The repaired node leads groups again, so the backup and the receives need its rows.
    damage_and_repair(&mut nodes).await?;
    let (client, folder) = (nodes.client(1).await?, tempfile::tempdir()?);
    let backup = TestBackup::create(nodes.node(1)?, &folder.path().join("backup"))?;
    ensure_complete(&nodes, &client).await?;
    nodes.stop_all()?;
    let restored = Nodes::restore(&Plan { groups: 3, ..Plan::zones(1) }, &backup)?;
    ensure_complete(&restored, &restored.client(1).await?).await?;
    restored.end()
}
