//! Tests that a full audit disk refuses changes, loses no record, and needs no restart.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip, small_disk};

use super::records::{PATTERN, acknowledged, ensure_replicated, metric, put, successes, wait_for_puts};

#[tokio::test(flavor = "multi_thread")]
async fn disk_thresholds_apply_to_the_audit_disk() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("disk_thresholds_apply_to_the_audit_disk", &why)?);
    }
    let home = tempfile::tempdir()?;
    let daemon = Daemon::start(&small_disk::audit_options(home.path(), 16)?)?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    small_disk::fill(&daemon, 0)?;
    let refused = until("a put is refused", WAIT_TIMEOUT, async || Ok(put(&client, 1).await.err())).await?;
    ensure!(format!("{refused:?}").contains("STORAGE_FULL"), "{refused:?}");
    small_disk::free(&daemon)?;
    let events = until("a put is accepted", WAIT_TIMEOUT, async || Ok(put(&client, 1).await.ok())).await?;
    ensure!(daemon.log_tail().contains("audit-disk` has only"), "{}", daemon.log_tail());
    ensure_replicated(&client, &events).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_audit_disk_refuses_changes_and_loses_nothing() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("full_audit_disk_refuses_changes_and_loses_nothing", &why)?);
    }
    let (home, limit) = (tempfile::tempdir()?, Duration::from_secs(120));
    let options = small_disk::audit_options(home.path(), 16)?;
    let daemon = Daemon::start(&options.set("storage.refuse_free=0").set("storage.pause_free=0"))?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    small_disk::fill(&daemon, 0)?;
    let producers = Producers::start([daemon.context()?], ProducerPlan { batch: 10, ..ProducerPlan::default() });
    let is_full = async || Ok((metric(&daemon, r#"bascule_audit_writable{log="data"}"#)? == 0).then_some(()));
    until("the data log is full", limit, is_full).await?;
    producers.hold(true);
    let refused = put(&client, 1).await.err().context("a put was accepted")?;
    ensure!(format!("{refused:?}").contains("audit log"), "{refused:?}");

    // The management log has its own allocated space.
    let mut changes = successes(&client, "PutRule").await?.len();
    while client.rule("", "filler", &format!(r#"{{"source":["{changes}"]}}"#)).await.is_ok() {
        changes += 1;
        ensure!(changes < 10_000, "changes are still accepted");
    }
    let refused = client.bus("later").await.err().context("a change was accepted")?;
    ensure!(format!("{refused:?}").contains("audit log"), "{refused:?}");

    small_disk::free(&daemon)?;
    // This would fail if the refused call had created the bus.
    until("a change is accepted", WAIT_TIMEOUT, async || Ok(client.bus("later").await.ok())).await?;
    producers.hold(false);
    wait_for_puts(&producers, 50).await?;
    ensure_replicated(&client, &acknowledged(producers.stop().await?)).await?;
    assert_eq!(successes(&client, "PutRule").await?.len(), changes);
    daemon.end()
}
