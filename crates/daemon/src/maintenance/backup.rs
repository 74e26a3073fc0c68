//! Creates backups for the API and on a schedule, and runs `basculed backup verify`, `restore` and `list`.
//!
//! In: the rows of all groups at one instant; or a backup file and a key that opens it.
//! Out: an encrypted file; or the first node of a new cluster.
//! Never: puts the CA's key or a customer's key into a backup, or contacts the original cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use bascule_api::admin::v1::{Backup, BackupReport};
use bascule_api::json::{self, Style};

use crate::config::{self, ConfigSources, Settings};
use crate::process::error::Error;
use input::Input;
use verify::Verification;

mod audit;
mod audit_part;
pub mod create;
mod file;
mod input;
mod local_copy;
mod losses;
pub mod offline;
mod restore;
pub mod scheduled;
mod verify;

/// The subcommands of `basculed backup`. All print a report as JSON.
#[derive(Debug, Subcommand)]
pub enum BackupVerb {
    /// Check a backup by restoring it into a temporary node that delivers nothing.
    Verify {
        #[command(flatten)]
        source: SourceArgs,
        /// Where to keep the temporary node's data [default: $TMPDIR or /tmp].
        #[arg(long, value_name = "DIR")]
        scratch: Option<PathBuf>,
        /// Succeed even if archives in the backup lack events.
        #[arg(long)]
        allow_archive_gaps: bool,
        /// Succeed even if customer-managed keys are missing.
        #[arg(long)]
        allow_missing_keys: bool,
    },
    /// Create the first node of a new cluster from a backup. Fails if the node already has data or keys.
    Restore {
        #[command(flatten)]
        source: SourceArgs,
        /// The configuration file of the new node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Restore what is left of a damaged backup, and report what is lost.
        #[arg(long)]
        skip_damaged: bool,
    },
    /// List the scheduled backups in a bucket.
    List {
        /// `s3://BUCKET/PREFIX`.
        location: PathBuf,
        /// A setting that says how the bucket is reached, such as `backup.endpoint`. Can be repeated.
        #[arg(long, value_name = "SECTION.KEY=VALUE")]
        set: Vec<String>,
    },
}

/// A backup and the key that opens it.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// The backup: a file, `-` for stdin, or a folder or `s3://BUCKET/PREFIX` for the newest scheduled one there.
    file: PathBuf,
    /// A copy of the cluster's root key (`keys.root`) from the time of the backup or later.
    #[arg(long, value_name = "FILE", required_unless_present = "recovery_key")]
    root_key: Option<PathBuf>,
    /// The private half of the recovery key, in place of `--root-key`.
    #[arg(long, value_name = "FILE", conflicts_with = "root_key")]
    recovery_key: Option<PathBuf>,
    /// Override a setting of the node, such as `keys.folder`. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

/// A backup that was found, and the arguments that name its key.
struct BackupSource {
    args: SourceArgs,
    input: Input,
}

/// Runs the subcommand and returns its report.
///
/// # Errors
/// Fails if the backup, the key or the configuration cannot be used.
pub fn run(verb: BackupVerb, variables: Vec<(String, String)>) -> Result<String, Error> {
    let report = match verb {
        BackupVerb::Verify { source: args, scratch, allow_archive_gaps, allow_missing_keys } => {
            let input = Input::find(&args.file, &without_node(&args.set, variables)?)?;
            let mut source = BackupSource { args, input };
            let Verification { report, gaps, missing_keys } =
                verify::verify(&mut source, &scratch.unwrap_or_else(std::env::temp_dir))?;
            if let Some(gaps) = gaps.filter(|_| !allow_archive_gaps) {
                return Err(Error::BackupGaps { path: source.input.name, gaps });
            }
            if let Some(why) = missing_keys.filter(|_| !allow_missing_keys) {
                return Err(source.error(why));
            }
            BackupReport { file: source.input.name.display().to_string(), ..report }
        }
        BackupVerb::Restore { source: args, config, skip_damaged } => {
            let sources =
                ConfigSources { file: Some(config), variables, flags: args.set.clone(), ..Default::default() };
            let settings = config::read(&sources)?;
            let source = BackupSource { input: Input::find(&args.file, &settings)?, args };
            BackupReport {
                file: source.input.name.display().to_string(),
                ..restore::restore(&source, &settings, skip_damaged)?
            }
        }
        BackupVerb::List { location, set } => {
            let describe = |(file, backup): (String, Result<Backup, String>)| match backup {
                Ok(backup) => json!({"File": file, "Backup": json::encode(&backup, Style::ANSWER)}),
                Err(problem) => json!({"File": file, "Problem": problem}),
            };
            let found = input::list(&location, &without_node(&set, variables)?)?;
            return Ok(format!("{:#}\n", json!({"Backups": Vec::from_iter(found.into_iter().map(describe))})));
        }
    };
    Ok(format!("{:#}\n", json!(json::encode(&report, Style::ANSWER))))
}

/// Reads the settings with which a bucket is reached from a machine that need not be a node.
fn without_node(flags: &[String], mut variables: Vec<(String, String)>) -> Result<Settings, Error> {
    variables.retain(|(name, _)| ["BASCULE__BACKUP__", "BASCULE__PROXY__"].iter().any(|it| name.starts_with(it)));
    let defaults = config::PLACEHOLDERS.map(|(key, value)| (key, value.to_owned())).into();
    Ok(config::read(&ConfigSources { defaults, variables, flags: flags.to_vec(), ..Default::default() })?)
}
