//! Tests the audit folder through I/O errors, an older data folder, a key rotation and a restore.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};

use super::records::{PATTERN, ensure_replicated, metric, put, successes};

#[tokio::test(flavor = "multi_thread")]
async fn records_that_cannot_be_written_stay_in_the_raft_log() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let (log, copy) = (daemon.data().join("audit/data"), daemon.home().join("copy"));
    ensure!(Command::new("cp").arg("-a").args([&log, &copy]).status()?.success());
    fs::remove_dir_all(&log)?;
    let events = put(&client, 1).await?;
    until("writes pause", WAIT_TIMEOUT, async || Ok((metric(&daemon, "bascule_disk_stage")? == 3).then_some(())))
        .await?;
    ensure!(put(&client, 1).await.is_err(), "a put was accepted");
    // An orderly stop would flush the rows, after which the entry would not be applied again.
    daemon.terminate()?;
    fs::rename(&copy, &log)?;
    daemon.start_again()?;
    ensure_replicated(&Client::operator(&daemon).await?, &events).await
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_folder_outlives_the_data_and_serves_one_node() -> Outcome {
    let folder = tempfile::tempdir()?;
    let options = Options::default().set(&format!("audit.dir={}", folder.path().display()));
    let mut daemon = Daemon::start(&options)?;
    daemon.terminate()?;
    let older = daemon.home().join("older");
    ensure!(Command::new("cp").arg("-a").arg(daemon.data()).arg(&older).status()?.success());
    daemon.start_again()?;
    for name in ["a", "b", "c", "d"] {
        Client::operator(&daemon).await?.bus(name).await?;
    }
    daemon.terminate()?;
    fs::remove_dir_all(daemon.data())?;
    fs::rename(&older, daemon.data())?;
    daemon.start_again()?;
    // This change gets a Raft index that the audit log has seen before.
    let client = Client::operator(&daemon).await?;
    client.bus("a").await?;
    assert_eq!(successes(&client, "CreateEventBus").await?.len(), 5);
    daemon.end()?;

    let refused = format!("{:#}", Daemon::start(&options).err().context("a new node took over the logs")?);
    ensure!(refused.contains("already exist") && refused.contains("management"), "{refused}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn records_outlast_a_root_key_rotation_and_a_restore() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let mut events = put(&client, 3).await?;
    let rotation = |words: &[&str]| command::run_json(&daemon, &[&["cluster", "rotation"], words].concat());
    rotation(&["start", "root-key"])?;
    until("the old key is retired", WAIT_TIMEOUT, async || Ok(rotation(&["retire", "--yes"]).ok())).await?;
    events.extend(put(&client, 3).await?);
    daemon.kill9()?;
    daemon.start_again()?;
    ensure_replicated(&Client::operator(&daemon).await?, &events).await?;

    let folder = tempfile::tempdir()?;
    let backup = TestBackup::create(&daemon, &folder.path().join("backup"))?;
    let restored = Daemon::start(&backup.restore(&folder.path().join("restored"))?)?;
    let client = Client::operator(&restored).await?;
    events.extend(put(&client, 1).await?);
    ensure_replicated(&client, &events).await
}
