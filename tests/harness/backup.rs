//! Creates, verifies and restores backups with the CLI.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use bascule_api::backup::BackupHeader;
use serde_json::Value;

use crate::Outcome;
use crate::command::{CliOutput, run_json, run_with_context};
use crate::daemon::{Daemon, Options};
use crate::nodes::{Nodes, Plan};

/// A backup file and the root key that opens it.
#[derive(Debug, Clone)]
pub struct TestBackup {
    /// The backup.
    pub file: PathBuf,
    /// A copy of the root key.
    pub root_key: PathBuf,
}

impl TestBackup {
    /// Backs up the daemon's cluster to `file`, and copies the root key next to it.
    ///
    /// # Errors
    /// Fails if the command does.
    pub fn create(daemon: &Daemon, file: &Path) -> Outcome<Self> {
        run_json(daemon, &["backup", "create", &file.to_string_lossy()])?;
        let (of_node, of_dev) = (daemon.home().join("root.key"), daemon.home().join("keys/root.key"));
        let root_key = file.with_extension("key");
        fs::copy(if of_node.exists() { of_node } else { of_dev }, &root_key)?;
        Ok(Self { file: file.to_owned(), root_key })
    }

    /// Runs `bascule backup VERB` on this backup, without a context.
    ///
    /// # Errors
    /// Fails if the CLI cannot be started.
    pub fn run(&self, verb: &str, more: &[&str]) -> Outcome<CliOutput> {
        let (file, key) = (self.file.to_string_lossy(), self.root_key.to_string_lossy());
        let words: [&str; 5] = ["backup", verb, &file, "--root-key", &key];
        run_with_context(&self.file.with_extension("no-context"), &[&words[..], more].concat())
    }

    /// Verifies the backup and returns the report.
    ///
    /// # Errors
    /// Fails if the command does.
    pub fn verify(&self, more: &[&str]) -> Outcome<Value> {
        let done = self.run("verify", more)?;
        ensure!(done.code == Some(0), "the backup was not verified: {}", done.errors);
        Ok(serde_json::from_str(&done.output)?)
    }

    /// Restores the backup into `home`, laid out as for `basculed dev`. Returns the options that start the node.
    ///
    /// # Errors
    /// Fails if the command does.
    pub fn restore(&self, home: &Path) -> Outcome<Options> {
        let (header, _) = BackupHeader::read(&mut File::open(&self.file)?)?;
        let groups = format!("node.groups={}", header.backup.shard_groups);
        let done = self.run("restore", &["--config", &write_config(home)?, "--set", &groups])?;
        ensure!(done.code == Some(0), "the backup was not restored: {}", done.errors);
        Ok(Options::default().home(home).set(&groups))
    }
}

impl Nodes {
    /// Like [`Nodes::first`], but restores the first node from a backup.
    ///
    /// # Errors
    /// Fails if a program is missing or fails.
    pub fn restore(plan: &Plan, backup: &TestBackup) -> Outcome<Self> {
        let (file, key) = (backup.file.to_string_lossy(), backup.root_key.to_string_lossy());
        Self::first_by(plan, &["backup", "restore", &file, "--root-key", &key])
    }
}

/// Writes a configuration with the paths that `basculed dev` uses in `home`, and returns its path.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_config(home: &Path) -> Outcome<String> {
    fs::create_dir_all(home)?;
    let home = home.display();
    let text = format!(
        "[node]\ndata = \"{home}/data\"\nregion = \"us-east-1\"\naccount = \"000000000000\"\n\
         [tls]\nfolder = \"{home}/pki\"\n[keys]\nroot = \"{home}/keys/root.key\"\n"
    );
    let path = format!("{home}/node.toml");
    fs::write(&path, text)?;
    Ok(path)
}
