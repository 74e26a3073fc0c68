//! A provider stops responding while events are put. With `BASCULE_LONG`, the outage lasts five minutes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_tests::client::{Client, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, stays, until};
use bascule_tests::{Outcome, command};
use rustix::process::Signal;
use serde_json::Value;

use super::peers::{Kind, NAME, Peer};
use super::setup::{await_key, encrypted_bus, event, start_destruction};

const HOOK: &str = "/status/500";

/// The events put on one bus.
#[derive(Default)]
struct Puts {
    accepted: BTreeSet<String>,
    refused: usize,
    /// When the last accepted put began.
    last_accepted: Duration,
}

/// Puts up to 20 events a second.
async fn produce(client: &Client, bus: &str, span: Duration) -> Outcome<Puts> {
    let (began, mut puts) = (Instant::now(), Puts::default());
    while began.elapsed() < span {
        let at = began.elapsed();
        let result = client.try_put(vec![event(bus)]).await?.entries.pop().context("no result")?;
        if result.error_code.is_empty() {
            puts.accepted.insert(result.event_id);
            puts.last_accepted = at;
        } else {
            ensure!(result.error_code == "KEY_UNAVAILABLE" && result.error_message.contains(NAME), "{result:?}");
            puts.refused += 1;
        }
        let_pass(Duration::from_millis(50), "the rate of puts").await;
    }
    Ok(puts)
}

async fn check_delivered(client: &Client, bus: &str, puts: &Puts) -> Outcome {
    let mut delivered = BTreeSet::new();
    for message in client.drain_at_least(bus, puts.accepted.len()).await? {
        delivered.extend(serde_json::from_str::<Value>(&message.body)?["id"].as_str().map(str::to_owned));
    }
    ensure!(delivered == puts.accepted, "{bus}: {} delivered, {} accepted", delivered.len(), puts.accepted.len());
    ensure!(client.dead_letters(bus).await?.is_empty());
    Ok(())
}

/// Leaves one delivery from the bus `short` waiting for its retry.
async fn failing_webhook(daemon: &Daemon, client: &Client) -> Outcome<Receiver> {
    let receiver = Receiver::start(daemon)?;
    let destination = client.destination("hook", &receiver.url(HOOK), signing()).await?;
    client.rule("short", "hook", r#"{"source":["hook"]}"#).await?;
    client.targets("short", "hook", vec![target("hook", &destination)]).await?;
    let mut entry = event("short");
    entry.source = "hook".to_owned();
    client.put_one(entry).await?;
    Ok(receiver)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_stops_only_expired_keys_and_loses_nothing() -> Outcome {
    let (outage_s, cache_s) = if std::env::var_os("BASCULE_LONG").is_some() { (300, 60) } else { (8, 2) };
    let Some(peer) = Peer::start(Kind::Kms, "outage").await? else { return Ok(()) };
    let mut daemon = Daemon::start(&Options::default().set(&peer.setting()))?;
    let client = Client::operator(&daemon).await?;
    for (bus, provider, cache_s) in
        [("unused", NAME, 1), ("local", "local", 1), ("long", NAME, 3_600), ("short", NAME, cache_s)]
    {
        encrypted_bus(&daemon, bus, provider, cache_s).await?;
        client.put_one(event(bus)).await?;
        client.drain_at_least(bus, 1).await?;
    }
    let receiver = failing_webhook(&daemon, &client).await?;
    let (waiting, memory_before) = (client.put_one(event("short")).await?, daemon.rss_bytes()? >> 20);

    peer.pause()?;
    start_destruction(&daemon, "unused")?;
    let on = |bus| Box::pin(produce(&client, bus, Duration::from_secs(outage_s)));
    let (mut short, long, local) = tokio::try_join!(on("short"), on("long"), on("local"))?;
    ensure!(short.refused > 0 && short.last_accepted <= Duration::from_secs(cache_s), "{:?}", short.last_accepted);
    ensure!(long.refused == 0 && local.refused == 0);
    check_delivered(&client, "long", &long).await?;
    ensure!(await_key(&daemon, "unused", "StateReason", "unavailable").await?["State"] == "DESTROYING");
    let is_failure = |name: &str| name.starts_with("bascule_key_provider_calls_total") && name.contains("unavailable");
    let failed_calls: f64 = daemon.metrics()?.iter().filter(|(name, _)| is_failure(name)).map(|(_, count)| count).sum();
    ensure!(failed_calls > 0.0);
    ensure!(client.receive("short", Some(0)).await.is_err(), "a message was read after the cache had expired");
    daemon.reload()?;
    until("the status names the key", WAIT_TIMEOUT, async || {
        let status = command::run(&daemon, &["cluster", "status"])?;
        Ok(status.output.contains("of the customer-managed keys, such as").then_some(()))
    })
    .await?;
    let memory_after = daemon.rss_bytes()? >> 20;

    // A node starts and serves other keys without the provider.
    receiver.behave(HOOK, "/ok")?;
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    check_delivered(&client, "local", &local).await?;

    let called = || anyhow::Ok(receiver.at(HOOK)?.iter().any(|call| call.is_accepted()));
    stays("the delivery waits", Duration::from_secs(2), async || Ok(!called()?)).await?;
    peer.signal(Signal::CONT)?;
    let returned = Instant::now();
    let first = until("puts work again", WAIT_TIMEOUT, async || Ok(client.put_one(event("short")).await.ok())).await?;
    println!(
        "outage {outage_s} s, cache {cache_s} s: {} puts accepted until {:.1?}, then {} refused; {} accepted on other keys; \
         {failed_calls} failed provider calls; memory {memory_before} to {memory_after} MiB; recovery {:.1?}",
        short.accepted.len(),
        short.last_accepted,
        short.refused,
        long.accepted.len() + local.accepted.len(),
        returned.elapsed(),
    );
    until("the delivery resumes", 4 * WAIT_TIMEOUT, async || Ok(called()?.then_some(()))).await?;
    short.accepted.extend([waiting, first]);
    check_delivered(&client, "short", &short).await?;
    await_key(&daemon, "unused", "State", "DESTROYED").await?;
    daemon.end()
}
