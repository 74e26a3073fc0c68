//! Runs `bascule cluster recover` on the last node of a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::Target;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, target};
use bascule_tests::command::{CliOutput, run, run_json};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit};
use serde_json::{Value, json};

use super::{PATTERN, QUEUE, expect_events, put, replicas};

/// Relays let the command, which runs outside the nodes' network namespaces, reach them.
fn plan(nodes: u32, groups: u32) -> Plan {
    Plan { groups, ways: Ways::Relayed, ..Plan::zones(nodes) }
}

fn config(nodes: &Nodes, number: u64) -> Outcome<String> {
    Ok(nodes.node(number)?.home().join("node.toml").display().to_string())
}

fn recover(nodes: &Nodes, number: u64, more: &[&str]) -> Outcome<CliOutput> {
    let config = config(nodes, number)?;
    run(nodes.node(number)?, &[&["cluster", "recover", "--config", config.as_str()][..], more].concat())
}

fn report(nodes: &Nodes, number: u64, more: &[&str]) -> Outcome<Value> {
    let done = recover(nodes, number, more)?;
    ensure!(done.code == Some(0), "{done:?}");
    Ok(serde_json::from_str(&done.output)?)
}

fn expect_refusal(nodes: &Nodes, number: u64, why: &str) -> Outcome {
    let home = nodes.node(number)?.home();
    let (before, done) = (files(&home.join("pki"))?, recover(nodes, number, &["--yes"])?);
    ensure!(done.code == Some(1) && done.errors.contains(why), "expected `{why}`: {done:?}");
    ensure!(files(&home.join("pki"))? == before && !home.join("data/recovering").exists(), "a refusal changed files");
    Ok(())
}

/// Reads all files below a folder.
fn files(folder: &Path) -> Outcome<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.append(&mut files(&path)?);
        } else {
            found.insert(path.clone(), fs::read(&path)?);
        }
    }
    Ok(found)
}

