//! Finds the repository's files at run time. A test that had their path compiled in could not be used in another clone.

use std::env;
use std::path::{Path, PathBuf};

/// Returns the root of the repository. Cargo and `./x test` start each test in its package's folder, which is `tests/`.
#[must_use]
pub fn root() -> PathBuf {
    let mut folder = env::current_dir().unwrap_or_default();
    folder.pop();
    folder
}

/// Returns the absolute form of a path that is relative to the root of the repository.
#[must_use]
pub fn in_repository(path: impl AsRef<Path>) -> PathBuf {
    root().join(path)
}
