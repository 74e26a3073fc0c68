//! Prints and runs the demo's CLI commands, each of which must succeed.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::daemon::Daemon;
use serde_json::Value;

use crate::say;

/// Longer arguments are truncated when printed.
const SHOWN_CHARS: usize = 110;

/// Whether commands are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EchoCommand {
    /// Print the command with its arguments.
    Yes,
    /// Do not print the command, because a similar one was printed.
    No,
}

/// `bascule`, as the daemon's operator.
#[derive(Debug)]
pub struct Commands {
    program: PathBuf,
    context: PathBuf,
    folder: PathBuf,
    /// What is printed before `$`.
    prompt: String,
}

/// Writes a line of the result to the standard output.
pub fn print_result(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

impl Commands {
    /// Creates a runner for this daemon that keeps its files in `folder`.
    ///
    /// # Errors
    /// Fails if the CLI binary is missing.
    pub fn new(daemon: &Daemon, folder: &Path) -> Outcome<Self> {
        let (program, context) = (Program::Command.find()?, daemon.context_path());
        Ok(Self { program, context, folder: folder.to_owned(), prompt: String::new() })
    }

    /// Prints the region's name before each command.
    #[must_use]
    pub fn in_region(self, region: &str) -> Self {
        Self { prompt: region.to_owned(), ..self }
    }

    /// Runs a command and returns its JSON output.
    ///
    /// # Errors
    /// Fails with the command's error output if it does not succeed.
    pub fn run(&self, words: &[&str], shown: EchoCommand) -> Outcome<Value> {
        if shown == EchoCommand::Yes {
            say(&line(&self.prompt, words));
        }
        let text = self.output(&[words, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).with_context(|| format!("`bascule {}` answered `{text}`", words.join(" ")))
    }

    /// Runs a command and prints its text output.
    ///
    /// # Errors
    /// Fails if a command fails.
    pub fn show(&self, words: &[&str]) -> Outcome {
        say(&line(&self.prompt, words));
        let text = self.output(words)?;
        text.lines().for_each(|line| say(&format!("     {line}")));
        Ok(())
    }

    /// Runs a command with another identity, expects a denial, and prints the error.
    ///
    /// # Errors
    /// Fails if the command succeeds or cannot be run.
    pub fn refused(&self, words: &[&str], context: &Context) -> Outcome<String> {
        let file = |name: &str, bytes: &[u8]| self.file(name, &String::from_utf8_lossy(bytes));
        let (ca, certificate) = (file("other-ca.pem", &context.ca)?, file("other.pem", &context.cert)?);
        let key = self.folder.join("other.key");
        private(&key, &context.key).with_context(|| format!("`{}`", key.display()))?;
        let text = format!(
            "endpoint = \"{}\"\nca = \"{ca}\"\ncertificate = \"{certificate}\"\nkey = \"{}\"\n",
            context.endpoint,
            key.display()
        );
        let path = self.file("other.toml", &text)?;
        say(&format!("{} --context {path}", line(&self.prompt, words)));
        let mut command = Command::new(&self.program);
        command.args(words).args(["--context", &path]).stdin(Stdio::null());
        let output = command.output().with_context(|| format!("`{}` cannot be run", self.program.display()))?;
        ensure!(!output.status.success(), "`bascule {}` was allowed, but should have been denied", words.join(" "));
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        said.lines().for_each(|line| say(&format!("     {line}")));
        Ok(said)
    }

    /// Writes an input file for a command and returns its path.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn file(&self, name: &str, text: &str) -> Outcome<String> {
        let path = self.folder.join(name);
        fs::write(&path, text).with_context(|| format!("`{}`", path.display()))?;
        Ok(path.display().to_string())
    }

    fn output(&self, words: &[&str]) -> Outcome<String> {
        let mut command = Command::new(&self.program);
        command.args(words).env("BASCULE_CONTEXT", &self.context).stdin(Stdio::null());
        let output = command.output().with_context(|| format!("`{}` cannot be run", self.program.display()))?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`bascule {}` ended with {}: {said}", words.join(" "), output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Writes a key file with mode 0600.
fn private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(bytes)
}

/// Formats the command with shell quoting, truncating long arguments.
fn line(prompt: &str, words: &[&str]) -> String {
    let quoted = words.iter().map(|word| {
        let plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c)) && !word.is_empty();
        let shown: String = match word.chars().count() > SHOWN_CHARS {
            true => word.chars().take(SHOWN_CHARS).chain("…".chars()).collect(),
            false => (*word).to_owned(),
        };
        if plain { shown } else { format!("'{shown}'") }
    });
    format!("   {prompt}$ bascule {}", quoted.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_printed_with_shell_quoting() {
        let words = ["rule", "put", "a", "--pattern", r#"{"a":[1]}"#, ""];
        assert_eq!(line("", &words), r#"   $ bascule rule put a --pattern '{"a":[1]}' ''"#);
        assert!(line("", &[&"x".repeat(500)]).ends_with("x…"));
    }
}
