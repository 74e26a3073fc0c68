//! Seals a cluster under load, replaces its nodes, destroys it, and restores it with the recovery key alone.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{CreateJoinTokenRequest, NodeState};
use bascule_tests::binaries::Program;
use bascule_tests::load::Load;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::{Outcome, is_long, wait};

use super::node::{Node, files, read_canary, revealing_files, store_canary, use_operator, write_private};
use crate::providers::setup::cli;

/// Gives a node the secret `a` and the recovery key of `safe`.
fn configure(nodes: &Nodes, number: u64, safe: &Node) -> Outcome {
    let path = nodes.home().join(format!("node-{number}/node.toml"));
    let keys = format!("[seal]\nsecret_file = '{}'\n[keys]\n{}", safe.at("a").display(), safe.keys);
    Ok(fs::write(&path, fs::read_to_string(&path)?.replace("[keys]\n", &keys))?)
}

async fn seal_under_load(nodes: &mut Nodes, safe: &Node) -> Outcome {
    let load = Load::start(nodes, nodes.contexts()?).await?;
    let first = nodes.node(1)?.home().to_owned();
    safe.basculed(&format!("issue --operator --out operator --config {}/node.toml", first.display()))?;
    (1..=3).try_for_each(|number| use_operator(nodes.node(number)?, &safe.at("operator")))?;
    fs::remove_file(first.join("pki/operator.key"))?;
    for number in 1..=3 {
        configure(nodes, number, safe)?;
        nodes.node_mut(number)?.restart()?;
        nodes.whole_among(&[1, 2, 3], FORM_LIMIT).await?;
        load.await_progress("after a node was sealed").await?;
    }
    load.end(&nodes.client(1).await?).await.map(drop)
}

async fn replace(nodes: &mut Nodes, old: u64, safe: &Node) -> Outcome {
    let new = old + 3;
    configure(nodes, new, safe)?;
    let token =
        nodes.client(old).await?.session().cluster().create_join_token(CreateJoinTokenRequest::default()).await?;
    let said = nodes.join(new, &token.into_inner().token)?;
    ensure!(said.code == Some(0), "{said:?}");
    nodes.start(new)?;
    let node = nodes.node(new)?;
    use_operator(node, &safe.at("operator"))?;
    wait::until("the new node is active, so that the old one can leave", FORM_LIMIT, async || {
        let members = nodes.status(old).await?.nodes.into_iter();
        Ok(members.filter_map(|seen| seen.node).find(|node| node.id == new && node.state() == NodeState::Active))
    })
    .await?;
    cli(node, &format!("cluster remove {old} --yes --wait 0"))?;
    let status = cli(node, "cluster rotation status --wait 240")?;
    ensure!(status["RemovedNodeId"] == old && status["InProgress"] == false, "{status}");
    nodes.node_mut(old)?.await_exit().map(drop)
}

/// With `BASCULE_LONG=1`, all three nodes are replaced; otherwise one.
#[tokio::test(flavor = "multi_thread")]
async fn the_recovery_key_of_the_first_day_restores_the_last_backup() -> Outcome {
    let (safe, replaced) = (Node::new()?, if is_long() { 3 } else { 1 });
    let mut nodes = Nodes::begin(&Plan { ways: Ways::Straight, groups: 2, ..Plan::zones(6) }, 3).await?;
    store_canary(nodes.node(1)?).await?;
    fs::copy(nodes.node(1)?.home().join("root.key"), safe.at("first.key"))?;
    seal_under_load(&mut nodes, &safe).await?;
    for old in 1..=replaced {
        replace(&mut nodes, old, &safe).await?;
    }
    let last = nodes.node_mut(replaced + 3)?;
    read_canary(last)?;
    let report = cli(last, &format!("backup create {}", safe.at("last").display()))?;
    ensure!(safe.keys.contains(report["Backup"]["RecoveryKeyId"].as_str().context("no id")?), "{report}");
    last.terminate()?;
    ensure!(revealing_files(last.home())?.is_empty());
    for (path, bytes) in files(&last.home().join("managed"))? {
        write_private(&safe.at("node/keys/managed").join(path.file_name().context("no name")?), &bytes)?;
    }
    drop(nodes);
    fs::remove_file(safe.at("a"))?;

    safe.basculed("recovery-key create other")?;
    for (key, words) in [
        ("--root-key first.key", "wrong root key"),
        ("--recovery-key other", "wrong recovery key"),
        ("--recovery-key first.key", "basculed recovery-key create"),
    ] {
        let error = safe.run(Program::Command, &format!("backup verify last {key}")).err().context(key)?;
        ensure!(error.to_string().contains(words), "{error}");
    }
    let verify = "backup verify last --recovery-key recovery --set keys.folder=node/keys/managed --output json";
    let report = safe.run(Program::Command, verify)?;
    ensure!(report.contains("\"PayloadsWithoutKey\": 0"), "{report}");
    let restore = || safe.run(Program::Command, "backup restore last --recovery-key recovery --config node.toml");
    safe.configure("")?;
    ensure!(restore().is_err_and(|error| error.to_string().contains("is sealed by")), "the keys became plain");
    safe.configure("secret_file = 'b'")?;
    restore()?;
    ensure!(revealing_files(&safe.at("node"))?.is_empty());
    safe.issue_operator()?;
    read_canary(&safe.start()?)
}
