//! Tests corrupt data. Unless the corruption is harmless, both the node and `doctor` must report it and name the file.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_storage::limits::SEGMENT_BYTES;
use bascule_storage::raftlog::segments::{SegmentDisk, SystemFolder};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use serde_json::Value;

const EVENTS: usize = 40;
/// The exit status for an error that a restart cannot fix.
const EXIT_NO_RESTART: &str = "exit status: 78";

fn copy(from: &Path, to: &Path) -> Outcome {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.path().is_dir() { copy(&entry.path(), &to)? } else { fs::copy(entry.path(), &to).map(drop)? }
    }
    Ok(())
}

/// Returns the largest file in `folder` whose name contains `part`.
fn longest(folder: &Path, part: &str) -> Outcome<PathBuf> {
    let files = fs::read_dir(folder)?.flatten().filter(|entry| entry.file_name().to_string_lossy().contains(part));
    let longest = files.max_by_key(|entry| entry.metadata().map(|facts| facts.len()).unwrap_or_default());
    Ok(longest.with_context(|| format!("no `{part}` in `{}`", folder.display()))?.path())
}

/// Returns the size of a file's contents without the zeros at the end.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Returns the status and details of the stored-data check of `doctor`.
fn doctor(daemon: &Daemon) -> Outcome<(String, String)> {
    let config = daemon.home().join("doctor.toml");
    let text = "[node]\ndata = \"data\"\nregion = \"us-east-1\"\naccount = \"000000000000\"\n[listen]\ngrpc = \"127.0.0.1:0\"\n\
                admin = \"127.0.0.1:0\"\n[tls]\nfolder = \"pki\"\n[keys]\nroot = \"keys/root.key\"\n";
    fs::write(&config, text)?;
    let mut command = Command::new(Program::Daemon.find()?);
    let output = command.args(["doctor", "--json", "--config"]).arg(&config).output()?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let findings = report["findings"].as_array().context("no findings")?;
    let finding = findings.iter().find(|finding| finding["check"] == "stored_data").context("no such check")?;
    let word = |key: &str| finding[key].as_str().unwrap_or_default().to_owned();
    Ok((word("status"), word("seen")))
}

