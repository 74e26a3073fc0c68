//! A daemon with a folder for policy files, and shorthands for the CLI.

use anyhow::ensure;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::{Outcome, command};
use serde_json::{Value, json};

pub const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";
pub const OTHER: &str = "111111111111";

pub struct Fixture {
    pub daemon: Daemon,
    pub principals: TestPrincipals,
    folder: tempfile::TempDir,
}

/// A resource policy with one statement.
pub fn admit(principal: &str, action: &str, resource: &str) -> String {
    json!({"Statement": [{"Effect": "Allow", "Principal": {"AWS": principal}, "Action": action, "Resource": resource}]})
        .to_string()
}

impl Fixture {
    pub async fn start() -> Outcome<Self> {
        let daemon = Daemon::start(&Options::default().set("node.groups=2"))?;
        Ok(Self { principals: TestPrincipals::of(&daemon).await?, daemon, folder: tempfile::tempdir()? })
    }

    /// Writes a file as a Windows editor would, and returns its path.
    pub fn file(&self, name: &str, text: &str) -> Outcome<String> {
        let path = self.folder.path().join(name);
        std::fs::write(&path, format!("\u{feff}{text}\r\n"))?;
        Ok(path.display().to_string())
    }

    /// Runs a command that must exit with `code`, and returns its output, or else its error text.
    pub fn cli(&self, line: &str, code: i32) -> Outcome<Value> {
        let done = command::run(&self.daemon, &line.split(' ').collect::<Vec<_>>())?;
        ensure!(done.code == Some(code), "{line}: {done:?}");
        Ok(serde_json::from_str(&done.output).unwrap_or(Value::String(done.errors)))
    }

    pub fn refused(&self, line: &str, text: &str) -> Outcome {
        let error = self.cli(line, 3)?.to_string();
        ensure!(error.contains(text), "{line}: {error}");
        Ok(())
    }

    /// Checks the findings of `bascule analyze`, each given as its code and the last part of its subject.
    pub fn finds(&self, line: &str, expected: &[&str]) -> Outcome<Vec<Value>> {
        let code = i32::from(!expected.is_empty() && !line.starts_with("who-can"));
        let findings = self.cli(&format!("analyze {line}"), code)?["Findings"].as_array().cloned().unwrap_or_default();
        let brief = |finding: &Value| {
            let name = finding["Subject"].as_str().and_then(|subject| subject.rsplit([':', '/']).next());
            format!("{} {}", finding["Code"].as_str().unwrap_or_default(), name.unwrap_or_default())
        };
        let is_decided = findings.iter().all(|finding| finding["Undecided"] != true);
        ensure!(is_decided && findings.iter().map(brief).collect::<Vec<_>>() == expected, "{line}: {findings:?}");
        Ok(findings)
    }
}
