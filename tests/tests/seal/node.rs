//! A single node whose secrets lie outside its own folder.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::Value;

use crate::providers::setup::{cli, event};

/// The text of [`event`].
const CANARY: &str = "confidential";

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Its folder has `node`, the secrets `a` and `b`, `recovery` and, once issued, `operator`. Commands run in that folder.
pub struct Node {
    folder: tempfile::TempDir,
    /// Lines for `[keys]`.
    pub keys: String,
    pub environment: Vec<(String, String)>,
    pub admin_port: u16,
}

impl Node {
    pub fn new() -> Outcome<Self> {
        let mut node =
            Self { folder: tempfile::tempdir()?, keys: String::new(), environment: Vec::new(), admin_port: 0 };
        fs::create_dir(node.at("node"))?;
        for name in ["a", "b"] {
            write_private(&node.at(name), name.repeat(32).as_bytes())?;
        }
        node.keys = node.basculed("recovery-key create recovery")?;
        Ok(node)
    }

    pub fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes the configuration with these lines in `[seal]`.
    pub fn configure(&self, seal: &str) -> Outcome {
        let text = format!(
            "[node]\ndata = 'node/data'\nregion = 'us-east-1'\naccount = '000000000000'\ngroups = 2\n\
             [listen]\ngrpc = '127.0.0.1:0'\npeer = '127.0.0.1:0'\nadmin = '127.0.0.1:{}'\n\
             [tls]\nfolder = 'node/pki'\n[keys]\nroot = 'node/keys/root.key'\n{}\n[seal]\n{seal}\n",
            self.admin_port, self.keys
        );
        Ok(fs::write(self.at("node.toml"), text)?)
    }

    fn command(&self, program: Program, line: &str) -> Outcome<Command> {
        let mut command = Command::new(program.find()?);
        command.args(line.split(' ')).current_dir(&self.folder).envs(self.environment.clone());
        Ok(command)
    }

    /// Returns the output, or fails with the exit code and the errors.
    pub fn run(&self, program: Program, line: &str) -> Outcome<String> {
        let done = self.command(program, line)?.output()?;
        ensure!(done.status.success(), "{}: {}", done.status, String::from_utf8_lossy(&done.stderr));
        Ok(String::from_utf8(done.stdout)?)
    }

    pub fn basculed(&self, line: &str) -> Outcome<String> {
        self.run(Program::Daemon, line)
    }

    /// Returns one finding of `doctor` as text.
    pub fn doctor(&self, check: &str) -> Outcome<String> {
        let report = self.command(Program::Daemon, "doctor --json --config node.toml")?.output()?.stdout;
        let report: Value = serde_json::from_slice(&report)?;
        let found = report["findings"].as_array().into_iter().flatten().find(|it| it["check"] == check);
        Ok(found.with_context(|| format!("no {check} in {report}"))?.to_string())
    }

    pub fn issue_operator(&self) -> Outcome {
        let _ = fs::remove_dir_all(self.at("operator"));
        self.basculed("issue --operator --config node.toml --out operator").map(drop)
    }

    pub fn start(&self) -> Outcome<Daemon> {
        let options = Options { environment: self.environment.clone(), ..Options::default() };
        let daemon = Daemon::start(&options.home(&self.at("node")).config(&self.at("node.toml")))?;
        use_operator(&daemon, &self.at("operator"))?;
        Ok(daemon)
    }

    /// Checks that the node exits with 78, says `words`, and changes no key file.
    pub fn ensure_refused(&self, words: &str) -> Outcome {
        let before = self.key_files()?;
        let _ = fs::remove_file(self.at("node/daemon.log"));
        let error = format!("{:#}", self.start().err().context("it started")?);
        ensure!(error.contains("exit status: 78") && error.contains(words), "{words}: {error}");
        ensure!(self.key_files()? == before, "a refused start changed a key file");
        Ok(())
    }

    pub fn key_files(&self) -> Outcome<Files> {
        let mut all = files(&self.at("node"))?;
        all.retain(|path, _| path.extension().is_some_and(|it| it == "key"));
        Ok(all)
    }
}

/// Points the daemon's context at the output of `basculed issue`.
pub fn use_operator(daemon: &Daemon, folder: &Path) -> Outcome {
    let (port, folder) = (daemon.grpc()?.port(), folder.display());
    let files =
        format!("ca = '{folder}/authority.pem'\ncertificate = '{folder}/client.pem'\nkey = '{folder}/client.key'");
    Ok(fs::write(daemon.context_path(), format!("endpoint = 'https://localhost:{port}'\n{files}\n"))?)
}

pub fn write_private(path: &Path, bytes: &[u8]) -> Outcome {
    fs::create_dir_all(path.parent().context("no folder")?)?;
    fs::write(path, bytes)?;
    Ok(fs::set_permissions(path, Permissions::from_mode(0o600))?)
}

/// Reads all files below a folder.
pub fn files(folder: &Path) -> Outcome<Files> {
    let mut all = Files::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        all.extend(if path.is_dir() { files(&path)? } else { [(path.clone(), fs::read(&path)?)].into() });
    }
    Ok(all)
}

/// Returns the files of a stopped node that hold the canary or a plain key, also in hexadecimal.
pub fn revealing_files(home: &Path) -> Outcome<Vec<PathBuf>> {
    let plain = [CANARY, "PRIVATE KEY", "bascule-key-1", "bascule-secret-1"].map(str::to_owned);
    let hex = plain.clone().map(|text| text.bytes().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat());
    let mut all = files(home)?;
    all.retain(|_, bytes| {
        let text = String::from_utf8_lossy(bytes);
        plain.iter().chain(&hex).any(|mark| text.contains(mark))
    });
    Ok(all.into_keys().collect())
}

/// Archives the canary under a local customer-managed key.
pub async fn store_canary(daemon: &Daemon) -> Outcome {
    cli(daemon, "encryption-key create private")?;
    cli(daemon, "bus create private --kms-key-identifier private")?;
    cli(daemon, "archive create private --bus private")?;
    Client::operator(daemon).await?.put_one(event("private")).await.map(drop)
}

/// Starts a check of the seal, and waits until the status and the metric agree: on a failure with `words`, or on none.
pub async fn await_check(daemon: &Daemon, words: Option<&str>) -> Outcome {
    daemon.reload()?;
    let agree = async || {
        let status = cli(daemon, "cluster status")?;
        let (seal, wrong) = (&status["Seals"][0], status["Wrong"].to_string());
        let is_shown = match words {
            Some(words) => wrong.contains("could not open its seal") && wrong.contains(words),
            None => seal["CheckTime"].is_string() && !wrong.contains("its seal"),
        };
        let metric = daemon.metrics()?.get(r#"bascule_seal_failing{step="unseal"}"#).map(|value| *value > 0.0);
        Ok((is_shown && metric == Some(words.is_some())).then_some(()))
    };
    until(&format!("the check of the seal finds {words:?}"), WAIT_TIMEOUT, agree).await
}

pub fn read_canary(daemon: &Daemon) -> Outcome {
    let said = bascule_tests::command::run(daemon, &["archive", "read", "private"])?;
    ensure!(said.output.contains(CANARY), "{said:?}");
    Ok(())
}
