//! Tests that a snapshot transfer interrupted by a partition resumes where it stopped.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::entry;
use bascule_tests::command;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{self, WAIT_TIMEOUT};

use super::metrics::{samples, scrape};

/// Events in one group's queue: enough to compact the log and to make the snapshot take seconds.
const EVENTS: usize = 480;
/// Size of each event.
const EVENT_BYTES: usize = 200_000;
/// Concurrent puts.
const PUTTERS: usize = 4;
/// Snapshot bytes to transfer before the partition.
const RECEIVED_BYTES: u64 = 12_000_000;
/// Partition duration. Longer than it takes to detect the dead connection.
const CUT_SPAN: Duration = Duration::from_secs(6);
/// The leader's log message when it resumes a snapshot.
const RESUME_MESSAGE: &str = "resuming an interrupted snapshot";

async fn fill(nodes: &Nodes) -> Outcome {
    let client = nodes.client(1).await?;
    client.queued("kept", r#"{"source":["test.copied"]}"#).await?;
    let detail = format!(r#"{{"filling":"{}"}}"#, "x".repeat(EVENT_BYTES));
    let putting = (0..PUTTERS).map(|_| async {
        for _ in 0..EVENTS / PUTTERS {
            client.put_one(entry("test.copied", "put", &detail)).await?;
        }
        Outcome::Ok(())
    });
    futures_util::future::try_join_all(putting).await.map(drop)
}

/// How many snapshots these nodes began to send.
fn sent(nodes: &Nodes, numbers: &[u64]) -> Outcome<f64> {
    let mut sum = 0.0;
    for number in numbers {
        let text = scrape(nodes, *number)?;
        sum += samples(&text, "bascule_raft_snapshots_sent_total").iter().map(|(_, count)| count).sum::<f64>();
    }
    Ok(sum)
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_snapshot_transfer_resumes() -> Outcome {
    let mut plan = Plan::zones(3);
    plan.zones.push("zone-3".to_owned());
    let mut nodes = Nodes::begin(&plan, 3).await?;
    fill(&nodes).await?;
    nodes.node_mut(3)?.kill9()?;
    let before = sent(&nodes, &[1, 2])?;
    let path = nodes.node(1)?.context_path();
    let waiting = tokio::task::spawn_blocking(move || {
        command::run_with_context(&path, &["cluster", "replace", "3", "--yes", "--wait", "120"])
    });
    nodes.admit(4).await?;
    let empty = nodes.node(4)?.rss_bytes()?;
    wait::until("rows are sent", WAIT_TIMEOUT, async || Ok((sent(&nodes, &[1, 2])? > before).then_some(()))).await?;
    // Incoming rows show up first as memory growth.
    let come = async || Ok((nodes.node(4)?.rss_bytes()? > empty + RECEIVED_BYTES).then_some(()));
    wait::until("some rows have come", WAIT_TIMEOUT, come).await?;
    nodes.links().cut_off(4)?;
    wait::let_pass(CUT_SPAN, "the connection times out").await;
    nodes.links().heal()?;
    let said = waiting.await??;
    ensure!(said.code == Some(0), "{said:?}");
    nodes.whole_among(&[1, 2, 4], FORM_LIMIT).await?;
    let logs = [1, 2].map(|number| nodes.node(number).and_then(|node| Ok(fs::read_to_string(node.log_path())?)));
    let mut goes_on = 0;
    for log in logs {
        goes_on += log?.matches(RESUME_MESSAGE).count();
    }
    ensure!(goes_on > 0, "no snapshot went on: all had come before the cut, or began anew");
    // Kill a node, so the cluster depends on the new node and its resumed snapshot.
    nodes.node_mut(1)?.kill9()?;
    let client = nodes.client(4).await?;
    let first = wait::until("the new node gives messages", WAIT_TIMEOUT, async || {
        Ok(client.receive("kept", None).await.ok().filter(|messages| !messages.is_empty()))
    });
    ensure!(first.await?.iter().all(|message| message.body.len() > EVENT_BYTES), "a message is cut short");
    Ok(())
}
