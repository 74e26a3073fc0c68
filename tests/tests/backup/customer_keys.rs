//! Checks that a backup holds no customer-managed key, and that a restore neither revives nor destroys one.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::process::Command;

use anyhow::ensure;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::event;

/// Restores the backup with the key files that the original has now.
fn restore_with_keys(backup: &TestBackup, original: &Daemon, name: &str) -> Outcome<Daemon> {
    let home = original.home().join(name);
    DirBuilder::new().recursive(true).mode(0o700).create(home.join("keys/managed"))?;
    for entry in fs::read_dir(original.home().join("keys/managed"))? {
        let entry = entry?;
        fs::copy(entry.path(), home.join("keys/managed").join(entry.file_name()))?;
    }
    Daemon::start(&backup.restore(&home)?)
}

fn has_state(daemon: &Daemon, key: &str, state: &str) -> Outcome<bool> {
    Ok(run_json(daemon, &["encryption-key", "describe", key])?["State"] == state)
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_needs_the_key_of_an_empty_queue_even_if_it_is_disabled() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    run_json(&daemon, &["encryption-key", "create", "k"])?;
    run_json(&daemon, &["queue", "create", "q", "--kms-key-identifier", "k"])?;
    for verb in ["enable", "disable", "schedule-deletion"] {
        run_json(&daemon, &["encryption-key", verb, "k"])?;
        let backup = TestBackup::create(&daemon, &daemon.home().join(format!("{verb}.backup")))?;
        let without = backup.run("verify", &[])?;
        ensure!(without.code != Some(0) && without.errors.contains("`k`"), "{verb}: {without:?}");
        backup.verify(&[&format!("--set=keys.folder={}", daemon.home().join("keys/managed").display())])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn destroyed_keys_stay_destroyed_and_scheduled_deletions_are_cancelled() -> Outcome {
    let original = Daemon::start(&Options::default().set("node.groups=2"))?;
    let cli = |line: &str| run_json(&original, &line.split(' ').collect::<Vec<_>>());
    cli("encryption-key create used")?;
    cli("encryption-key create scheduled")?;
    cli("encryption-key schedule-deletion scheduled")?;
    cli("bus create private --kms-key-identifier used")?;
    cli("archive create kept --bus private")?;
    let entry = PutEventsRequestEntry { event_bus_name: "private".to_owned(), ..event("confidential", 0) };
    Client::operator(&original).await?.put_one(entry).await?;
    let backup = TestBackup::create(&original, &original.home().join("keys.backup"))?;
    let folder = format!("--set=keys.folder={}", original.home().join("keys/managed").display());
    let decrypts = |more: &[&str]| -> Outcome<bool> {
        let report = backup.verify(&[more, &["--allow-missing-keys"]].concat())?;
        let strict = backup.run("verify", more)?;
        ensure!((strict.code == Some(0)) == (report["PayloadsWithoutKey"] == 0), "{strict:?}");
        ensure!((report["DecryptedPayloads"] == 0) != (report["PayloadsWithoutKey"] == 0), "{report}");
        Ok(report["PayloadsWithoutKey"] == 0)
    };
    let reads =
        |daemon: &Daemon| run(daemon, &["archive", "read", "kept"]).map(|done| done.output.contains("confidential"));
    ensure!(decrypts(&[&folder])? && !decrypts(&[])?);
    let mut for_people = Command::new(Program::Command.find()?);
    for_people.args(["backup", "verify", "--allow-missing-keys", "--output=table", "--root-key"]);
    let said = String::from_utf8(for_people.args([&backup.root_key, &backup.file]).output()?.stdout)?;
    ensure!(said.contains("only in part") && !said.contains("verified"), "{said}");
    ensure!(cli("cluster status")?["LocalKeyCount"] == 2);
    let before = restore_with_keys(&backup, &original, "before")?;
    ensure!(reads(&before)? && has_state(&before, "scheduled", "DISABLED")?);

    cli("encryption-key disable used")?;
    cli("encryption-key destroy used --yes")?;
    until("the key is destroyed", WAIT_TIMEOUT, async || Ok(has_state(&original, "used", "DESTROYED")?.then_some(())))
        .await?;
    ensure!(!decrypts(&[&folder])? && !reads(&restore_with_keys(&backup, &original, "after")?)?);
    TestBackup::create(&original, &original.home().join("later.backup"))?.verify(&[]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_key_files_are_named_and_no_queue_looks_empty() -> Outcome {
    let original = Daemon::start(&Options::default().set("node.groups=1"))?;
    for line in ["encryption-key create k", "queue create q --kms-key-identifier k", "queue send q --body hi"] {
        run_json(&original, &line.split(' ').collect::<Vec<_>>())?;
    }
    let backup = TestBackup::create(&original, &original.home().join("keys.backup"))?;
    let restored = Daemon::start(&backup.restore(&original.home().join("restored"))?)?;
    let status_says = async |words: &str| {
        let says = async || Ok(run(&restored, &["cluster", "status"])?.output.contains(words).then_some(()));
        until(words, 4 * WAIT_TIMEOUT, says).await
    };
    status_says("lacks an intact copy of 1 of the files").await?;
    ensure!(restored.metrics()?["bascule_files_unusable"] > 0.0);
    let received = run(&restored, &["queue", "receive", "q", "--timeout", "8"])?;
    ensure!(received.code != Some(0) && received.errors.contains("KEY_UNAVAILABLE"), "{received:?}");
    fs::remove_file(restored.home().join("keys/root.key"))?;
    status_says("could not start again").await
}
