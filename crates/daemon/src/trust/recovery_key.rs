//! `basculed recovery-key`: creates and reads the file with the private half of the recovery key.

use std::path::{Path, PathBuf};

use clap::Subcommand;

use bascule_keyring::recovery::RecoveryKey;

use crate::disk::data_dir;
use crate::process::error::Error;
use crate::process::supplied_secret;
use crate::process::system::System;

/// The subcommands of `basculed recovery-key`. Both print the line for the nodes' configuration.
#[derive(Debug, Subcommand)]
pub enum RecoveryKeyVerb {
    /// Create a recovery key. Run this on your own machine, not on a node.
    Create {
        /// The new file for the private half.
        file: PathBuf,
    },
    /// Print the public half and the id of a recovery key.
    Show {
        /// The file with the private half.
        file: PathBuf,
    },
}

/// Runs the subcommand and returns its output.
///
/// # Errors
/// Fails if the file cannot be created or read.
pub fn run(verb: RecoveryKeyVerb) -> Result<String, Error> {
    let file = match verb {
        RecoveryKeyVerb::Create { file } if file.symlink_metadata().is_ok() => {
            return Err(Error::PathsExist { present: vec![file] });
        }
        RecoveryKeyVerb::Create { file } => {
            data_dir::write_new(&file, 0o600, RecoveryKey::generate(&System)?.text().as_bytes())?;
            file
        }
        RecoveryKeyVerb::Show { file } => file,
    };
    let public = read(&file)?.public();
    Ok(format!(
        "# Recovery key {}. Keep its file away from the nodes and the backups.\n\
         # Add this line to `[keys]` on every node:\nrecovery_public_key = \"{public}\"\n",
        public.id()
    ))
}

/// Reads the private half.
///
/// # Errors
/// Fails with [`Error::SuppliedSecret`].
pub fn read(path: &Path) -> Result<RecoveryKey, Error> {
    supplied_secret::read("the recovery key", path, |text| {
        RecoveryKey::parse(text).ok_or("it is damaged, or is not a file that `basculed recovery-key create` wrote")
    })
}
