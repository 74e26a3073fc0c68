//! Tests that the current build reads all content of a format 1 data folder written by commit 0de5cab.
//!
//! In: `tests/fixtures/format-1`: two variants of the folder, the API descriptors of that commit, and the expected
//! content as JSON.
//! Out: what the current daemon reports, delivers and matches with that data.
//! Never: ignoring a difference because data has expired; the wall clock is set back instead.
//!
//! In the `dev` variant the control state is in the log as commands. In the `rows` variant it is in the tables.

mod contents;
mod deliveries;

use std::fs::{self, File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::contract::DescriptorClient;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, another_day, wait};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpSocket;

/// The address that the stored targets point to.
const TARGETS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 61_987);
/// Seconds between the fixture's creation and the test's start, so that the clock never goes backwards.
const LATER_S: i64 = 180;
/// The settings that the fixture was created with.
const SETTINGS: [&str; 3] = ["node.groups=2", "limits.stop_ms=8000", "listen.peer=127.0.0.1:0"];
/// How long another run of this test may keep the port.
const PORT_LIMIT: Duration = Duration::from_secs(120);

/// The content of `fixture.json`: the folder's data as reported by the release.
#[derive(Debug, Deserialize)]
struct Fixture {
    made: FixtureOrigin,
    /// Every list and description.
    holds: Value,
    /// The messages, by queue and id.
    messages: Value,
    /// The receipts of in-flight messages, keyed by queue.
    in_flight: Value,
    pending: Vec<deliveries::Pending>,
    secrets: deliveries::Secrets,
    /// A matching entry for each rule of the bus `orders`.
    matching: Value,
}

#[derive(Debug, Deserialize)]
struct FixtureOrigin {
    unix_s: i64,
}

fn fixture() -> PathBuf {
    in_repository("tests/fixtures/format-1")
}

/// A daemon running on a fresh copy of one fixture variant.
struct FixtureDaemon {
    daemon: Daemon,
    caller: DescriptorClient,
    _folder: TempDir,
}

impl FixtureDaemon {
    /// Unpacks a variant, calls `prepare` on it, and starts the daemon.
    async fn form(form: &str, prepare: impl FnOnce(&Path) -> Outcome) -> Outcome<Self> {
        let folder = tempfile::Builder::new().prefix("bascule-format-1-").tempdir()?;
        let packed = fixture().join("fixture.tar.xz");
        let mut unpack = Command::new("tar");
        unpack.arg("--extract").arg("--xz").arg("--file").arg(&packed).arg("--directory").arg(folder.path());
        let status = unpack.status().context("`tar` cannot be run")?;
        ensure!(status.success(), "`{}` cannot be unpacked: {status}", packed.display());
        let home = folder.path().join(form);
        prepare(&home)?;
        let options = SETTINGS.iter().fold(Options::default().home(&home), |options, setting| options.set(setting));
        let daemon = Daemon::start(&options)?;
        let contract = fs::read(folder.path().join("contract.pb"))?;
        let caller = DescriptorClient::connect(&daemon.context()?, &contract).await?;
        Ok(Self { daemon, caller, _folder: folder })
    }
}

/// Takes a file lock, because concurrent runs of this test need the same port.
async fn lock_port() -> Outcome<File> {
    let path = std::env::temp_dir().join(format!("bascule-port-{}.lock", TARGETS.port()));
    let file = File::options().create(true).append(true).open(&path)?;
    wait::until("the port of the stored targets is free", PORT_LIMIT, async || match file.try_lock() {
        Ok(()) => Ok(Some(())),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error.into()),
    })
    .await?;
    Ok(file)
}

/// Binds the port without listening, so that connections to the stored targets are refused and cannot reach another
/// process.
fn reserve_port() -> Outcome<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(TARGETS).with_context(|| format!("the stored targets are at {TARGETS}"))?;
    Ok(socket)
}

async fn everything_is_there() -> Outcome {
    let said: Fixture = serde_json::from_str(&fs::read_to_string(fixture().join("fixture.json"))?)?;
    let _only_one = lock_port().await?;
    let mut wrong = Vec::new();
    let nobody = reserve_port()?;
    for form in ["dev", "rows"] {
        let opened = FixtureDaemon::form(form, |_| Ok(())).await?;
        contents::compare(&opened, &said, form, &mut wrong).await?;
        opened.daemon.end()?;
    }
    drop(nobody);
    deliveries::compare(&said, &mut wrong).await?;
    ensure!(wrong.is_empty(), "{} differences:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

#[test]
fn format_1_data_folder_is_fully_readable() -> Outcome {
    let said: Fixture = serde_json::from_str(&fs::read_to_string(fixture().join("fixture.json"))?)?;
    another_day::run("releases::format_1::format_1_data_folder_is_fully_readable", said.made.unix_s + LATER_S, || {
        tokio::runtime::Runtime::new()?.block_on(everything_is_there())
    })
}
