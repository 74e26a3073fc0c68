//! Creates backups for the API, and runs `basculed backup verify` and `restore`.
//!
//! In: the rows of all groups at one instant; or a backup file and a key that opens it.
//! Out: an encrypted file; or the first node of a new cluster.
//! Never: puts the CA's key or a customer's key into a backup, or contacts the original cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use bascule_api::json::{self, Style};

use crate::config::{self, ConfigSources};
use crate::process::error::Error;

mod audit;
mod audit_part;
pub mod create;
mod file;
mod local_copy;
pub mod offline;
mod restore;
mod verify;

/// The subcommands of `basculed backup`. Both print a report as JSON.
#[derive(Debug, Subcommand)]
pub enum BackupVerb {
    /// Check a backup by restoring it into a temporary node that delivers nothing.
    Verify {
        #[command(flatten)]
        source: BackupSource,
        /// Where to keep the temporary node's data [default: $TMPDIR or /tmp].
        #[arg(long, value_name = "DIR")]
        scratch: Option<PathBuf>,
        /// Succeed even if archives in the backup lack events.
        #[arg(long)]
        allow_archive_gaps: bool,
    },
    /// Create the first node of a new cluster from a backup. Fails if the node already has data or keys.
    Restore {
        #[command(flatten)]
        source: BackupSource,
        /// The configuration file of the new node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

/// A backup and the key that opens it.
#[derive(Debug, Args)]
pub struct BackupSource {
    /// The backup.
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

/// Runs the subcommand and returns its report.
///
/// # Errors
/// Fails if the backup, the key or the configuration cannot be used.
pub fn run(verb: BackupVerb, variables: Vec<(String, String)>) -> Result<String, Error> {
    let report = match verb {
        BackupVerb::Verify { source, scratch, allow_archive_gaps } => {
            match verify::verify(&source, &scratch.unwrap_or_else(std::env::temp_dir))? {
                (_, Some(gaps)) if !allow_archive_gaps => return Err(Error::BackupGaps { path: source.file, gaps }),
                (report, _) => report,
            }
        }
        BackupVerb::Restore { source, config } => {
            let sources =
                ConfigSources { file: Some(config), variables, flags: source.set.clone(), ..Default::default() };
            restore::restore(&source, &config::read(&sources)?)?
        }
    };
    Ok(format!("{:#}\n", serde_json::json!(json::encode(&report, Style::ANSWER))))
}
