//! Runs the second verifier, `tests/audit/verify.py`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::{env, fs};

use anyhow::Context as _;
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::changes::Named;
use super::exports::Files;

pub struct Python {
    child: Child,
    answers: BufReader<ChildStdout>,
    folder: TempDir,
    written: Files,
}

impl Python {
    /// Returns `None`, and records a skip, without the Python that `./x test` provides.
    pub fn start(test: &str) -> Outcome<Option<Self>> {
        let Some(python) = env::var_os("BASCULE_AWS_PYTHON") else {
            skip(&format!("audit_proof::{test}"), "BASCULE_AWS_PYTHON is not set")?;
            return Ok(None);
        };
        let mut command = Command::new(python);
        command.arg("-B").arg(in_repository("tests/audit/verify.py")).arg("--batch");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(child.stdout.take().context("stdout")?);
        Ok(Some(Self { child, answers, folder: tempfile::tempdir()?, written: Files::default() }))
    }

    pub fn verify_files(&mut self, files: &Files, key: &str, earlier: Option<&[u8]>) -> Outcome<Vec<Named>> {
        let (folder, saved) = (self.folder.path().join("export"), self.folder.path().join("earlier"));
        for (path, content) in &self.written.0 {
            if files.0.get(path) != Some(content) {
                fs::remove_file(folder.join(path))?;
            }
        }
        for (path, content) in &files.0 {
            if self.written.0.get(path) != Some(content) {
                fs::create_dir_all(folder.join(path).parent().context("parent")?)?;
                fs::write(folder.join(path), content)?;
            }
        }
        self.written = files.clone();
        earlier.map(|note| fs::write(&saved, note)).transpose()?;
        self.verify(&folder, key, earlier.map(|_| saved.as_path()))
    }

    pub fn verify(&mut self, folder: &Path, key: &str, earlier: Option<&Path>) -> Outcome<Vec<Named>> {
        let request = format!("{}\n", json!({"dir": folder, "key": key, "earlier": earlier.as_slice()}));
        self.child.stdin.as_mut().context("stdin")?.write_all(request.as_bytes())?;
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        let answer: Value = serde_json::from_str(&line).context("the Python verifier did not answer")?;
        let named = |it: &Value| {
            let records = it["first"].as_u64().zip(it["last"].as_u64()).map(|(first, last)| first..last + 1);
            Some((it["kind"].as_str()?.to_owned(), it["log"].as_str()?.to_owned(), records))
        };
        answer["findings"].as_array().and_then(|all| all.iter().map(named).collect()).context(line)
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        let _ = self.child.wait();
    }
}
