//! Provides the released binaries for compatibility tests, unpacked once and verified before each use.

use std::env;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

use crate::{Outcome, skip};

/// The variable that names the folder of all releases.
pub const RELEASED_ENV: &str = "BASCULE_RELEASED";
/// The checksum file of the binaries, in `sha256sum` format.
const SUMS: &str = "SHA256SUMS";
const PROGRAMS: [&str; 2] = ["basculed", "bascule"];

/// A release whose data, programs and clients must keep working.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// Its commit, which is also the name of its folder.
    pub commit: &'static str,
    /// The highest feature level that it supports.
    pub level: u32,
}

impl Release {
    /// Version 0.1.0.
    pub const V0_1: Self = Self { commit: "0de5cab", level: 0 };
    /// Version 0.2.0.
    pub const V0_2: Self = Self { commit: "29cd0f7", level: 1 };
    /// Version 0.3.0.
    pub const V0_3: Self = Self { commit: "680f79c", level: 2 };
    /// Version 0.4.0.
    pub const V0_4: Self = Self { commit: "32a2ac2", level: 3 };
}

/// The programs of one release.
#[derive(Debug, Clone)]
pub struct ReleasedBinaries {
    /// The released daemon.
    pub basculed: PathBuf,
    /// The released CLI.
    pub bascule: PathBuf,
}

impl ReleasedBinaries {
    /// Like [`ReleasedBinaries::of`], for version 0.1.0, whose clusters are at feature level 0.
    ///
    /// # Errors
    /// Fails like [`ReleasedBinaries::of`].
    pub fn find(name: &str) -> Outcome<Option<Self>> {
        Self::of(Release::V0_1, name)
    }

    /// Returns a release's binaries. If `BASCULE_RELEASED` is unset, records the test `name` as skipped and returns
    /// `None`.
    ///
    /// # Errors
    /// Fails if the variable is set but the binaries are missing, have wrong checksums, or cannot be unpacked.
    pub fn of(Release { commit, .. }: Release, name: &str) -> Outcome<Option<Self>> {
        let Some(folder) = env::var_os(RELEASED_ENV) else {
            skip(name, &format!("{RELEASED_ENV} is not set"))?;
            return Ok(None);
        };
        let packed = Path::new(&folder).join(commit);
        let own = env::current_exe().context("the test's own binary is not known")?;
        let unpacked = own.parent().context("the test's own binary lies nowhere")?.join(format!("released-{commit}"));
        let problem =
            || format!("the programs in `{}`, which `{RELEASED_ENV}` names, cannot be used", packed.display());
        if !is_intact(&unpacked, &packed)? {
            unpack(&packed, &unpacked).with_context(problem)?;
        }
        Ok(Some(Self { basculed: unpacked.join("basculed"), bascule: unpacked.join("bascule") }))
    }
}

/// Whether the folder holds the programs with the release's checksums.
fn is_intact(unpacked: &Path, packed: &Path) -> Outcome<bool> {
    if !unpacked.is_dir() {
        return Ok(false);
    }
    let sums = fs::canonicalize(packed.join(SUMS)).with_context(|| format!("`{}`", packed.join(SUMS).display()))?;
    let mut command = Command::new("sha256sum");
    command.args(["--check", "--status", "--strict"]).arg(sums).current_dir(unpacked);
    Ok(command.stdin(Stdio::null()).status().context("`sha256sum` cannot be run")?.success())
}

/// Unpacks into a temporary folder and renames it, since other tests may be unpacking concurrently.
fn unpack(packed: &Path, unpacked: &Path) -> Outcome {
    let parent = unpacked.parent().context("there is no folder to unpack into")?;
    let work = tempfile::Builder::new().prefix("released-new-").tempdir_in(parent)?;
    for program in PROGRAMS {
        let from = packed.join(program).with_extension("xz");
        let to = work.path().join(program);
        let mut command = Command::new("xz");
        command.args(["--decompress", "--stdout"]).arg(&from).stdin(Stdio::null()).stdout(File::create(&to)?);
        let status = command.status().context("`xz` cannot be run: `./x setup` installs it")?;
        ensure!(status.success(), "`xz` cannot unpack `{}`: {status}", from.display());
        fs::set_permissions(&to, fs::Permissions::from_mode(0o755))?;
    }
    ensure!(is_intact(work.path(), packed)?, "the unpacked programs do not have the checksums in `{SUMS}`");
    let work = work.keep();
    if fs::rename(&work, unpacked).is_ok() {
        return Ok(());
    }
    // The destination exists: another test was faster, or it is corrupt.
    if !is_intact(unpacked, packed)? {
        fs::remove_dir_all(unpacked)?;
        fs::rename(&work, unpacked)?;
        return Ok(());
    }
    Ok(fs::remove_dir_all(&work)?)
}
