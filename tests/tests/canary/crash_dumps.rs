//! Checks that a daemon that crashes leaves no core dump, even if it was started with core dumps enabled.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::chance::TestRng;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, skip};
use rustix::process::{Pid, Signal, kill_process};

use super::canaries::Canaries;
use super::search::Search;

const ENABLE_DUMPS: &str = r#"cd "$DUMPS" && ulimit -c "$(ulimit -H -c)""#;

#[tokio::test(flavor = "multi_thread")]
async fn crash_leaves_no_core_dump() -> Outcome {
    const NAME: &str = "canary::crash_leaves_no_core_dump";
    let canaries = Canaries::new(&mut TestRng::from_env(NAME));
    let search = Search::new(&canaries.all);
    let (control, dumps) = (tempfile::tempdir()?, tempfile::tempdir()?);
    // As a control, the search must find a canary in the dump of a shell that is started in the same way.
    if fs::read_to_string("/proc/sys/kernel/core_pattern")?.contains(['|', '@', '/']) {
        skip(NAME, "no control: this machine does not write core dumps to the working folder")?;
    } else {
        let crash = format!("{ENABLE_DUMPS} && kill -ABRT $$");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &crash, &canaries.all[0].text]).env_clear().env("DUMPS", control.path());
        if !shell.status()?.core_dumped() {
            return Ok(skip(NAME, "core dumps cannot be enabled on this machine")?);
        }
        ensure!(!search.below(control.path())?.places.is_empty(), "the search misses a canary in a core dump");
    }

    let script = control.path().join("basculed");
    fs::write(&script, format!("#!/bin/sh\n{ENABLE_DUMPS} && exec \"$DAEMON\" \"$@\"\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o700))?;
    let options = Options::default().binary(&script).environment("DUMPS", &dumps.path().to_string_lossy());
    let program = Program::Daemon.find()?.canonicalize()?;
    let mut daemon = Daemon::start(&options.environment("DAEMON", &program.to_string_lossy()))?;
    canaries.send_all(&daemon, &Receiver::start(&daemon)?).await?;
    kill_process(Pid::from_raw(daemon.pid()?.try_into()?).context("no process id")?, Signal::ABORT)?;
    let status = daemon.await_exit()?;
    ensure!(status.signal() == Some(Signal::ABORT.as_raw()) && !status.core_dumped(), "{status}");
    ensure!(search.below(dumps.path())?.bytes == 0, "the crash left a file in the working folder");
    Ok(())
}
