//! Locates the programs under test: next to the test binary, unless environment variables override the paths.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use crate::Outcome;

/// A program of the workspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// The daemon. `BASCULED` overrides its path.
    Daemon,
    /// The CLI. `BASCULE` overrides its path.
    Command,
    /// The test webhook receiver. `BASCULE_RECEIVER` overrides its path.
    Receiver,
    /// The program that runs campaigns. `BASCULE_CAMPAIGN` overrides its path.
    Campaign,
}

impl Program {
    const fn row(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Daemon => ("basculed", "BASCULED", "bascule-daemon"),
            Self::Command => ("bascule", "BASCULE", "bascule-cli"),
            Self::Receiver => ("receiver", "BASCULE_RECEIVER", "bascule-tests"),
            Self::Campaign => ("campaign", "BASCULE_CAMPAIGN", "bascule-tests"),
        }
    }

    /// Returns the program's path.
    ///
    /// # Errors
    /// Fails if the program is missing or older than its sources. The message explains how to build it.
    pub fn find(self) -> Outcome<PathBuf> {
        let (name, variable, package) = self.row();
        if let Some(named) = env::var_os(variable) {
            let path = PathBuf::from(named);
            ensure!(path.is_file(), "`{variable}` names `{}`, which is no file", path.display());
            return Ok(path);
        }
        let path = folder()?.join(name);
        let advice = format!("run `cargo test --workspace`, or `cargo build -p {package}` first");
        ensure!(path.is_file(), "`{}` is not there: {advice}", path.display());
        if let Some(newer) = newer_source(&path) {
            bail!("`{name}` is older than `{}`: {advice}", newer.display());
        }
        Ok(path)
    }
}

/// Returns cargo's output folder. Tests and benchmarks are in its subfolder `build/PACKAGE/HASH/out`.
///
/// # Errors
/// Fails if the system does not tell where the running program is.
pub fn folder() -> Outcome<PathBuf> {
    let own = env::current_exe().context("the test's own binary is not known")?;
    let folder = own.parent().context("the test's own binary lies nowhere")?;
    Ok(folder.ancestors().nth(4).filter(|_| folder.ends_with("out")).unwrap_or(folder).to_owned())
}

/// Returns a source file of the program that is newer than the binary, if any.
fn newer_source(program: &Path) -> Option<PathBuf> {
    let made = fs::metadata(program).ok()?.modified().ok()?;
    let list = fs::read_to_string(program.with_extension("d")).ok()?;
    let sources = list.split_once(": ")?.1.split_ascii_whitespace().map(PathBuf::from);
    let mut newer = sources.filter(|path| {
        let changed = fs::metadata(path).and_then(|file| file.modified());
        path.extension().is_some_and(|extension| extension == "rs") && changed.is_ok_and(|changed| changed > made)
    });
    newer.next()
}

/// The folder for the reports of campaigns, inside the build folder.
#[must_use]
pub fn reports_folder() -> PathBuf {
    PathBuf::from(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into())).join("reports")
}
