//! Runs command lines as an operator types them.

use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::daemon::Daemon;

/// Runs a shell line in the node's folder as its operator, checks the exit code, and returns stdout and stderr.
pub fn sh(node: &Daemon, line: &str, exit: i32) -> Outcome<String> {
    let program = Program::Command.find()?.canonicalize()?;
    let path = format!("{}:{}", program.parent().context("no folder")?.display(), std::env::var("PATH")?);
    let mut command = Command::new("sh");
    command.args(["-c", line]).current_dir(node.home()).env("PATH", path).env("BASCULE_CONTEXT", node.context_path());
    run(&mut command, exit)
}

/// Runs a command, checks the exit code, and returns stdout and stderr.
pub fn run(command: &mut Command, exit: i32) -> Outcome<String> {
    let output = command.output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.code() == Some(exit), "{:?} ended with {}:\n{text}", command.get_args(), output.status);
    Ok(text)
}

/// Fails unless the text contains the expected part.
pub fn contains(text: &str, part: &str) -> Outcome {
    ensure!(text.contains(part), "`{part}` is missing from:\n{text}");
    Ok(())
}
