//! Tests nearly full disks in a three-node cluster. One full node gives up leadership without an outage. With two full
//! nodes, events are rejected until space is freed.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::DiskStage;
use bascule_tests::Outcome;
use bascule_tests::client::{entry, target};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{WAIT_TIMEOUT, until_every};

/// A free-space threshold that no disk can meet.
pub(super) const ALL: &str = "4096TiB";
/// Pause between two probes, each of which opens a connection.
const PAUSE: Duration = Duration::from_millis(250);

/// Restarts a node with new free-space thresholds for rejecting events and for pausing writes.
pub(super) fn limit(nodes: &mut Nodes, number: u64, refuse: &str, pause: &str) -> Outcome {
    let path = nodes.node(number)?.home().join("node.toml");
    let text = fs::read_to_string(&path)?;
    let before = text.split("\n[storage]\n").next().unwrap_or_default();
    let limits = format!("warn_free = \"{refuse}\"\nrefuse_free = \"{refuse}\"\npause_free = \"{pause}\"\n");
    fs::write(&path, format!("{before}\n[storage]\n{limits}"))?;
    nodes.node_mut(number)?.restart()
}

/// Returns a node's disk stage as reported by node 1.
async fn stage(nodes: &Nodes, number: u64) -> Outcome<DiskStage> {
    let status = nodes.status(1).await?;
    Ok(status.disks.iter().find(|disk| disk.node_id == number).map_or(DiskStage::Unspecified, |disk| disk.stage()))
}

async fn put(nodes: &Nodes, number: u64) -> Outcome<String> {
    let answer = nodes.client(number).await?.try_put(vec![entry("test.full", "t", "{}")]).await?;
    Ok(answer.entries.first().context("no answer to the entry")?.error_code.clone())
}

/// Waits until every node responds to a put with the error `code`.
async fn answered(nodes: &Nodes, code: &str) -> Outcome {
    for number in nodes.numbers() {
        let what = format!("node {number} answers a put with `{code}`");
        until_every(PAUSE, &what, WAIT_TIMEOUT, async || Ok((put(nodes, number).await? == code).then_some(()))).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_full_node_gives_up_leadership_without_an_outage() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.rule("", "kept", r#"{"source":["test.full"]}"#).await?;
    let arn = client.queue("kept").await?;
    client.targets("", "kept", vec![target("kept", &arn)]).await?;
    answered(&nodes, "").await?;
    for (pause, expected) in [("0", DiskStage::Refusing), (ALL, DiskStage::Paused)] {
        limit(&mut nodes, 3, ALL, pause)?;
        until_every(PAUSE, "the others know of the full disk", WAIT_TIMEOUT, async || {
            Ok((stage(&nodes, 3).await? == expected).then_some(()))
        })
        .await?;
        until_every(PAUSE, "the full node leads nothing", FORM_LIMIT, async || {
            let status = nodes.status(1).await?;
            let led = status.groups.iter().all(|group| !matches!(group.leader_node_id, 0 | 3));
            Ok(led.then_some(()))
        })
        .await?;
        answered(&nodes, "").await?;
        ensure!(nodes.node_mut(3)?.is_running()?, "the full node ended");
    }
    // With two full nodes, no majority can store new events.
    limit(&mut nodes, 2, ALL, "0")?;
    answered(&nodes, "STORAGE_FULL").await?;
    // Once both have disk space again, the paused node catches up.
    limit(&mut nodes, 2, "0", "0")?;
    limit(&mut nodes, 3, "0", "0")?;
    nodes.whole(FORM_LIMIT).await?;
    answered(&nodes, "").await?;
    nodes.end()
}
