//! Tests that a node stores an event once and compressed, and that users see no difference.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::archives::everything;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::orders::order;
use bascule_tests::table_size::{ORDER_BYTES, ORDERS, put_orders, table_bytes};
use serde_json::Value;

use crate::providers::setup::cli;

const EVENTS: u64 = 200;

/// Puts the orders, and returns by how much the tables grow for each byte of them.
async fn growth(daemon: &mut Daemon) -> Outcome<f64> {
    let mut sizes = [0; 2];
    for (size, count) in sizes.iter_mut().zip([0, EVENTS]) {
        put_orders(&Client::operator(daemon).await?, count).await?;
        daemon.terminate()?;
        *size = table_bytes(&daemon.data())?;
        daemon.start_again()?;
    }
    Ok((sizes[1] - sizes[0]) as f64 / (EVENTS * ORDER_BYTES as u64) as f64)
}

async fn ensure_all_orders(client: &Client, queue: &str) -> Outcome {
    let mut found = BTreeSet::new();
    for message in client.drain_at_least(queue, EVENTS as usize).await? {
        found.insert(serde_json::from_str::<Value>(&message.body)?["detail"].to_string());
    }
    for seed in 0..EVENTS {
        ensure!(found.remove(&serde_json::from_str::<Value>(&order(seed, ORDER_BYTES))?.to_string()), "{seed}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_queues_and_an_archive_store_less_than_one_copy_and_each_outlasts_the_others() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    for nth in 0..10 {
        client.queued(&format!("q{nth}"), ORDERS).await?;
    }
    cli(&daemon, "archive create orders")?;
    let growth = growth(&mut daemon).await?;
    ensure!(growth < 0.75, "{growth}");

    let (client, folder) = (Client::operator(&daemon).await?, tempfile::tempdir()?);
    ensure_all_orders(&client, "q0").await?;
    ensure!(client.archived(everything("orders")).await?.len() as u64 == EVENTS);
    cli(&daemon, "archive delete orders")?;
    cli(&daemon, "queue delete q1")?;
    let backup = TestBackup::create(&daemon, &folder.path().join("backup"))?;
    ensure!(backup.verify(&[])?["DecryptedPayloads"].as_u64().context("no count")? >= 8 * EVENTS);
    ensure_all_orders(&client, "q2").await?;
    daemon.end()?;

    let restored = Daemon::start(&backup.restore(&folder.path().join("restored"))?)?;
    ensure_all_orders(&Client::operator(&restored).await?, "q9").await?;
    restored.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bus_can_refuse_compression_and_sizes_are_reported_alike() -> Outcome {
    let mut reported = Vec::new();
    for is_uncompressed in [false, true] {
        let mut daemon = Daemon::start(&Options::small())?;
        Client::operator(&daemon).await?.queued("inbox", ORDERS).await?;
        cli(&daemon, "archive create orders")?;
        cli(&daemon, &format!("bus update default --store-uncompressed {is_uncompressed}"))?;
        ensure!((cli(&daemon, "bus describe default")?["StoreUncompressed"] == true) == is_uncompressed);
        let growth = growth(&mut daemon).await?;
        ensure!(if is_uncompressed { (1.0..1.4).contains(&growth) } else { growth < 0.45 }, "{growth}");
        let client = Client::operator(&daemon).await?;
        reported.push((client.archive_totals("orders").await?, crate::quotas::usage(&client).await?.stored_bytes));
        ensure_all_orders(&client, "inbox").await?;
        daemon.end()?;
    }
    ensure!(reported[0] == reported[1] && reported[0].1 > 2 * EVENTS * ORDER_BYTES as u64, "{reported:?}");
    Ok(())
}
