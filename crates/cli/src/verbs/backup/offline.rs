//! `bascule backup verify` and `restore`, which run `basculed` and read its report.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Args;

use bascule_api::admin::v1::BackupReport;
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;

use crate::verbs::cluster::offline::daemon_output;

/// A backup and the key that opens it.
#[derive(Debug, Args)]
pub struct BackupSource {
    /// The backup: a file, `-` for stdin, or a folder or `s3://BUCKET/PREFIX` for the newest scheduled one there
    pub file: PathBuf,
    /// A copy of the cluster's root key (`keys.root`) from the time of the backup or later
    #[arg(long, value_name = "FILE", required_unless_present = "recovery_key")]
    root_key: Option<PathBuf>,
    /// The private half of the recovery key, in place of `--root-key`
    #[arg(long, value_name = "FILE", conflicts_with = "root_key")]
    recovery_key: Option<PathBuf>,
    /// Override a setting of the node, such as `keys.folder` or `backup.endpoint`; may be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

/// The options of `backup verify`.
#[derive(Debug, Args)]
pub struct Verify {
    #[command(flatten)]
    pub source: BackupSource,
    /// Where to keep the temporary node's data [default: $TMPDIR or /tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    /// Succeed even if archives in the backup lack events
    #[arg(long)]
    allow_archive_gaps: bool,
    /// Succeed even if customer-managed keys are missing
    #[arg(long)]
    allow_missing_keys: bool,
}

/// The options of `backup restore`.
#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    pub source: BackupSource,
    /// The configuration file of the new node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Restore what is left of a damaged backup, and report what is lost
    #[arg(long)]
    skip_damaged: bool,
}

impl Verify {
    /// Verifies the backup.
    pub fn run(&self, variable: &EnvLookup) -> Result<BackupReport, Error> {
        let switches =
            [("--allow-archive-gaps", self.allow_archive_gaps), ("--allow-missing-keys", self.allow_missing_keys)];
        let words = self.source.words("verify", ("--scratch", self.scratch.as_deref()), &switches);
        run_daemon(&words, "verified", variable)
    }
}

impl Restore {
    /// Restores the backup.
    pub fn run(&self, variable: &EnvLookup) -> Result<BackupReport, Error> {
        let words =
            self.source.words("restore", ("--config", Some(&self.config)), &[("--skip-damaged", self.skip_damaged)]);
        run_daemon(&words, "restored", variable)
    }
}

impl BackupSource {
    /// Returns the arguments of `basculed`, with `flag` if it has a value, and the `switches` that are on.
    fn words(&self, verb: &str, (flag, value): (&str, Option<&Path>), switches: &[(&str, bool)]) -> Vec<OsString> {
        let option = |flag: &str, value: &OsStr| [OsStr::new(flag), value].join(OsStr::new("="));
        let mut words = vec!["backup".into(), verb.into()];
        words.extend(switches.iter().filter(|(_, is_on)| *is_on).map(|(switch, _)| OsString::from(switch)));
        let paths =
            [("--root-key", self.root_key.as_deref()), ("--recovery-key", self.recovery_key.as_deref()), (flag, value)];
        words.extend(paths.into_iter().filter_map(|(flag, path)| Some(option(flag, path?.as_os_str()))));
        words.extend(self.set.iter().map(|setting| option("--set", OsStr::new(setting))));
        words.extend([OsString::from("--"), self.file.clone().into_os_string()]);
        words
    }
}

fn run_daemon(words: &[OsString], verb: &'static str, variable: &EnvLookup) -> Result<BackupReport, Error> {
    let output = daemon_output(words, variable, &|why| Error::Backup { verb, why })?;
    let report = bascule_api::json::decode(&mut serde_json::Deserializer::from_slice(&output));
    report.map_err(|_| Error::MissingResponseField { operation: "`basculed backup`", field: "report" })
}
