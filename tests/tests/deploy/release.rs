//! Runs the Python tests in `tests/deployment` on a release that is built from the programs under test.

use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, is_long, skip};

const NAME: &str = "deploy::release";

#[test]
fn the_package_the_image_and_the_chart_route_events() -> Outcome {
    if !is_long() {
        return Ok(skip(NAME, "it takes minutes: run `./x test --long` or `./x deployment`")?);
    }
    let daemon = Program::Daemon.find()?;
    let programs = daemon.parent().context("the daemon is in no folder")?;
    let script = in_repository("tests/deployment/run");
    let output = Command::new(script).arg("--programs").arg(programs).output().context("cannot start the tests")?;
    let (report, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "{report}{errors}");
    for reason in report.lines().filter_map(|line| line.strip_prefix("SKIPPED ")) {
        skip(NAME, reason)?;
    }
    Ok(())
}
