//! Tests the segment log in whole daemons: which nodes use it, and that it keeps events across segments and kills.

use std::collections::BTreeSet;

use anyhow::ensure;
use bascule_storage::raftlog::format::{self, LogFormat};
use bascule_storage::raftlog::segments::{FileName, Folder, SystemFolder};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::orders;

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_a_new_cluster_starts_on_segments() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    for number in nodes.numbers() {
        let found = format::of(&nodes.node(number)?.data().join("log"))?;
        ensure!(found == Some(LogFormat::Segments), "node {number} uses {found:?}");
    }
    nodes.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn events_survive_kills_while_old_segments_are_removed() -> Outcome {
    let rounds = if std::env::var_os("BASCULE_LONG").is_some() { 5 } else { 1 };
    // A node that is low on space purges its log early.
    let mut daemon = Daemon::start(&Options::default().set("node.groups=2").set("storage.warn_free=1000000GiB"))?;
    let log = SystemFolder::at(&daemon.data().join("log"));
    Client::operator(&daemon).await?.queued("kept", r#"{"source":["test.segments"]}"#).await?;
    let detail = format!(r#"{{"padding":"{}"}}"#, orders::padding(125_000));
    for round in 1..=rounds {
        let (client, mut ids) = (Client::operator(&daemon).await?, BTreeSet::new());
        while log.list()?.contains(&FileName::Segment(round)) {
            ids.insert(client.put_one(entry("test.segments", "put", &detail)).await?);
            ensure!(ids.len() < 5_000, "segment {round} was not removed: {:?}", log.list()?);
        }
        daemon.kill9()?;
        daemon.start_again()?;
        for message in Client::operator(&daemon).await?.drain_at_least("kept", ids.len()).await? {
            let event: serde_json::Value = serde_json::from_str(&message.body)?;
            ids.remove(event["id"].as_str().unwrap_or_default());
        }
        ensure!(ids.is_empty(), "round {round} lost {ids:?}");
    }
    daemon.end()
}
