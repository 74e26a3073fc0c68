//! Tests low disk space. Events are rejected before the disk is full. Even a completely full disk causes no data loss
//! and needs no restart.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::command::run_json;
use bascule_tests::daemon::Daemon;
use bascule_tests::ledger::{Ledger, ReceivedEvent};
use bascule_tests::nodes::ReservedPorts;
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, until};
use bascule_tests::{Outcome, skip, small_disk};

const MIB: u64 = 1 << 20;
const DISK_MIB: u32 = 512;

/// Puts one event and returns its error code, which is empty on success.
async fn put(client: &Client) -> Outcome<String> {
    match client.try_put(vec![entry("test.disk", "t", "{}")]).await {
        Ok(answer) => Ok(answer.entries.first().context("no answer to the entry")?.error_code.clone()),
        Err(status) => Ok(reason(&status)),
    }
}

async fn becomes(client: &Client, code: &str) -> Outcome {
    until(&format!("a put is answered `{code}`"), WAIT_TIMEOUT, async || Ok((put(client).await? == code).then_some(())))
        .await
}

/// Fills the disk until `left_bytes` are free. The daemon frees what it can, so this goes on until it frees no more.
async fn keep_filled(daemon: &Daemon, left_bytes: u64) -> Outcome {
    let mut filled = Instant::now();
    until("the daemon frees no more space", WAIT_TIMEOUT, async || {
        if small_disk::free_bytes(daemon)? > left_bytes + MIB {
            small_disk::fill(daemon, left_bytes)?;
            filled = Instant::now();
        }
        Ok((filled.elapsed() > Duration::from_secs(3)).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn nearly_full_disk_rejects_events_until_space_is_freed() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("nearly_full_disk_rejects_events_until_space_is_freed", &why)?);
    }
    let home = tempfile::tempdir()?;
    let daemon = Daemon::start(&small_disk::options(home.path(), DISK_MIB)?)?;
    let client = Client::operator(&daemon).await?;
    let receiver = Receiver::start(&daemon)?;
    client.queued("inbox", r#"{"source":["test.disk"]}"#).await?;
    client.webhook("hook", r#"{"source":["test.disk"]}"#, &receiver.url("/status/503/hook")).await?;
    ensure!(put(&client).await?.is_empty() && put(&client).await?.is_empty());
    let status = run_json(&daemon, &["cluster", "status"])?;
    ensure!(status["Disks"][0]["Stage"] == "AMPLE", "{status}");

    keep_filled(&daemon, 40 * MIB).await?;
    becomes(&client, "STORAGE_FULL").await?;
    let refused = client.try_put(vec![entry("test.disk", "t", "{}")]).await?.entries.remove(0).error_message;
    ensure!(refused.contains("free space") && refused.contains("try again later"), "{refused}");
    let status = run_json(&daemon, &["cluster", "status"])?;
    ensure!(status["Disks"][0]["Stage"] == "REFUSING", "{status}");
    ensure!(status["Wrong"].to_string().contains("rejects new events"), "{status}");
    let log = fs::read_to_string(daemon.log_path())?;
    ensure!(
        log.contains("new events are refused") && log.contains("troubleshooting.md#disk-full"),
        "the log does not say so"
    );
    // Deliveries, reads and deletes keep working.
    receiver.behave("/status/503/hook", "/ok")?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    let messages = client.receive("inbox", None).await?;
    ensure!(!messages.is_empty(), "nothing was received");
    client.delete("inbox", messages.into_iter().map(|message| message.receipt_handle).collect()).await?;

    small_disk::free(&daemon)?;
    becomes(&client, "").await?;
    let log = fs::read_to_string(daemon.log_path())?;
    ensure!(log.matches("the databases are open").count() == 1, "it was started again");
    daemon.end()
}

/// Fills the disk completely under the given limits. With all limits at zero, the databases run out of space during a
/// write.
async fn fill_to_the_end(limits: &[&str]) -> Outcome {
    let home = tempfile::tempdir()?;
    let mut ports = ReservedPorts::default();
    let mut options = ports.assign(small_disk::options(home.path(), DISK_MIB)?)?;
    for limit in limits {
        options = options.set(limit);
    }
    let mut daemon = Daemon::start(&options)?;
    let receiver = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    client.webhook("hook", r#"{"source":["test.producers"]}"#, &receiver.url("/ok/hook")).await?;
    let producers =
        Producers::start([daemon.context()?], ProducerPlan { padding_bytes: 2_000, ..ProducerPlan::default() });
    let acknowledged = |more: u64| {
        let (producers, before) = (&producers, producers.acknowledged());
        until("acknowledged events", WAIT_TIMEOUT, async move || {
            Ok((producers.acknowledged() >= before + more).then_some(()))
        })
    };
    for _ in 0..2 {
        acknowledged(300).await?;
        small_disk::fill(&daemon, 0)?;
        let_pass(Duration::from_secs(3), "the disk stays full under load").await;
        // Also fill the space that the daemon has freed since.
        small_disk::fill(&daemon, 0)?;
        let_pass(Duration::from_secs(1), "the disk stays full under load").await;
        ensure!(daemon.is_running()?, "the daemon ended:\n{}", daemon.log_tail());
        small_disk::free(&daemon)?;
    }
    acknowledged(300).await?;
    let puts = producers.stop().await?;
    let client = Client::operator(&daemon).await?;
    client.settled("", "hook", Duration::from_secs(60)).await?;
    let mut ledger = Ledger::default();
    puts.iter().for_each(|put| ledger.put(put, &["hook"]));
    for record in receiver.records()?.iter().filter(|record| record.is_accepted()) {
        ledger.delivered("hook", &ReceivedEvent { id: record.event_id.clone(), mark: record.mark.clone() });
    }
    ledger.report().ensure_complete()?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn completely_full_disk_loses_no_data() -> Outcome {
    match small_disk::unavailable_reason() {
        Some(why) => Ok(skip("completely_full_disk_loses_no_data", &why)?),
        None => fill_to_the_end(&[]).await,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_reopen_once_disk_space_is_available() -> Outcome {
    let limits = ["storage.warn_free=0", "storage.refuse_free=0", "storage.pause_free=0"];
    match small_disk::unavailable_reason() {
        Some(why) => Ok(skip("databases_reopen_once_disk_space_is_available", &why)?),
        None => fill_to_the_end(&limits).await,
    }
}
