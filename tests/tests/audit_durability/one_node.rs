//! Tests when a single node syncs its records, and what a kill leaves.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, audit};

use super::records::{DATA_RECORDS, PATTERN, acknowledged, ensure_replicated, metric, put, successes, wait_for_puts};

#[tokio::test(flavor = "multi_thread")]
async fn kills_neither_lose_nor_repeat_a_record() -> Outcome {
    // With so little memory, rows reach the table database between the kills.
    let mut daemon = Daemon::start(&Options::default().set("storage.row_memory_mib=1"))?;
    // A queue target would add summaries to the data log.
    Client::operator(&daemon)
        .await?
        .archive("all", "arn:aws:events:us-east-1:000000000000:event-bus/default", PATTERN)
        .await?;
    let producers =
        Producers::start([daemon.context()?], ProducerPlan { padding_bytes: 4_000, ..ProducerPlan::default() });
    for round in 0..4 {
        Client::operator(&daemon).await?.bus(&format!("bus-{round}")).await?;
        wait_for_puts(&producers, 150).await?;
        if round == 1 {
            daemon.terminate()?;
        } else {
            daemon.kill9()?;
        }
        daemon.start_again()?;
        producers.redirect(daemon.context()?);
    }
    let client = Client::operator(&daemon).await?;
    ensure_replicated(&client, &acknowledged(producers.stop().await?)).await?;
    assert_eq!(successes(&client, "CreateEventBus").await?.len(), 4);
    // A look-up merges copies, but the log's size counts each.
    assert_eq!(successes(&client, "PutEvents").await?.len() as u64, metric(&daemon, DATA_RECORDS)?);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_puts_cause_no_audit_sync() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let syncs = || -> Outcome<f64> {
        let of = |log| metric(&daemon, &format!(r#"bascule_audit_syncs_total{{log="{log}"}}"#));
        Ok((of("data")? + of("management")?) as f64)
    };
    let (began, before) = (Instant::now(), syncs()?);
    let events = put(&client, 300).await?;
    let (count, seconds) = (syncs()? - before, began.elapsed().as_secs_f64());
    // Only timers sync the logs, fewer than three times a second.
    ensure!(count <= 3.0 + 3.0 * seconds, "{count} syncs in {seconds} s");
    daemon.kill9()?;
    daemon.start_again()?;
    ensure_replicated(&Client::operator(&daemon).await?, &events).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unmatched_put_is_on_disk_within_a_second() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let (client, mut puts) = (Client::operator(&daemon).await?, 0);
    // A busy machine may need several tries.
    until("a record is synced within a second", WAIT_TIMEOUT, async || {
        puts += put(&client, 1).await?.len();
        let answered = Instant::now();
        let is_synced = async || Ok((metric(&daemon, DATA_RECORDS)? == puts as u64).then_some(()));
        until("the record is synced", WAIT_TIMEOUT, is_synced).await?;
        Ok((answered.elapsed() < Duration::from_secs(1)).then_some(()))
    })
    .await?;
    daemon.kill9()?;
    daemon.start_again()?;
    assert_eq!(successes(&Client::operator(&daemon).await?, "PutEvents").await?.len(), puts);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn scrapes_are_counted() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    (0..7).try_for_each(|_| daemon.metrics().map(drop))?;
    daemon.restart()?;
    let records = audit::lookup(Client::operator(&daemon).await?.session(), &[("EventName", "GetMetrics")]).await?;
    assert_eq!(records.iter().filter_map(|record| record["additionalEventData"]["count"].as_u64()).sum::<u64>(), 7);
    assert_eq!(records[0]["sourceIPAddress"], "127.0.0.1");
    Ok(())
}
