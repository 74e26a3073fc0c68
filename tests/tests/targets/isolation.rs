//! Tests that a failing target blocks no other target, and gets its pending events after it recovers.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::UpdateApiDestinationRequest;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::client::{Client, entry, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::{Ledger, ReceivedEvent};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};

/// How long a lane may take to recover. The circuit breaker doubles its probe interval while the target fails.
const RECOVERY: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn failing_targets_do_not_block_others_and_recover() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let receiver = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    let lanes = [
        ("well", "/ok/well"),
        ("fails", "/status/500/fails"),
        ("hangs", "/hang/hangs"),
        ("closes", "/close/closes"),
        ("throttles", "/status/429/throttles"),
    ];
    client.rule("", "all", r#"{"source":["test.producers"]}"#).await?;
    let mut targets = Vec::new();
    for (lane, path) in lanes {
        let query = if lane == "throttles" { "?retry-after=2" } else { "" };
        let arn = client.destination(lane, &receiver.url(&format!("{path}{query}")), signing()).await?;
        targets.push(target(lane, &arn));
    }
    client.targets("", "all", targets).await?;
    let plan = ProducerPlan { producers: 2, batch: 5, calls: Some(3), ..ProducerPlan::default() };
    let puts = Producers::start([daemon.context()?], plan).finish().await?;
    let put_ms = now_ms();
    // The healthy target gets all events while the others get none.
    until("everything at the well one", WAIT_TIMEOUT, async || {
        Ok((client.counts("", "all", "well").await?.delivered == 30).then_some(()))
    })
    .await?;
    // A hanging attempt takes five seconds, so waiting for one would be visible.
    let well_ms = receiver.at("/ok/well")?.iter().map(|record| record.time_ms).max().unwrap_or(u64::MAX);
    let waited = Duration::from_millis(well_ms.saturating_sub(put_ms));
    ensure!(waited < bascule_skip::time_limit(Duration::from_secs(5)), "the well one had to wait for {waited:?}");
    for told in client.deliveries("", "all").await?.iter().filter(|told| told.target_id != "well") {
        assert_eq!((told.delivered, told.dead_lettered, told.pending), (0, 0, 30), "{}", told.target_id);
    }
    for (_, path) in lanes {
        receiver.behave(path, "/ok")?;
    }
    client.settled("", "all", RECOVERY).await?;
    let mut ledger = Ledger::default();
    for put in &puts {
        ledger.put(put, &lanes.map(|(lane, _)| lane));
    }
    for record in receiver.records()?.iter().filter(|record| record.is_accepted()) {
        let lane = record.path.rsplit('/').next().unwrap_or_default();
        ledger.delivered(lane, &ReceivedEvent { id: record.event_id.clone(), mark: record.mark.clone() });
    }
    for (lane, _) in lanes {
        ledger.counted(lane, client.counts("", "all", lane).await?);
    }
    ledger.report().ensure_exact()
}

#[tokio::test(flavor = "multi_thread")]
async fn deliveries_resume_when_the_receiver_moves() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let mut first = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    client.webhook("hook", r#"{"source":["test.gone"]}"#, &first.url("/ok")).await?;
    client.put_one(entry("test.gone", "t", "{}")).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    first.kill()?;
    let id = client.put_one(entry("test.gone", "t", "{}")).await?;
    let second = Receiver::start(&daemon)?;
    let request = UpdateApiDestinationRequest {
        name: "hook".to_owned(),
        invocation_endpoint: Some(second.url("/ok")),
        ..UpdateApiDestinationRequest::default()
    };
    client.session().api_destinations().update_api_destination(request).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    let ids: Vec<String> = second.records()?.into_iter().map(|record| record.event_id).collect();
    assert_eq!(ids, [id]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn destination_rate_limit_is_enforced() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let receiver = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    client.webhook("slow", r#"{"source":["test.rate"]}"#, &receiver.url("/ok")).await?;
    let request = UpdateApiDestinationRequest {
        name: "slow".to_owned(),
        invocation_rate_limit_per_second: Some(10),
        ..UpdateApiDestinationRequest::default()
    };
    client.session().api_destinations().update_api_destination(request).await?;
    let began_ms = now_ms();
    for _ in 0..4 {
        client.put((0..10).map(|_| entry("test.rate", "t", "{}")).collect()).await?;
    }
    client.settled("", "slow", WAIT_TIMEOUT).await?;
    let last_ms = receiver.at("/ok")?.iter().map(|record| record.time_ms).max().unwrap_or(0);
    assert_eq!(receiver.at("/ok")?.len(), 40);
    // Ten calls may start immediately. The other thirty need at least three seconds.
    let took_ms = last_ms - began_ms;
    ensure!(took_ms >= 2_950, "40 calls at 10 a second took {took_ms} ms");
    Ok(())
}