async fn filled() -> Outcome<Daemon> {
    let mut daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("kept", r#"{"source":["test.damage"]}"#).await?;
    puts(&daemon).await?;
    ensure!(daemon.terminate()?.success(), "a stop in order");
    Ok(daemon)
}

async fn puts(daemon: &Daemon) -> Outcome {
    let client = Client::operator(daemon).await?;
    for _ in 0..EVENTS {
        client.put(vec![entry("test.damage", "put", "{}")]).await?;
    }
    Ok(())
}

/// A way to corrupt a data folder.
enum DataCorruption<'a> {
    /// Zeroes a page in the middle of the largest matching file.
    Zeros(&'a str, &'a str),
    /// Truncates the largest matching file to half its size.
    Short(&'a str, &'a str),
    /// Replaces a part with that of another data folder, and expects the given error text.
    Replaced(&'a Path, &'a str, &'a str),
}

impl DataCorruption<'_> {
    /// Applies the corruption and returns the text that the error must contain.
    fn apply(&self, data: &Path) -> Outcome<String> {
        let path = match self {
            Self::Zeros(folder, part) | Self::Short(folder, part) => longest(&data.join(folder), part)?,
            Self::Replaced(from, part, said) => {
                let to = data.join(part);
                if to.is_dir() {
                    fs::remove_dir_all(&to)?;
                    copy(&from.join(part), &to)?;
                } else {
                    fs::copy(from.join(part), &to)?;
                }
                return Ok((*said).to_owned());
            }
        };
        let mut bytes = fs::read(&path)?;
        let middle = used(&bytes) / 2;
        if matches!(self, Self::Short(..)) {
            bytes.truncate(middle);
        } else {
            let end = (middle + 4_096).min(bytes.len());
            bytes[middle..end].fill(0);
        }
        fs::write(&path, bytes)?;
        Ok(path.file_name().unwrap_or_default().to_string_lossy().into_owned())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_or_foreign_data_exits_with_78_and_is_reported_by_node_and_doctor() -> Outcome {
    let mut daemon = filled().await?;
    let (data, older, newest) = (daemon.data(), daemon.home().join("older"), daemon.home().join("newest"));
    copy(&data, &older)?;
    daemon.start_again()?;
    puts(&daemon).await?;
    ensure!(daemon.terminate()?.success(), "a stop in order");
    copy(&data, &newest)?;
    let stranger = filled().await?;
    let other = stranger.data();
    let harms = [
        DataCorruption::Zeros("log", ".segment"),
        DataCorruption::Short("log", ".segment"),
        DataCorruption::Zeros("log", "CURRENT"),
        DataCorruption::Zeros("tables", "MANIFEST"),
        DataCorruption::Short("tables", ".sst"),
        DataCorruption::Replaced(&other, "synced", "the synced marker `"),
        DataCorruption::Replaced(&other, "log", "the log database `"),
        DataCorruption::Replaced(&older, "log", "the log database is older than the table database"),
    ];
    for (number, harm) in harms.iter().enumerate() {
        fs::remove_dir_all(&data)?;
        copy(&newest, &data)?;
        let words = harm.apply(&data)?;
        let refused = daemon.start_again().err().with_context(|| format!("it started with harm {number}"))?;
        let refused = format!("{refused:#}");
        ensure!(refused.contains(EXIT_NO_RESTART) && refused.contains(&words), "harm {number}: `{words}` in {refused}");
        let (status, seen) = doctor(&daemon)?;
        ensure!(status == "fail" && seen.contains(&words), "harm {number}: doctor says {status}: {seen}");
    }
    fs::remove_dir_all(&data)?;
    copy(&newest, &data)?;
    let (status, seen) = doctor(&daemon)?;
    ensure!(status == "ok" && seen.contains("every row was read"), "{status}: {seen}");
    daemon.start_again()?;
    Client::operator(&daemon).await?.drain_at_least("kept", EVENTS * 2).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_a_damaged_row_exits_with_78() -> Outcome {
    let mut daemon = filled().await?;
    let path = longest(&daemon.data().join("tables"), ".sst")?;
    let mut bytes = fs::read(&path)?;
    // Corrupt the first data block. Startup reads only the end of each file.
    bytes[20] ^= 1;
    fs::write(&path, bytes)?;
    let ended = match daemon.start_again() {
        Err(refused) => format!("{refused:#}"),
        Ok(()) => format!("{}\n{}", daemon.await_exit()?, daemon.log_tail()),
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    ensure!(
        ended.contains(EXIT_NO_RESTART) && ended.contains(&name) && ended.contains("is damaged at byte 0"),
        "{ended}"
    );
    let (status, seen) = doctor(&daemon)?;
    ensure!(status == "fail" && seen.contains(&name), "doctor says {status}: {seen}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unsynced_torn_tail_is_truncated_and_reported() -> Outcome {
    let mut daemon = filled().await?;
    for rubbish in [[vec![0; 20], vec![0x5a; 5_000]].concat(), vec![0x5a; 3], vec![0x5a; 9_000]] {
        let (_, end) = SegmentDisk::open(SystemFolder::at(&daemon.data().join("log")), SEGMENT_BYTES)?;
        ensure!(end.damage.is_none(), "a clean stop left damage: {end:?}");
        OpenOptions::new().write(true).open(&end.place.file)?.write_all_at(&rubbish, end.place.position)?;
        let (status, seen) = doctor(&daemon)?;
        ensure!(status == "ok" && seen.contains("unsynced data"), "{status}: {seen}");
        daemon.start_again()?;
        ensure!(
            fs::read_to_string(daemon.log_path())?.contains("truncating the damaged end of a file"),
            "nothing is said"
        );
        puts(&daemon).await?;
        ensure!(daemon.terminate()?.success(), "a stop in order");
    }
    daemon.start_again()?;
    Client::operator(&daemon).await?.drain_at_least("kept", EVENTS * 4).await.map(drop)
}
