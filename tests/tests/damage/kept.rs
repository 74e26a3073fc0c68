//! Tests damage that must not lead to a repair: in purged data, on a single node, and on a majority.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes};
use bascule_tests::orders;
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, stays, until_every};
use bascule_tests::{Outcome, command};

use super::{SCRUB_OFTEN, await_storage, files, flip, flip_needed_entry, has_logged, three_nodes};

const SOURCE: &str = "test.damage";
const PATTERN: &str = r#"{"source":["test.damage"]}"#;

async fn await_log(daemon: &Daemon, words: &str) -> Outcome {
    let found = until_every(LONG_PAUSE, words, FORM_LIMIT, async || Ok(has_logged(daemon, words)?.then_some(()))).await;
    found.with_context(|| daemon.log_tail())
}

/// Puts events until shard 1 has purged the first of them, and returns their number.
async fn put_until_purged(daemon: &Daemon) -> Outcome<usize> {
    let purged = || Ok::<_, anyhow::Error>(daemon.metrics()?["bascule_raft_purged_index{group=\"shard-1\"}"]);
    let last = daemon.metrics()?["bascule_raft_last_log_index{group=\"shard-1\"}"];
    let (client, mut count) = (Client::operator(daemon).await?, 0);
    let detail = format!(r#"{{"padding":"{}"}}"#, orders::padding(25_000));
    until_every(LONG_PAUSE, "the log is purged", WAIT_TIMEOUT, async || {
        for _ in 0..20 {
            client.put_one(entry(SOURCE, "put", &detail)).await?;
            count += 1;
        }
        Ok((purged()? > last + 20.0).then_some(()))
    })
    .await?;
    Ok(count)
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_purged_entries_does_not_stop_a_single_node() -> Outcome {
    // A node that is low on space purges its log early.
    let options = Options::default().set("node.groups=1").set("storage.warn_free=1000000GiB").set(SCRUB_OFTEN);
    let mut daemon = Daemon::start(&options)?;
    Client::operator(&daemon).await?.queued("kept", PATTERN).await?;
    let mut events = 0;
    for (is_killed, words) in [(true, "ignoring damage in log data"), (false, "the scrub found damage in log data")] {
        let segment = files(&daemon.data().join("log"), ".segment")?.pop().context("no segment")?;
        let used = fs::read(&segment)?.iter().rposition(|byte| *byte != 0).unwrap_or_default() as u64;
        events += put_until_purged(&daemon).await?;
        // The sync thread writes the purge and its checkpoint with the next entry.
        Client::operator(&daemon).await?.put_one(entry(SOURCE, "put", "{}")).await?;
        events += 1;
        if is_killed {
            daemon.kill9()?;
        }
        flip(&segment, used + 30_000)?;
        daemon.start_again()?;
        await_log(&daemon, words).await?;
        until_every(LONG_PAUSE, "the damaged file is removed", WAIT_TIMEOUT, async || {
            Ok((!segment.exists()).then_some(()))
        })
        .await?;
    }
    daemon.restart()?;
    let found = Client::operator(&daemon).await?.drain_at_least("kept", events).await?;
    ensure!(found.len() == events, "{} messages of {events}", found.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_reports_damage_and_keeps_serving_and_its_data() -> Outcome {
    let mut daemon = Daemon::start(&Options::small().set(SCRUB_OFTEN))?;
    let client = Client::operator(&daemon).await?;
    client.queued("kept", PATTERN).await?;
    flip_needed_entry(&daemon.data())?;
    let status = until_every(LONG_PAUSE, "the status names the damage", WAIT_TIMEOUT, async || {
        Ok(Some(command::run(&daemon, &["cluster", "status"])?.output).filter(|it| it.contains("has damaged data")))
    })
    .await?;
    ensure!(status.contains(".segment") && status.contains("too few nodes") && status.contains("backup"), "{status}");
    ensure!(daemon.metrics()?.get("bascule_scrub_damaged{part=\"log\"}") == Some(&1.0));
    client.put_one(entry(SOURCE, "put", "{}")).await?;
    ensure!(daemon.terminate()?.success(), "a stop in order");
    let refused = format!("{:#}", daemon.start_again().err().context("it started without an entry")?);
    ensure!(refused.contains("exit status: 78") && refused.contains("#data-damaged"), "{refused}");
    ensure!(!daemon.data().join("log/damaged").exists(), "the only copy was set aside");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_on_a_majority_changes_nothing_until_a_majority_is_sound() -> Outcome {
    let mut nodes = Nodes::form(&three_nodes()).await?;
    let client = nodes.client(1).await?;
    client.queued("kept", PATTERN).await?;
    let data = [nodes.node(2)?.data(), nodes.node(3)?.data()];
    data.iter().try_for_each(|data| flip_needed_entry(data))?;
    for node in [2, 3] {
        await_storage(&nodes, (1, node), |it| it.damage.contains(".segment")).await?;
    }
    client.put_one(entry(SOURCE, "put", "{}")).await?;
    let status = command::run(nodes.node(1)?, &["cluster", "status"])?.output;
    ensure!(status.contains("node 2 has damaged data") && status.contains("node 3 has damaged data"), "{status}");

    // Node 3 cannot start again, and does not rely on node 2, which still serves.
    const CHECKING: &str = "checking that the other nodes have all of it";
    nodes.node_mut(3)?.kill9()?;
    let _starting = nodes.node_mut(3)?.launch(&[])?;
    await_log(nodes.node(3)?, CHECKING).await?;
    let is_kept = async || Ok(!data[1].join("log/damaged").exists());
    stays("node 3 keeps its data", Duration::from_secs(4), is_kept).await?;

    // Neither can node 2, and node 1 alone is no majority.
    nodes.node_mut(2)?.kill9()?;
    let starting = nodes.node_mut(2)?.launch(&[])?;
    await_log(nodes.node(2)?, CHECKING).await?;
    if bascule_tests::is_long() {
        await_log(nodes.node(2)?, "the damaged data is kept").await?;
    }
    ensure!(nodes.node_mut(3)?.terminate()?.success(), "a waiting node stops in order");
    ensure!(!data.iter().any(|data| data.join("log/damaged").exists()), "data was set aside without a majority");

    // With the bit of node 3 put right, node 2 is the minority.
    flip_needed_entry(&data[1])?;
    nodes.node_mut(3)?.start_again()?;
    nodes.node_mut(2)?.wait_ready(&starting)?;
    await_storage(&nodes, (1, 2), |it| it.repair_count == 1 && !it.repairing).await?;
    nodes.node_mut(1)?.kill9()?;
    nodes.client(2).await?.drain_at_least("kept", 1).await.map(drop)
}
