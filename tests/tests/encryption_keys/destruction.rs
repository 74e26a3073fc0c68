//! Shows that destroying a key makes its data unreadable in data folders, older copies and backups.

use anyhow::{Context as _, ensure};
use bascule_api::v1::PutEventsRequestEntry;
use bascule_keyring::provider::local::LocalProvider;
use bascule_statemachine::table_ids::Table;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::orders::order;
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use super::reader::{DiskCopy, key_files};
use super::setup::{cli, destroy, event, receives, refused, rotated, route, wait_for};
use crate::releases::rolling::replace;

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

/// Puts an event on each of two buses. It is large enough to be compressed.
async fn put_orders(client: &Client, build: &str) -> Outcome {
    for bus in ["default", "secret"] {
        let entry = PutEventsRequestEntry { detail: order(1, 4_000), ..event(bus, &format!("{build}-{bus}")) };
        client.put_after(route(client, bus, &["shared"]).await?, entry).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destroyed_key_makes_rows_from_before_and_after_an_upgrade_unreadable() -> Outcome {
    let name = "encryption_keys::destruction::a_destroyed_key_makes_rows_from_before_and_after_an_upgrade_unreadable";
    let Some(released) = ReleasedBinaries::of(Release::V0_3, name)? else { return Ok(()) };
    let mut nodes = Nodes::form(&Plan { binary: Some(released.basculed.clone()), groups: 2, ..Plan::zones(1) }).await?;
    let (node, client) = (nodes.node(1)?, nodes.client(1).await?);
    cli(node, "encryption-key create doomed; bus create secret --kms-key-identifier doomed; queue create shared")?;
    cli(node, "archive create secret --bus secret")?;
    put_orders(&client, "old").await?;
    replace(&mut nodes, 1, &Program::Daemon.find()?).await?;
    let (node, client) = (nodes.node(1)?, nodes.client(1).await?);
    cli(node, "cluster upgrade finish")?;
    put_orders(&client, "new").await?;

    let (files_before, mut copies) = (key_files(&[node])?, vec![("older copy", DiskCopy::of(node)?)]);
    ensure!(copies[0].1.has_rows(Table::Messages) && copies[0].1.has_rows(Table::Bodies), "the rows are not mixed");
    destroy(node, "doomed").await?;
    copies.push(("data folder", DiskCopy::of(node)?));
    let survivors = ["new-default", "old-default"];
    check("after", &copies, &key_files(&[node])?, &survivors)?;
    check(
        "with earlier key files",
        &copies,
        &files_before,
        &["new-default", "new-secret", "old-default", "old-secret"],
    )?;
    receives(&client, "shared", &survivors).await?;
    nodes.end()
}
