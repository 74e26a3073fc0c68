//! Tests that a snapshot transfer interrupted by a partition resumes where it stopped.

use std::fs;
use std::time::Duration;

use anyhow::{bail, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::entry;
use bascule_tests::command;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::orders;
use bascule_tests::wait::{self, WAIT_TIMEOUT};

use super::metrics::{samples, scrape};

/// Small puts, one entry each. They outnumber the flushed entries that a log keeps, so that it can be purged.
const SMALL_PUTS: usize = 270;
/// Events in the queue: enough to flush the rows, and to make the snapshot take a while.
const EVENTS: usize = 400;
/// Size of each event.
const EVENT_BYTES: usize = 200_000;
const QUEUE_BYTES: f64 = (EVENTS * EVENT_BYTES) as f64;
/// Concurrent puts. Together they do not fill an entry, which would send the next ones to another group.
const PUTTERS: usize = 4;
/// Snapshot bytes to transfer before the partition: several chunks, so that some of them are stored.
const RECEIVED_BYTES: f64 = 4e6;
/// Partition duration. Longer than it takes to detect the dead connection.
const CUT_SPAN: Duration = Duration::from_secs(6);
/// The leader's log message when it resumes a snapshot.
const RESUME_MESSAGE: &str = "resuming an interrupted snapshot";
/// On a busy machine, the snapshot may end before the partition begins, or a leader may change. Then the test starts over.
const TRIES: usize = 3;

/// Reads a node's metric of one group.
fn metric(nodes: &Nodes, number: u64, group: &str, name: &str) -> Outcome<f64> {
    let samples = samples(&scrape(nodes, number)?, name);
    Ok(samples.iter().filter(|(labels, _)| labels["group"] == group).map(|(_, value)| value).sum())
}

/// Puts events, which go to the first group that node 1 leads. Returns that group once a new replica needs its
/// snapshot, or `None` if it did not get all of them.
async fn fill(nodes: &Nodes) -> Outcome<Option<String>> {
    let client = nodes.client(1).await?;
    client.queued("small", r#"{"source":["test.small"]}"#).await?;
    client.queued("kept", r#"{"source":["test.copied"]}"#).await?;
    for _ in 0..SMALL_PUTS {
        client.put_one(entry("test.small", "put", "{}")).await?;
    }
    // Compression takes the extra quarter away again.
    let detail = format!(r#"{{"filling":"{}"}}"#, orders::padding(EVENT_BYTES / 4 * 5));
    let putting = (0..PUTTERS).map(|_| async {
        for _ in 0..EVENTS / PUTTERS {
            client.put_one(entry("test.copied", "put", &detail)).await?;
        }
        Outcome::Ok(())
    });
    futures_util::future::try_join_all(putting).await?;
    let written = samples(&scrape(nodes, 1)?, "bascule_raft_append_bytes_total");
    let Some((labels, _)) = written.iter().find(|(_, bytes)| *bytes > QUEUE_BYTES) else { return Ok(None) };
    let group = &labels["group"];
    if metric(nodes, 1, group, "bascule_raft_last_log_index")? < (SMALL_PUTS + EVENTS / PUTTERS) as f64 {
        return Ok(None);
    }
    for number in [1, 2] {
        let purged = async || Ok((metric(nodes, number, group, "bascule_raft_purged_index")? > 0.0).then_some(()));
        wait::until("the log is purged", WAIT_TIMEOUT, purged).await?;
    }
    Ok(Some(group.clone()))
}

/// Replaces node 3 with node 4, which is cut off while it receives the snapshot. Returns `None` unless the cut
/// interrupted the transfer, and its leader stayed.
async fn replace_through_a_cut() -> Outcome<Option<Nodes>> {
    let mut plan = Plan::zones(3);
    plan.zones.push("zone-3".to_owned());
    let mut nodes = Nodes::begin(&plan, 3).await?;
    let Some(group) = fill(&nodes).await? else { return Ok(None) };
    nodes.node_mut(3)?.kill9()?;
    let path = nodes.node(1)?.context_path();
    let waiting = tokio::task::spawn_blocking(move || {
        command::run_with_context(&path, &["cluster", "replace", "3", "--yes", "--wait", "120"])
    });
    nodes.admit(4).await?;
    let of_new_node = |name| metric(&nodes, 4, &group, name);
    let received = || of_new_node("bascule_raft_snapshot_received_bytes_total");
    wait::until("some rows have come", FORM_LIMIT, async || Ok((received()? > RECEIVED_BYTES).then_some(()))).await?;
    nodes.links().cut_off(4)?;
    let term = of_new_node("bascule_raft_term")?;
    wait::let_pass(CUT_SPAN, "the connection times out").await;
    let was_interrupted = received()? < QUEUE_BYTES;
    nodes.links().heal()?;
    let installed = async || Ok((of_new_node("bascule_raft_snapshots_installed_total")? > 0.0).then_some(()));
    wait::until("the snapshot is installed", 2 * FORM_LIMIT, installed).await?;
    let leader_stayed = of_new_node("bascule_raft_term")? <= term;
    let said = waiting.await??;
    ensure!(said.code == Some(0), "{said:?}");
    Ok((was_interrupted && leader_stayed || has_resumed(&nodes)?).then_some(nodes))
}

fn has_resumed(nodes: &Nodes) -> Outcome<bool> {
    let log = |number| Outcome::Ok(fs::read_to_string(nodes.node(number)?.log_path())?);
    Ok(log(1)?.contains(RESUME_MESSAGE) || log(2)?.contains(RESUME_MESSAGE))
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_snapshot_transfer_resumes() -> Outcome {
    for _ in 0..TRIES {
        if let Some(nodes) = replace_through_a_cut().await? {
            ensure!(has_resumed(&nodes)?, "the interrupted snapshot began anew");
            return check_new_replica(nodes).await;
        }
    }
    bail!("in {TRIES} tries, no cut interrupted a snapshot under one leader")
}

async fn check_new_replica(mut nodes: Nodes) -> Outcome {
    nodes.whole_among(&[1, 2, 4], FORM_LIMIT).await?;
    // Kill a node, so the cluster depends on the new node and its resumed snapshot.
    nodes.node_mut(1)?.kill9()?;
    let client = nodes.client(4).await?;
    let first = wait::until("the new node gives messages", WAIT_TIMEOUT, async || {
        Ok(client.receive("kept", None).await.ok().filter(|messages| !messages.is_empty()))
    });
    ensure!(first.await?.iter().all(|message| message.body.len() > EVENT_BYTES), "a message is cut short");
    Ok(())
}
