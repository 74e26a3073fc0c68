//! Runs the commands in the README's quick start and the getting-started page, and compares their output with the
//! documented output.

use std::os::unix::fs::symlink;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;

use super::pages;

/// Appended to the daemon's command: use free ports, run in the background, and wait until it is ready.
const IN_BACKGROUND: &str = r#" --grpc 127.0.0.1:0 --admin 127.0.0.1:0 >daemon.log 2>&1 &
daemon=$!
trap 'kill $daemon; wait $daemon || true' EXIT
for _ in $(seq 600); do [ -e bascule-dev/context.toml ] && break; sleep 0.1; done
"#;

#[test]
fn the_quick_start_works_as_printed() -> Outcome {
    let pages = pages::pages()?;
    run(pages["README.md"]
        .split("\n## ")
        .find(|section| section.starts_with("Quick start"))
        .context("no quick start")?)
}

#[test]
fn getting_started_works_as_printed() -> Outcome {
    run(&pages::pages()?["docs/start/getting-started.md"])
}

fn run(text: &str) -> Outcome {
    let blocks = pages::blocks(text, "sh");
    let (daemon, commands) = blocks.split_first().context("no commands")?;
    let script = format!("set -eo pipefail\n{}{IN_BACKGROUND}{}", daemon.trim(), commands.concat());

    let home = tempfile::tempdir()?;
    symlink(Program::Daemon.find()?, home.path().join("basculed"))?;
    symlink(Program::Command.find()?, home.path().join("bascule"))?;
    let output = Command::new("timeout")
        .args(["180", "bash", "-c", &script])
        .current_dir(&home)
        .env_clear()
        .env("HOME", home.path())
        .env("PATH", format!("{}:{}", home.path().display(), env::var("PATH")?))
        .output()?;
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let log = fs::read_to_string(home.path().join("daemon.log")).unwrap_or_default();
    ensure!(output.status.success(), "{}\n{stdout}\n{stderr}\n{log}", output.status);
    let shown = pages::blocks(text, "text").concat();
    ensure!(shown.lines().count() >= 3, "the page shows too little output");
    for part in shown.split(['\n', '…']).map(str::trim) {
        ensure!(stdout.contains(part), "the output lacks `{part}`:\n{stdout}\n{stderr}");
    }
    Ok(())
}
