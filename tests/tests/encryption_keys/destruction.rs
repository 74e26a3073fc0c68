//! Shows that destroying a key makes its data unreadable in data folders, older copies and backups.

use anyhow::{Context as _, ensure};
use bascule_keyring::provider::local::LocalProvider;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use super::reader::{DiskCopy, key_files};
use super::setup::{cli, event, receives, refused, rotated, route, wait_for};

const ALL: &[&str] = &["archived", "other-key", "root-key", "sent", "version-1", "version-2"];
const SURVIVORS: &[&str] = &["other-key", "root-key"];

/// Stores data under both versions of the key `doomed`, under another key, and under the root key.
async fn fill(node: &Daemon, client: &Client) -> Outcome {
    cli(node, "encryption-key create doomed; encryption-key create other; queue create shared")?;
    cli(node, "bus create secret --kms-key-identifier doomed; bus create other --kms-key-identifier other")?;
    cli(node, "bus create history --kms-key-identifier doomed; archive create history --bus history")?;
    cli(node, "queue create own --kms-key-identifier doomed; queue send own --body sent")?;
    for (bus, label) in [("secret", "version-1"), ("other", "other-key"), ("default", "root-key")] {
        client.put_after(route(client, bus, &["shared"]).await?, event(bus, label)).await?;
    }
    cli(node, "encryption-key rotate doomed")?;
    rotated(node).await?;
    client.put(vec![event("secret", "version-2"), event("history", "archived")]).await.map(drop)
}

fn check(when: &str, copies: &[(&str, DiskCopy)], files: &[LocalProvider], expected: &[&str]) -> Outcome {
    for (name, copy) in copies {
        let found: Vec<String> = copy.readable(files)?.into_keys().collect();
        ensure!(found == expected, "{when}, {name}: {found:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_can_read_the_data_of_a_destroyed_key() -> Outcome {
    let plan = Plan { groups: 2, ..Plan::zones(3) }.set("raft.election_min_ms=1500").set("raft.election_max_ms=2500");
    let mut nodes = Nodes::form(&plan).await?;
    // The node that will be down leads the control group, so that a new leader does the work.
    let down = nodes.leader(0, &nodes.numbers()).await?;
    let (up, other) = (nodes.others(down)[0], nodes.others(down)[1]);
    fill(nodes.node(up)?, &nodes.client(up).await?).await?;
    let backup = TestBackup::create(nodes.node(up)?, &nodes.home().join("backup"))?;
    let restored = nodes.home().join("restored");
    backup.restore(&restored)?;
    let older = until("the node has all data and keys", WAIT_TIMEOUT, async || {
        let (copy, files) = (DiskCopy::of(nodes.node(down)?)?, key_files(&[nodes.node(down)?])?);
        Ok((copy.readable(&files)?.len() == ALL.len()).then_some(copy))
    });
    let mut copies =
        vec![("older copy", older.await?), ("backup", DiskCopy::read(&restored.join("data"), &backup.root_key)?)];
    let files_before = key_files(&[nodes.node(down)?])?;
    check("before", &copies, &files_before, ALL)?;
    check("with only the root key", &copies, &[], &["root-key"])?;

    nodes.node_mut(down)?.kill9()?;
    let (node, describe) = (nodes.node(up)?, "encryption-key describe doomed");
    wait_for(node, "encryption-key disable doomed", "State", "DISABLED").await?;
    wait_for(node, "encryption-key destroy doomed --yes", "State", "DESTROYING").await?;
    let key = wait_for(node, describe, "UnconfirmedNodes", json!([down])).await?;
    let reason = key["StateReason"].as_str().context("no reason")?;
    ensure!(key["State"] == "DESTROYING" && reason.contains(&format!("node {down}")), "{key}");
    refused(node, "encryption-key enable doomed", "cannot be undone")?;
    check("with the files of running nodes", &copies, &key_files(&[node, nodes.node(other)?])?, SURVIVORS)?;
    check("with the files of the stopped node", &copies, &key_files(&[nodes.node(down)?])?, ALL)?;

    nodes.node_mut(down)?.start_again()?;
    wait_for(nodes.node(up)?, describe, "State", "DESTROYED").await?;
    nodes.whole(FORM_LIMIT).await?;
    receives(&nodes.client(down).await?, "shared", SURVIVORS).await?;
    let all = [nodes.node(1)?, nodes.node(2)?, nodes.node(3)?];
    for node in all {
        copies.push(("data folder", DiskCopy::of(node)?));
    }
    check("after", &copies, &key_files(&all)?, SURVIVORS)?;
    // The ciphertext is still there, so only the missing key stops the reader.
    check("with key files that were copied before", &copies, &files_before, ALL)?;
    println!("readable in 3 data folders, an older copy and a backup: before {ALL:?}, after {SURVIVORS:?}");
    nodes.end()
}
