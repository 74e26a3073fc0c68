//! Tests a node that is restored from an older data folder. It must exit before it votes or replicates, while the other
//! nodes continue.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::entry;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};

/// Events that the older copy lacks, in every group.
const EVENTS: usize = 60;
/// The exit code for an error that a restart cannot fix.
const EXIT_NO_RESTART: i32 = 78;

fn copy(from: &Path, to: &Path) -> Outcome {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        let (path, to) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy(&path, &to)?;
        } else {
            fs::copy(&path, &to)?;
        }
    }
    Ok(())
}

async fn puts(nodes: &Nodes, number: u64) -> Outcome {
    let client = nodes.client(number).await?;
    for _ in 0..EVENTS {
        client.put(vec![entry("test.went-back", "put", "{}")]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_rolled_back_log_stops_while_others_continue() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.queued("kept", r#"{"source":["test.went-back"]}"#).await?;
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    let victim = nodes.others(leader)[0];
    let others = nodes.others(victim);
    let (data, older) = (nodes.node(victim)?.data(), nodes.node(victim)?.home().join("older"));

    ensure!(nodes.node_mut(victim)?.terminate()?.success(), "a stop in order");
    copy(&data, &older)?;
    nodes.node_mut(victim)?.start_again()?;
    nodes.whole(FORM_LIMIT).await?;
    for number in &others {
        puts(&nodes, *number).await?;
    }
    nodes.node_mut(victim)?.kill9()?;
    fs::remove_dir_all(&data)?;
    fs::rename(&older, &data)?;
    let refused = nodes.node_mut(victim)?.start_again().err().context("the node started with an older log")?;
    let refused = format!("{refused:#}");
    ensure!(refused.contains(&format!("exit status: {EXIT_NO_RESTART}")), "{refused}");
    for words in ["has lost log entries or a vote that it had acknowledged", "bascule cluster replace", "an older copy"]
    {
        ensure!(refused.contains(words), "`{words}` is not said: {refused}");
    }

    // If an openraft leader had seen the rolled-back log, the leader's group and node would have stopped.
    for number in &others {
        ensure!(nodes.node_mut(*number)?.is_running()?, "node {number} ended with it");
        puts(&nodes, *number).await?;
        nodes.client(*number).await?.rule("", &format!("by-{number}"), r#"{"source":["test.nothing"]}"#).await?;
    }
    nodes.client(others[0]).await?.drain_at_least("kept", EVENTS * others.len() * 2).await.map(drop)
}

/// Starts a stopped node with `--accept-loss` and returns its exit code and standard error.
fn accept_loss(nodes: &Nodes, number: u64) -> Outcome<(Option<i32>, String)> {
    let config = nodes.node(number)?.home().join("node.toml");
    let said = nodes.basculed(number, &["--accept-loss", "--config", &config.display().to_string()])?;
    Ok((said.code, said.errors))
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_loss_is_rejected_in_a_multi_node_cluster() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    // Check the initial node, which knows its peers from stored state, and a node that joined.
    for number in [1, 2] {
        ensure!(nodes.node_mut(number)?.terminate()?.success(), "a stop in order");
        let (code, said) = accept_loss(&nodes, number)?;
        ensure!(code == Some(EXIT_NO_RESTART), "node {number} ended with {code:?}: {said}");
        ensure!(said.contains("is only for single-node clusters"), "node {number}: {said}");
        nodes.node_mut(number)?.start_again()?;
        nodes.whole(FORM_LIMIT).await?;
    }
    Ok(())
}
