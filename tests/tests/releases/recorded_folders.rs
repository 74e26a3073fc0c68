//! Opens the data folders that releases have stored, from the folder that `BASCULE_FIXTURES` names.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::ensure;
use bascule_tests::binaries::Program;
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, skip};

/// Returns the folder of one format, or records a skip. The default is `fixtures` beside `BASCULE_RELEASED`.
fn recorded(format: &str, test: &str) -> Outcome<Option<PathBuf>> {
    let beside = || env::var_os("BASCULE_RELEASED").map(|released| Path::new(&released).with_file_name("fixtures"));
    let folder = env::var_os("BASCULE_FIXTURES").map(PathBuf::from).or_else(beside).map(|all| all.join(format));
    let folder = folder.filter(|folder| folder.is_dir());
    if folder.is_none() {
        skip(&format!("releases::recorded_folders::{test}"), &format!("BASCULE_FIXTURES has no `{format}`"))?;
    }
    Ok(folder)
}

#[test]
fn format_1_is_the_folder_that_its_own_test_opens() -> Outcome {
    let Some(folder) = recorded("format-1", "format_1_is_the_folder_that_its_own_test_opens")? else { return Ok(()) };
    let copy = in_repository("tests/fixtures/format-1");
    for name in ["fixture.json", "fixture.tar.xz"] {
        ensure!(fs::read(folder.join(name))? == fs::read(copy.join(name))?, "`{name}` differs from {}", copy.display());
    }
    Ok(())
}

#[test]
fn format_2_is_fully_readable() -> Outcome {
    check("format-2", "format_2_is_fully_readable")
}

#[test]
fn format_3_is_fully_readable() -> Outcome {
    check("format-3", "format_3_is_fully_readable")
}

#[test]
fn format_4_is_fully_readable() -> Outcome {
    check("format-4", "format_4_is_fully_readable")
}

/// The folder comes with a script that compares a killed node, a stopped node and a backup with what they held.
fn check(format: &str, test: &str) -> Outcome {
    let Some(folder) = recorded(format, test)? else { return Ok(()) };
    let Some(python) = env::var_os("BASCULE_AWS_PYTHON") else {
        return Ok(skip(&format!("releases::recorded_folders::{test}"), "BASCULE_AWS_PYTHON is not set")?);
    };
    // The stored targets have a fixed port, so concurrent runs take turns.
    let lock = File::options().create(true).append(true).open(env::temp_dir().join("bascule-fixtures.lock"))?;
    lock.lock()?;
    let mut check = Command::new(python);
    check.arg("-B").arg(folder.join("check_fixture.py")).arg(Program::Daemon.find()?).stdin(Stdio::null());
    let done = check.env("FIXTURE_PATIENCE", "4").output()?;
    let (output, errors) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    ensure!(done.status.success() && output.contains("PASSED"), "{}\n{output}\n{errors}", done.status);
    Ok(())
}
