//! Runs the `bascule` CLI as a subprocess.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::Outcome;
use crate::binaries::Program;
use crate::daemon::Daemon;

/// The exit code and output of a command.
#[derive(Debug, Clone)]
pub struct CliOutput {
    /// The exit code, or `None` if a signal killed the process.
    pub code: Option<i32>,
    /// Its standard output.
    pub output: String,
    /// Its standard error.
    pub errors: String,
}

/// Runs `bascule` with these arguments as the daemon's operator, with JSON output.
///
/// # Errors
/// Fails if the program cannot be started.
pub fn run(daemon: &Daemon, words: &[&str]) -> Outcome<CliOutput> {
    run_with_context(&daemon.context_path(), words)
}

/// Like [`run`], with the given context file.
///
/// # Errors
/// As [`run`].
pub fn run_with_context(context: &Path, words: &[&str]) -> Outcome<CliOutput> {
    run_program(&Program::Command.find()?, context, words)
}

/// Like [`run_with_context`], with a different CLI binary.
///
/// # Errors
/// As [`run`].
pub fn run_program(program: &Path, context: &Path, words: &[&str]) -> Outcome<CliOutput> {
    let mut command = Command::new(program);
    command.args(words).arg("--output").arg("json").env("BASCULE_CONTEXT", context);
    let done = command.output().context("`bascule` cannot be started")?;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(CliOutput { code: done.status.code(), output: text(done.stdout), errors: text(done.stderr) })
}

/// Runs a command that must succeed and returns its JSON output.
///
/// # Errors
/// Fails if the command fails or its output is not JSON.
pub fn run_json(daemon: &Daemon, words: &[&str]) -> Outcome<Value> {
    let said = run(daemon, words)?;
    ensure!(said.code == Some(0), "`bascule {}` ended with {:?}: {}", words.join(" "), said.code, said.errors);
    serde_json::from_str(&said.output).with_context(|| said.output.clone())
}
