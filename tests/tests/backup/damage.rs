//! Checks that damaged backups and wrong arguments fail with a clear message and leave nothing behind.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_api::backup::BackupHeader;
use bascule_tests::Outcome;
use bascule_tests::backup::{TestBackup, write_config};
use bascule_tests::client::Client;
use bascule_tests::command::{CliOutput, run, run_json};
use bascule_tests::daemon::{Daemon, Options};

use super::{PATTERN, event};

/// Splits a backup into its header and its records.
fn parts(file: &Path) -> Outcome<Vec<Vec<u8>>> {
    let bytes = fs::read(file)?;
    let mut rest = &bytes[..];
    let mut parts = vec![BackupHeader::read(&mut rest)?.1];
    while let Some(length) = rest.first_chunk::<4>() {
        let (record, after) = rest.split_at(4 + u32::from_be_bytes(*length) as usize);
        parts.push(record.to_vec());
        rest = after;
    }
    Ok(parts)
}

fn count_files(folder: &Path) -> Outcome<usize> {
    let count = |path: &Path| if path.is_dir() { count_files(path) } else { Ok(1) };
    fs::read_dir(folder)?.map(|entry| count(&entry?.path())).sum()
}

fn fails(done: &CliOutput, code: i32, expected: &str) -> Outcome {
    ensure!(done.code == Some(code) && done.errors.contains(expected), "expected `{expected}`: {done:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backups_are_neither_verified_nor_restored() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("kept", PATTERN).await?;
    client.put_one(event("one", 100)).await?;
    let good = TestBackup::create(&daemon, &daemon.home().join("good.backup"))?;
    let other = parts(&TestBackup::create(&daemon, &daemon.home().join("other.backup"))?.file)?;
    let home = daemon.home().join("restored");
    let config = write_config(&home)?;
    let both_fail = |backup: &TestBackup, expected: &str| {
        fails(&backup.run("verify", &["--scratch", &home.to_string_lossy()])?, 1, expected)?;
        fails(&backup.run("restore", &["--config", &config])?, 1, expected)?;
        ensure!(count_files(&home)? == 1, "files were left behind after `{expected}`");
        Ok(())
    };
    let check = |expected: &str, damage: &dyn Fn(&mut Vec<Vec<u8>>)| {
        let (mut parts, file) = (parts(&good.file)?, daemon.home().join("damaged.backup"));
        damage(&mut parts);
        fs::write(&file, parts.concat())?;
        both_fail(&TestBackup { file, ..good.clone() }, expected)
    };
    check("not a Bascule backup", &|parts| parts.clear())?;
    check("header is damaged", &|parts| parts[0][40] ^= 1)?;
    check("damaged: the record at byte", &|parts| parts[2][9] ^= 1)?;
    check("damaged: the record at byte", &|parts| parts.swap(1, 2))?;
    check("taken from another backup", &|parts| parts[2].clone_from(&other[2]))?;
    check("truncated", &|parts| drop(parts.pop()))?;
    check("other data follows its end", &|parts| parts.push(vec![0]))?;
    let stranger = Daemon::start(&Options::default())?;
    both_fail(&TestBackup { root_key: stranger.home().join("keys/root.key"), ..good.clone() }, "wrong root key")?;
    both_fail(&TestBackup { root_key: good.file.clone(), ..good.clone() }, "not a valid key file")?;
    both_fail(&TestBackup { file: home.join("missing"), ..good.clone() }, "No such file")?;
    let elsewhere = good.run("restore", &["--config", &config, "--set", "node.region=eu-west-1"])?;
    fails(&elsewhere, 1, "`node.region` must be `us-east-1`, not `eu-west-1`")?;

    ensure!(good.verify(&["--scratch", &home.to_string_lossy()])?["Contents"]["QueueMessages"] == 1);
    ensure!(count_files(&home)? == 1, "the temporary node was left behind");
    let options = good.restore(&home)?;
    fails(&good.run("restore", &["--config", &config])?, 1, "already exist")?;
    let restored = Daemon::start(&options)?;
    Client::operator(&restored).await?.drain_at_least("kept", 1).await.map(drop)
}

#[test]
fn backups_are_private_listed_by_age_and_never_overwritten() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let path = |name: &str| daemon.home().join(name).display().to_string();
    let first = run_json(&daemon, &["backup", "create", &path("z")])?;
    let second = run_json(&daemon, &["backup", "create", &path("a")])?;
    ensure!(fs::metadata(path("z"))?.permissions().mode() & 0o777 == 0o600);
    fails(&run(&daemon, &["backup", "create", &path("z")])?, 2, "already exists")?;
    fails(&run(&daemon, &["backup", "create", &path("missing/file")])?, 2, "FILE_UNWRITABLE")?;
    fails(&run(&daemon, &["backup", "list", &path("missing")])?, 2, "FILE_UNREADABLE")?;
    fs::write(path("short"), &fs::read(path("a"))?[..30])?;
    let listed = run_json(&daemon, &["backup", "list", &path("")])?;
    let listed = listed["Backups"].as_array().context("no list")?;
    ensure!(listed.len() == 3 && listed[0]["Problem"] == "its header is damaged or truncated", "{listed:?}");
    for (listed, created) in listed[1..].iter().zip([first, second]) {
        ensure!(listed["BackupId"].is_string() && listed["BackupId"] == created["Backup"]["BackupId"], "{listed}");
    }
    let metrics = daemon.metrics()?;
    ensure!(metrics.iter().any(|(name, at)| name.starts_with("bascule_backup_last_success") && *at > 0.0));
    Ok(())
}