/// Starts stopped nodes together. Each must exit because it was removed.
fn expect_removed(nodes: &mut Nodes, numbers: [u64; 2]) -> Outcome {
    for number in numbers {
        nodes.node_mut(number)?.launch(&[])?;
    }
    for number in numbers {
        let node = nodes.node_mut(number)?;
        let status = node.await_exit()?;
        let log = node.log_tail();
        ensure!(status.code() == Some(78) && log.contains("was removed from the cluster"), "{status}: {log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn survivor_keeps_its_whole_log_and_lost_nodes_cannot_return() -> Outcome {
    let mut nodes = Nodes::form(&plan(3, 2)).await?;
    let credentials = nodes.context(2)?;
    nodes.client(1).await?.queued(QUEUE, PATTERN).await?;
    copy_ids(&nodes.client(1).await?).await?;
    expect_refusal(&nodes, 2, "in use by another basculed")?;
    nodes.node_mut(3)?.terminate()?;
    expect_refusal(&nodes, 3, "can still reach nodes 1 and 2")?;
    // Every write now needs both node 1 and node 2.
    for group in 0..=2 {
        nodes.leader(group, &[1, 2]).await?;
    }
    let acknowledged = put(&nodes.client(1).await?, 20).await?;
    nodes.node_mut(1)?.kill9()?;
    wait::until_every(wait::LONG_PAUSE, "the advice in the status", WAIT_TIMEOUT, async || {
        Ok(run(nodes.node(2)?, &["cluster", "status"])?.output.contains("bascule cluster recover").then_some(()))
    })
    .await?;
    nodes.node_mut(2)?.kill9()?;

    let repairs = nodes.node(2)?.home().join("data/repairs.json");
    fs::write(&repairs, r#"{"phase":"fetching","repairs":1,"attempts":1,"began_ms":1,"ended_ms":0,"cause":""}"#)?;
    expect_refusal(&nodes, 2, "has not finished repairing")?;
    fs::remove_file(repairs)?;

    let before = files(nodes.node(2)?.home())?;
    let dry = report(&nodes, 2, &[])?;
    ensure!(dry["Recovered"] == false && dry["RemovedNodeIds"] == json!([1, 3]), "{dry}");
    ensure!(replicas(&dry["Groups"]) == ["VOTER"; 3], "{dry}");
    ensure!(files(nodes.node(2)?.home())? == before, "the dry run changed a file");
    let done = report(&nodes, 2, &["--yes"])?;
    ensure!(done["Recovered"] == true && done["Groups"] == dry["Groups"], "{done}");
    expect_refusal(&nodes, 2, "already the cluster's only member")?;

    nodes.node_mut(2)?.start_again()?;
    let client = Client::connect(&credentials).await?;
    expect_events(&client, &acknowledged).await?;
    let records = audit::lookup(client.session(), &[("EventName", "RecoverCluster")]).await?;
    ensure!(records.iter().any(|it| it["requestParameters"]["removedNodeIds"] == json!([1, 3])), "{records:?}");

    let terms = async |nodes: &Nodes| -> Outcome<Vec<u64>> {
        Ok(nodes.status(2).await?.groups.iter().map(|group| group.term).collect())
    };
    let undisturbed = terms(&nodes).await?;
    expect_refusal(&nodes, 1, "can still reach node 2")?;
    expect_removed(&mut nodes, [1, 3])?;
    expect_refusal(&nodes, 1, "was removed from the cluster")?;
    assert_eq!(terms(&nodes).await?, undisturbed);
    let mut all = put(&client, 4).await?;
    expect_events(&client, &all).await?;
    all.extend(acknowledged);
    wait::until("the deliveries from before and after the recovery", WAIT_TIMEOUT, async || {
        for message in client.drain("ids").await? {
            all.remove(message.body.trim_matches('"'));
        }
        Ok(all.is_empty().then_some(()))
    })
    .await
}

/// Adds a target that needs the dispatcher, unlike a plain queue. It gets the ids of the events.
async fn copy_ids(client: &Client) -> Outcome {
    let ids = Target { input_path: Some("$.id".to_owned()), ..target("ids", &client.queue("ids").await?) };
    client.targets("", QUEUE, vec![ids]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_node_rotates_its_root_key_and_grows_into_a_cluster_again() -> Outcome {
    let mut nodes = Nodes::begin(&plan(5, 2), 3).await?;
    let (client, old_token) = (nodes.client(1).await?, nodes.token("").await?);
    client.queued(QUEUE, PATTERN).await?;
    nodes.node_mut(3)?.terminate()?;
    for group in 0..=2 {
        nodes.leader(group, &[1, 2]).await?;
    }
    let acknowledged = put(&client, 6).await?;
    nodes.node_mut(2)?.kill9()?;
    nodes.node_mut(1)?.kill9()?;
    let root_key = nodes.node(1)?.home().join("root.key");
    let old_key = fs::read(&root_key)?;
    report(&nodes, 1, &["--yes"])?;
    nodes.node_mut(1)?.start_again()?;
    run_json(nodes.node(1)?, &["cluster", "rotation", "status", "--wait", "60"])?;
    ensure!(fs::read(&root_key)? != old_key, "the lost nodes still have the root key");
    let refused = nodes.join(4, &old_token)?;
    ensure!(refused.code == Some(78), "a token from before the recovery: {refused:?}");

    nodes.admit(4).await?;
    nodes.admit(5).await?;
    nodes.whole_among(&[1, 4, 5], FORM_LIMIT).await?;
    nodes.node_mut(1)?.terminate()?;
    for group in 0..=2 {
        nodes.leader(group, &[4, 5]).await?;
    }
    expect_events(&nodes.client(4).await?, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_recovery_is_finished_and_groups_without_a_replica_start_empty() -> Outcome {
    let mut nodes = Nodes::form(&plan(4, 4)).await?;
    nodes.client(4).await?.queued(QUEUE, PATTERN).await?;
    for number in nodes.numbers() {
        nodes.node_mut(number)?.kill9()?;
    }
    let dry = report(&nodes, 4, &[])?;
    let lost = dry["Groups"].as_array().context("no groups")?.iter().find(|group| group["Replica"] == "NONE");
    let lost = lost.with_context(|| format!("node 4 has all groups: {dry}"))?;
    ensure!(lost["OtherNodeIds"] == json!([1, 2, 3]), "{lost}");

    // Each run is killed later than the one before, until one finishes.
    let (config, unfinished) = (config(&nodes, 4)?, nodes.node(4)?.data().join("recovering"));
    let mut kills = 0;
    while kills == 0 || unfinished.exists() {
        let mut command = Command::new(Program::Daemon.find()?);
        let mut child = command.args(["recover", "--yes", "--config", &config]).stdout(Stdio::null()).spawn()?;
        let begun = async || Ok(unfinished.exists().then_some(()));
        let waited = wait::until_every(Duration::from_millis(1), "the recovery", WAIT_TIMEOUT, begun).await;
        wait::let_pass(Duration::from_millis(8 * kills * kills), "the moment of the crash").await;
        child.kill()?;
        let status = child.wait()?;
        waited?;
        ensure!(status.code().is_none_or(|code| code == 0), "run {kills} failed: {status}");
        if kills == 0 {
            let refused = nodes.basculed(4, &["--config", &config])?;
            ensure!(refused.code == Some(78) && refused.errors.contains("was interrupted"), "{refused:?}");
            assert_eq!(report(&nodes, 4, &[])?, dry);
        }
        kills += 1;
    }

    nodes.node_mut(4)?.start_again()?;
    nodes.whole_among(&[4], FORM_LIMIT).await?;
    let client = nodes.client(4).await?;
    expect_events(&client, &put(&client, 20).await?).await
}
