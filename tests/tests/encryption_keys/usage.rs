//! Tests what stops and what continues when a key cannot be used.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::wait::{WAIT_TIMEOUT, stays, until};
use bascule_tests::{Outcome, command};

use super::reader::key_home;
use super::setup::{cli, destroy, event, receives, refused, route, small, wait_for};

/// Puts one event on the bus `b`. Returns the error code and message, which are empty on success.
async fn put(client: &Client, label: &str) -> Outcome<String> {
    let entry = client.try_put(vec![event("b", label)]).await?.entries.remove(0);
    Ok(format!("{} {}", entry.error_code, entry.error_message).trim().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_key_stops_only_its_own_data() -> Outcome {
    let mut daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create bus; encryption-key create queue; bus create b --kms-key-identifier bus")?;
    cli(&daemon, "queue create shared; queue create own --kms-key-identifier queue; encryption-key disable queue")?;
    route(&client, "b", &["shared", "own"]).await?;
    route(&client, "default", &["shared"]).await?;
    refused(&daemon, "queue send own --body x", "encryption key `queue` is disabled")?;
    refused(&daemon, "queue receive own", "encryption key `queue` is disabled")?;
    client.put_one(event("b", "waits")).await?;
    cli(&daemon, "encryption-key disable bus")?;
    let error = put(&client, "refused").await?;
    ensure!(error.starts_with("INVALID_STATE encryption key `bus` is disabled"), "{error}");

    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key enable queue")?;
    client.put(vec![event("default", "one"), event("default", "two")]).await?;
    receives(&client, "shared", &["one", "two"]).await?;
    stays("the delivery waits", Duration::from_secs(2), async || Ok(client.receive("own", None).await?.is_empty()))
        .await?;
    cli(&daemon, "encryption-key enable bus")?;
    receives(&client, "own", &["waits"]).await?;
    receives(&client, "shared", &["waits"]).await?;

    // A delivery that waits when the key is destroyed becomes a dead letter without its event.
    cli(&daemon, "encryption-key disable queue")?;
    client.put_one(event("b", "lost")).await?;
    destroy(&daemon, "bus").await?;
    let letter = until("a dead letter", WAIT_TIMEOUT, async || Ok(client.dead_letters("b").await?.pop())).await?;
    ensure!(letter.event.is_empty());
    cli(&daemon, "bus update b --kms-key-identifier=")?;
    client.put_one(event("b", "again")).await?;
    receives(&client, "shared", &["again"]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_and_queues_with_their_own_key_are_independent_of_the_bus() -> Outcome {
    let daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create bus; bus create b --kms-key-identifier bus")?;
    cli(&daemon, "queue create shared; archive create shared --bus b")?;
    for name in ["first", "last"] {
        let own = format!("{name} --kms-key-identifier {name}");
        cli(&daemon, &format!("encryption-key create {name}; queue create {own}; archive create {own} --bus b"))?;
    }
    route(&client, "b", &["shared", "first", "last"]).await?;
    client.put_one(event("b", "one")).await?;
    let archived = || -> Outcome<Vec<usize>> {
        let count = |name| Ok(command::run(&daemon, &["archive", "read", name])?.output.matches("detail-type").count());
        ["shared", "first", "last"].into_iter().map(count).collect()
    };
    ensure!(archived()? == [1, 1, 1], "{:?}", archived());
    cli(&daemon, "encryption-key disable first")?;
    ensure!(put(&client, "refused").await?.contains("`first` is disabled"), "an event would be missing in an archive");

    destroy(&daemon, "first").await?;
    client.put_one(event("b", "two")).await?;
    ensure!(archived()? == [2, 0, 2], "{:?}", archived());
    refused(&daemon, "queue receive first", "is destroyed")?;
    receives(&client, "shared", &["one", "two"]).await?;
    client.put_one(event("b", "three")).await?;
    wait_for(&daemon, "queue describe last", "VisibleMessageCount", 3).await?;

    destroy(&daemon, "bus").await?;
    ensure!(archived()? == [0, 0, 3], "{:?}", archived());
    ensure!(client.receive("shared", None).await?.is_empty(), "an archive's key stood in for the bus's");
    receives(&client, "last", &["one", "two", "three"]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_key_file_refuses_puts_until_it_is_back() -> Outcome {
    let mut daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create k --cache-seconds 4; bus create b --kms-key-identifier k; queue create q")?;
    route(&client, "b", &["q"]).await?;
    route(&client, "default", &["q"]).await?;
    client.put_one(event("b", "x")).await?;
    let (folder, aside) = (key_home(&daemon).join("managed"), key_home(&daemon).join("aside"));
    fs::rename(&folder, &aside)?;
    until("the cached key expires", WAIT_TIMEOUT, async || {
        Ok(put(&client, "x").await?.starts_with("KEY_UNAVAILABLE encryption key `k` is unavailable").then_some(()))
    })
    .await?;
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    client.put_one(event("default", "unaffected")).await?;
    receives(&client, "q", &["unaffected"]).await?;
    fs::rename(&aside, &folder)?;
    until("puts work again", WAIT_TIMEOUT, async || Ok(put(&client, "x").await?.is_empty().then_some(()))).await?;
    daemon.end()
}
