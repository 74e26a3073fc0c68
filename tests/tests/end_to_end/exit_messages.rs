//! Tests that a daemon's last log line says why it exited and what to do.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::daemon::{Daemon, Options};
use tempfile::TempDir;

/// A single-node cluster created by `init`.
struct SingleNodeSetup {
    home: TempDir,
    config: PathBuf,
}

impl SingleNodeSetup {
    fn new() -> Outcome<Self> {
        let home = tempfile::tempdir()?;
        let config = home.path().join("b.toml");
        fs::write(
            &config,
            "[node]\ndata = \"data\"\nregion = \"us-east-1\"\naccount = \"000000000000\"\ngroups = 2\n\
             [listen]\ngrpc = \"127.0.0.1:0\"\npeer = \"127.0.0.1:0\"\nadmin = \"127.0.0.1:0\"\n\
             [tls]\nfolder = \"pki\"\n[keys]\nroot = \"keys/root.key\"\n",
        )?;
        let made =
            std::process::Command::new(Program::Daemon.find()?).args(["init", "--config"]).arg(&config).output()?;
        ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Ok(Self { home, config })
    }

    fn options(&self) -> Options {
        Options::default().home(self.home.path()).config(&self.config)
    }

    /// Starts the daemon, expects it to fail, and returns its last log line.
    fn refused(&self, options: &Options) -> Outcome<String> {
        ensure!(Daemon::start(options).is_err(), "it started");
        last_line(self.home.path())
    }
}

fn last_line(home: &Path) -> Outcome<String> {
    let log = fs::read_to_string(home.join("daemon.log"))?;
    let last = log.lines().rfind(|line| !line.trim().is_empty()).context("nothing was written")?;
    Ok(last.to_owned())
}

fn names(line: &str, parts: &[&str]) -> Outcome {
    for part in parts {
        ensure!(line.contains(part), "the last line does not say `{part}`: {line}");
    }
    Ok(())
}

#[test]
fn failed_start_logs_cause_and_advice_last() -> Outcome {
    let made = SingleNodeSetup::new()?;
    // The port is in use.
    let held = TcpListener::bind("127.0.0.1:0")?;
    let address = held.local_addr()?.to_string();
    let line = made.refused(&made.options().set(&format!("listen.grpc={address}")))?;
    names(&line, &["`listen.grpc`", &address, "in use", "ss -ltnp"])?;
    let line = made.refused(&made.options().set(&format!("listen.admin={address}")))?;
    names(&line, &["`listen.admin`", &address, "in use", "ss -ltnp"])?;
    // An invalid certificate, then a missing one.
    let certificate = made.home.path().join("pki/server.pem");
    let sound = fs::read(&certificate)?;
    fs::write(&certificate, "nothing")?;
    names(&made.refused(&made.options())?, &["server.pem", "basculed doctor"])?;
    fs::remove_file(&certificate)?;
    names(&made.refused(&made.options())?, &["server.pem", "No such file", "basculed doctor"])?;
    fs::write(&certificate, sound)?;
    // The root key of another cluster.
    let key = made.home.path().join("keys/root.key");
    let sound = fs::read(&key)?;
    fs::copy(SingleNodeSetup::new()?.home.path().join("keys/root.key"), &key)?;
    names(&made.refused(&made.options())?, &["keys", "`keys.root`"])?;
    fs::write(&key, sound)?;
    // An invalid setting.
    names(&made.refused(&made.options().set("storage.refuse_free=much"))?, &["storage.refuse_free", "`much`", "10%"])?;
    Daemon::start(&made.options())?.end()
}

#[test]
fn a_missing_trust_store_is_not_blamed_on_key_files() -> Outcome {
    let (made, empty) = (SingleNodeSetup::new()?, tempfile::tempdir()?);
    let bare = || {
        let options = made.options().environment("SSL_CERT_DIR", &empty.path().to_string_lossy());
        options.environment("SSL_CERT_FILE", &empty.path().join("none.pem").to_string_lossy())
    };
    let line = made.refused(&bare())?;
    names(&line, &["trust store", "ca-certificates", "`delivery.roots`"])?;
    ensure!(!line.contains("key"), "{line}");
    let roots = made.home.path().join("roots.pem");
    let with_roots = bare().set(&format!("delivery.roots={}", roots.display()));
    fs::write(&roots, "nothing")?;
    let line = made.refused(&with_roots)?;
    ensure!(line.contains("`delivery.roots`") && !line.contains("key"), "{line}");
    fs::copy(made.home.path().join("pki/authority.pem"), &roots)?;
    Daemon::start(&with_roots)?.end()
}

#[test]
fn damaged_data_logs_location_and_advice_last() -> Outcome {
    let made = SingleNodeSetup::new()?;
    Daemon::start(&made.options())?.end()?;
    fs::write(made.home.path().join("data/log/CURRENT"), "MANIFEST-999999\n")?;
    let line = made.refused(&made.options())?;
    names(&line, &["the data is damaged", "MANIFEST-999999", "docs/troubleshooting.md#data-damaged"])
}

#[test]
fn graceful_stop_logs_the_signal_last() -> Outcome {
    let made = SingleNodeSetup::new()?;
    let mut daemon = Daemon::start(&made.options())?;
    let second = made.refused(&made.options())?;
    names(&second, &["is in use by another basculed", "Stop the other process"])?;
    ensure!(daemon.terminate()?.success(), "it did not end well");
    names(&last_line(made.home.path())?, &["SIGTERM"])
}
