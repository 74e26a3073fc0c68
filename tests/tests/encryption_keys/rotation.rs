//! Tests that keys can change while they are in use, and that access keys never depend on a bus's key.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::released::ReleasedBinaries;
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, until};
use tokio::sync::watch;

use super::reader::{DiskCopy, key_files};
use super::setup::{arn, cli, destroy, event, receives, refused, rotated, route, small};

/// A repeated request returns the stored secret, so it shows that the secret can still be decrypted.
fn secret(daemon: &Daemon) -> Outcome<String> {
    let output = cli(daemon, "key create --user app --request-id once")?.to_string();
    ensure!(output.contains("SecretAccessKey"), "{output}");
    Ok(output)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_change_under_load_and_nothing_fails() -> Outcome {
    let mut daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create one; encryption-key create two; queue create q")?;
    route(&client, "default", &["q"]).await?;
    let (producer, (stop, stopped)) = (client.clone(), watch::channel(false));
    let load = tokio::spawn(async move {
        let mut labels = Vec::new();
        while !*stopped.borrow() {
            let label = labels.len().to_string();
            producer.put_one(event("default", &label)).await?;
            labels.push(label);
            let_pass(Duration::from_millis(10), "the rate of puts").await;
        }
        Outcome::Ok(labels)
    });
    let one_bus = format!("encryption-key rotate-data-keys {}", arn("events", "event-bus/default"));
    let steps = [
        "bus describe default",
        "bus update default --kms-key-identifier one",
        "encryption-key rotate one",
        &one_bus,
        "bus update default --kms-key-identifier two",
        "encryption-key rotate-data-keys --all",
        "cluster rotation start root-key",
        "bus update default --kms-key-identifier=",
        "cluster rotation start root-key --request-id again",
    ];
    for step in steps {
        cli(&daemon, step)?;
        rotated(&daemon).await?;
        client.put_one(event("default", step)).await?;
    }
    stop.send_replace(true);
    let labels = load.await??;

    let copy = DiskCopy::of(&daemon)?;
    let (with_files, with_root) = (copy.readable(&key_files(&[&daemon])?)?, copy.readable(&[])?);
    let data_keys: BTreeSet<_> = steps.iter().filter_map(|step| with_files.get(*step)).collect();
    ensure!(data_keys.len() == steps.len(), "each step must bring a new data key: {data_keys:?}");
    ensure!(
        steps.map(|step| with_root.contains_key(step)) == [true, false, false, false, false, false, false, true, true]
    );
    daemon.restart()?;
    let expected: Vec<&str> = labels.iter().map(String::as_str).chain(steps).collect();
    receives(&Client::operator(&daemon).await?, "q", &expected).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn destroying_the_key_of_the_default_bus_locks_nobody_out() -> Outcome {
    let mut daemon = Daemon::start(&small())?;
    cli(&daemon, "encryption-key create k; bus update default --kms-key-identifier k")?;
    cli(&daemon, "user create app; queue create q; queue send q --body kept")?;
    let (before, (first, _)) = (secret(&daemon)?, DiskCopy::of(&daemon)?.key_of_secret()?);
    destroy(&daemon, "k").await?;
    cli(&daemon, "cluster rotation start root-key")?;
    let (second, owner) = DiskCopy::of(&daemon)?.key_of_secret()?;
    ensure!(second != first && owner == 0, "the secret is not under the cluster's new data key");
    daemon.restart()?;
    ensure!(secret(&daemon)? == before);
    receives(&Client::operator(&daemon).await?, "q", &["kept"]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_secrets_move_when_the_upgrade_is_finished() -> Outcome {
    let name = "encryption_keys::rotation::existing_secrets_move_when_the_upgrade_is_finished";
    let Some(released) = ReleasedBinaries::find(name)? else { return Ok(()) };
    let mut daemon = Daemon::start(&small().binary(&released.basculed))?;
    cli(&daemon, "user create app")?;
    let before = secret(&daemon)?;
    daemon.run_program(&Program::Daemon.find()?);
    daemon.restart()?;
    for line in
        ["encryption-key create k", "encryption-key rotate-data-keys --all", "bus create b --kms-key-identifier k"]
    {
        refused(&daemon, line, "FEATURE_NOT_READY")?;
    }
    ensure!(DiskCopy::of(&daemon)?.key_of_secret()?.1 != 0, "the secret moved while a rollback was possible");
    cli(&daemon, "cluster upgrade finish")?;
    let moved = async || Ok((DiskCopy::of(&daemon)?.key_of_secret()?.1 == 0).then_some(()));
    until("the secret moves to the cluster's data key", WAIT_TIMEOUT, moved).await?;
    ensure!(secret(&daemon)? == before);
    daemon.end()
}
