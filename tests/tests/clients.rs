//! Runs the conformance suite of the client packages, and the programs for the AWS SDKs for Go and Java.
//! Only the Python client runs without `--long`, because `./x` installs its toolchain.

use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, is_long, skip};

/// The exit code of a script whose toolchain is missing.
const SKIPPED: i32 = 77;

#[test]
fn python() -> Outcome {
    conforms("python")
}

#[test]
fn go() -> Outcome {
    conforms("go")
}

#[test]
fn java() -> Outcome {
    conforms("java")
}

#[test]
fn typescript() -> Outcome {
    conforms("typescript")
}

#[test]
fn rust() -> Outcome {
    conforms("rust")
}

#[test]
fn aws_sdk_go() -> Outcome {
    sdk_puts_and_receives("go")
}

#[test]
fn aws_sdk_java() -> Outcome {
    sdk_puts_and_receives("java")
}

fn conforms(language: &str) -> Outcome {
    run(language, script("clients/run").args(["test", language]))
}

fn sdk_puts_and_receives(language: &str) -> Outcome {
    run(&format!("aws_sdk_{language}"), script("tests/aws/sdk/run").arg(Program::Daemon.find()?).arg(language))
}

fn script(path: &str) -> Command {
    Command::new(in_repository(path))
}

fn run(test: &str, command: &mut Command) -> Outcome {
    let name = format!("clients::{test}");
    if !is_long() && test != "python" {
        return Ok(skip(&name, "it runs with `./x test --long`")?);
    }
    command.env("BASCULED", Program::Daemon.find()?).env("BASCULE", Program::Command.find()?);
    let output = command.output().with_context(|| format!("cannot start the script of {name}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(SKIPPED) {
        return Ok(skip(&name, errors.trim())?);
    }
    ensure!(output.status.success(), "{}{errors}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}
