//! Tests that a node with a wiped disk cannot return with its old id, and can be replaced with one command.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::{entry, target};
use bascule_tests::command;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

/// Events that stay in a queue throughout the test.
const EVENTS: usize = 30;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_disk_was_wiped_is_replaced() -> Outcome {
    let mut plan = Plan::zones(3);
    plan.zones.push("zone-2".to_owned());
    let mut nodes = Nodes::begin(&plan, 3).await?;
    let client = nodes.client(1).await?;
    let arn = client.queue("kept").await?;
    client.rule("", "kept", r#"{"source":["test.wiped"]}"#).await?;
    let index = client.targets("", "kept", vec![target("kept", &arn)]).await?;
    for _ in 0..EVENTS {
        client.put_after(index, entry("test.wiped", "put", "{}")).await?;
    }
    client.settled("", "kept", WAIT_TIMEOUT).await?;

    let wiped = nodes.node_mut(2)?;
    wiped.kill9()?;
    fs::remove_dir_all(wiped.data())?;
    let refused = format!("{:#}", wiped.start_again().err().context("a node without a disk serves")?);
    ensure!(refused.contains("78") && refused.contains("Is the disk mounted?"), "{refused}");
    ensure!(refused.contains("`bascule cluster replace`"), "it does not say what to do: {refused}");

    let asked = nodes.node(1)?;
    let said = until("the groups of node 2 have new leaders", WAIT_TIMEOUT, async || {
        Ok(Some(command::run(asked, &["cluster", "replace", "2"])?).filter(|said| !said.output.contains("STANDING")))
    })
    .await?;
    ensure!(said.code == Some(1) && said.output.contains("NEEDED"), "{said:?}");
    let path = asked.context_path();
    // The command blocks until the new node joins, so run it in the background.
    let waiting = tokio::task::spawn_blocking(move || {
        command::run_with_context(&path, &["cluster", "replace", "2", "--yes", "--wait", "120"])
    });
    nodes.admit(4).await?;
    let said = waiting.await??;
    ensure!(said.code == Some(0) && said.output.contains("GONE"), "{said:?}");
    nodes.whole_among(&[1, 3, 4], FORM_LIMIT).await?;
    let again = command::run_json(nodes.node(3)?, &["cluster", "members"])?;
    let left: Vec<&serde_json::Value> =
        again["Nodes"].as_array().context("no nodes")?.iter().map(|it| &it["Id"]).collect();
    ensure!(left == [1, 3, 4], "{left:?}");

    // The messages are still available through the new node after node 1 is killed.
    nodes.node_mut(1)?.kill9()?;
    let client = nodes.client(4).await?;
    let there = client.drain_at_least("kept", EVENTS).await?;
    ensure!(there.len() == EVENTS, "{} messages of {EVENTS}", there.len());
    Ok(())
}
