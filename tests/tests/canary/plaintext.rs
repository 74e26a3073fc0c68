//! Checks that a normal daemon stores no canary in plain text, and that one with encryption disabled stores them all.

use std::collections::BTreeSet;
use std::env;
use std::path::PathBuf;

use anyhow::ensure;
use bascule_tests::backup::{TestBackup, write_config};
use bascule_tests::chance::TestRng;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, skip, wait};

use super::canaries::Canaries;
use super::search::{CanaryHits, Search};

/// The variable with the path of a daemon built with fault injection. `./x test --long` builds one.
const PLANTED_ENV: &str = "BASCULED_PLANTED";
/// A smaller data folder cannot contain everything that was sent.
const LEAST_BYTES: u64 = 100_000;

/// Disables compression, because the search reads the raw files.
fn options() -> Options {
    Options::default().set("storage.compress_tables=false")
}

fn nothing(when: &str, found: &CanaryHits) -> Outcome {
    ensure!(found.places.is_empty(), "{when}: found in plain: {:#?}", found.places);
    ensure!(found.bytes >= LEAST_BYTES, "{when}: only {} bytes were there to be searched", found.bytes);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn data_folder_contains_no_plaintext() -> Outcome {
    let canaries = Canaries::new(&mut TestRng::from_env("data_folder_contains_no_plaintext"));
    let search = Search::new(&canaries.all);
    let mut daemon = Daemon::start(&options())?;
    let receiver = Receiver::start(&daemon)?;
    canaries.send_all(&daemon, &receiver).await?;
    nothing("while it runs", &search.below(&daemon.data())?)?;
    ensure!(daemon.terminate()?.success(), "it did not end well");
    nothing("after an orderly stop", &search.below(&daemon.data())?)?;
    daemon.start_again()?;
    // Kill the daemon while it is busy.
    let client = Client::operator(&daemon).await?;
    let canary = &canaries.all[0].text;
    for _ in 0..20 {
        client.put((0..10).map(|_| entry("late", "t", &format!(r#"{{"mark":"{canary}"}}"#))).collect()).await?;
    }
    daemon.kill9()?;
    nothing("after a kill", &search.below(&daemon.data())?)?;
    daemon.start_again()?;
    nothing("after the recovery", &search.below(&daemon.data())?)?;
    // The log must not contain user data either. As a control, the search must find canaries in the receiver's records.
    let mut told = BTreeSet::new();
    search.find(&std::fs::read(daemon.log_path())?, &mut told);
    told.retain(|place| !place.ends_with(" name"));
    ensure!(told.is_empty(), "the log tells {told:?}");
    let received = search.below(receiver.folder())?;
    for place in ["detail", "source", "resource", "endpoint", "target header", "api key", "hidden parameter"] {
        ensure!(
            received.places.contains_key(place),
            "the receiver was not sent `{place}`: {:?}",
            received.places.keys()
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_restored_node_contain_no_plaintext() -> Outcome {
    let canaries = Canaries::new(&mut TestRng::from_env("backup_and_restored_node_contain_no_plaintext"));
    let search = Search::new(&canaries.all);
    let (daemon, folder) = (Daemon::start(&options())?, tempfile::tempdir()?);
    let receiver = Receiver::start(&daemon)?;
    canaries.send_all(&daemon, &receiver).await?;
    let backup = TestBackup::create(&daemon, &folder.path().join("canaries.backup"))?;
    let report = backup.verify(&[])?;
    for kind in ["PendingEvents", "QueueMessages", "DeadLetters", "ArchivedEvents"] {
        ensure!(report["Contents"][kind].as_u64() > Some(0), "the backup has no {kind}: {report}");
    }
    let config = write_config(&folder.path().join("restored"))?;
    let done = backup.run("restore", &["--config", &config, "--set", "storage.compress_tables=false"])?;
    ensure!(done.code == Some(0), "{}", done.errors);
    nothing("in the backup or the restored node", &search.below(folder.path())?)
}

#[tokio::test(flavor = "multi_thread")]
async fn all_canaries_are_found_when_encryption_is_disabled() -> Outcome {
    const NAME: &str = "canary::all_canaries_are_found_when_encryption_is_disabled";
    let Some(planted) = env::var_os(PLANTED_ENV).map(PathBuf::from) else {
        return Ok(skip(NAME, &format!("{PLANTED_ENV} is not set"))?);
    };
    let canaries = Canaries::new(&mut TestRng::from_env(NAME));
    let search = Search::new(&canaries.all);
    let mut daemon = Daemon::start(&options().binary(&planted).environment("BASCULE_PLANT", "no-seal"))?;
    let receiver = Receiver::start(&daemon)?;
    canaries.send_all(&daemon, &receiver).await?;
    let wanted: BTreeSet<&str> = canaries.all.iter().map(|canary| canary.place).collect();
    let everything = |when: &str, found: &CanaryHits| -> Outcome {
        let found: BTreeSet<&str> = found.places.keys().copied().collect();
        let missed: Vec<_> = wanted.difference(&found).collect();
        ensure!(missed.is_empty(), "{when}: the search misses {missed:?}");
        Ok(())
    };
    // Only the history keeps an event that matched no rule, and it writes a moment later.
    wait::until("the search finds every canary", wait::WAIT_TIMEOUT, async || {
        Ok(everything("while it runs", &search.below(&daemon.data())?).ok())
    })
    .await?;
    ensure!(daemon.terminate()?.success(), "it did not end well");
    everything("after an orderly stop", &search.below(&daemon.data())?)?;
    daemon.start_again()?;
    daemon.kill9()?;
    everything("after a kill", &search.below(&daemon.data())?)
}
