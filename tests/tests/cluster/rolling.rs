//! Tests that `bascule cluster restart` restarts three nodes in turn under load without failing any retried put.

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::client::target;
use bascule_tests::ledger::PutStatus;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::wait;
use bascule_tests::{Outcome, is_long};
use serde_json::Value;

/// Timeout for the whole rolling restart.
const ROLL_LIMIT: Duration = Duration::from_secs(240);
const PRODUCERS: usize = 6;

fn bascule(context: &Path, words: &[&str]) -> Outcome<Command> {
    let mut command = Command::new(Program::Command.find()?);
    command.args(["cluster", "restart"]).args(words).env("BASCULE_CONTEXT", context);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

/// Parses the command's progress events and their node ids.
fn events(output: &Output) -> Outcome<Vec<(String, u64)>> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let event = |line: &str| -> Outcome<(String, u64)> {
        let line: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let name = line["Event"].as_str().context("no name")?;
        Ok((name.to_owned(), line["NodeId"].as_u64().unwrap_or_default()))
    };
    text.lines().map(event).collect()
}

/// Acts as the service manager: restarts each node that the command requests, until it exits.
async fn serve(nodes: &mut Nodes, asked: &Path, mut roll: std::process::Child) -> Outcome<Output> {
    wait::until("the restart ends", ROLL_LIMIT, async || {
        for number in nodes.numbers() {
            let wish = asked.join(number.to_string());
            if wish.exists() {
                nodes.node_mut(number)?.restart()?;
                fs::rename(&wish, asked.join(format!("{number}.done")))?;
            }
        }
        Ok(roll.try_wait()?.map(drop))
    })
    .await?;
    Ok(roll.wait_with_output()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_are_restarted_under_load_and_no_put_fails() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.rule("", "kept", r#"{"source":["test.rolling"]}"#).await?;
    let arn = client.queue("kept").await?;
    let min_control_index = client.targets("", "kept", vec![target("kept", &arn)]).await?;
    let context = nodes.node(1)?.context_path();
    let before = nodes.status(1).await?;

    let shown = bascule(&context, &["--output", "json"])?.output()?;
    ensure!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
    let shown: Value = serde_json::from_slice(&shown.stdout)?;
    let control = nodes.leader(0, &nodes.numbers()).await?;
    let order: Vec<u64> =
        shown["Nodes"].as_array().into_iter().flatten().filter_map(|it| it["NodeId"].as_u64()).collect();
    ensure!(order.len() == 3 && order[2] == control, "{control} is not the last of {order:?}");
    let refused = bascule(&context, &["--nodes", "9"])?.output()?;
    ensure!(refused.status.code() == Some(2), "a node that is none: {refused:?}");

    let traffic = Producers::start(
        nodes.contexts()?,
        ProducerPlan {
            min_control_index,
            ..ProducerPlan::retrying(PRODUCERS, Duration::from_millis(if is_long() { 20 } else { 250 }), "test.rolling")
        },
    );
    let asked = nodes.home().join("asked");
    fs::create_dir_all(&asked)?;
    let script = format!(
        "touch {asked}/{{node}}; until [ -e {asked}/{{node}}.done ]; do sleep 0.1; done",
        asked = asked.display()
    );
    let roll = bascule(&context, &["--command", &script, "--output", "jsonl", "--limit", "90"])?.spawn()?;
    let output = serve(&mut nodes, &asked, roll).await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let told = events(&output)?;
    let words = ["Draining", "Restarting", "Back", "Resumed"];
    let mut expected: Vec<(String, u64)> =
        order.iter().flat_map(|node| words.map(|word| (word.to_owned(), *node))).collect();
    expected.push(("Done".to_owned(), 0));
    ensure!(told == expected, "{told:?}");
    nodes.whole(FORM_LIMIT).await?;
    wait::until("enough puts", wait::WAIT_TIMEOUT, async || Ok((traffic.acknowledged() > 100).then_some(()))).await?;
    let again = traffic.retries();
    let sent = traffic.stop_with_details().await?;
    // A few interrupted puts have an unknown outcome. Clients that tolerate duplicates would retry them, but these
    // producers do not.
    let internal = PutStatus::Unknown("INTERNAL".to_owned());
    let failed: Vec<_> =
        sent.iter().filter(|it| matches!(it.put.fate, PutStatus::Refused(_)) || it.put.fate == internal).collect();
    let cut: Vec<_> = sent.iter().filter(|sent| matches!(sent.put.fate, PutStatus::Unknown(_))).collect();
    ensure!(
        sent.len() > 100 && failed.is_empty() && cut.len() <= PRODUCERS,
        "{} of {} puts failed, {again} tries: {failed:?}; these were cut off: {cut:?}",
        failed.len(),
        sent.len()
    );
    let after = nodes.status(1).await?;
    for (was, is) in before.nodes.iter().zip(&after.nodes) {
        ensure!(was.began_time != is.began_time, "a node was not restarted: {was:?} {is:?}");
    }
    client.drain_at_least("kept", sent.len() - cut.len()).await.map(drop)
}
