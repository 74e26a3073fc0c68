//! Pauses a process, to simulate a hung machine.

use std::process::Child;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::Outcome;
use crate::wait::WAIT_TIMEOUT;

/// Sends SIGSTOP, and waits until every thread has stopped. On a busy machine, threads still answer requests for a
/// while after the signal was sent.
///
/// # Errors
/// Fails if the process cannot be signalled, or does not stop.
pub fn pause(child: &Child) -> Outcome {
    kill_process(Pid::from_child(child), Signal::STOP).context("the signal was not sent")?;
    let began = Instant::now();
    let runs =
        |thread: fs::DirEntry| fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| !stat.contains(") T "));
    while fs::read_dir(format!("/proc/{}/task", child.id()))?.flatten().any(runs) {
        ensure!(began.elapsed() < WAIT_TIMEOUT, "the process did not stop within {WAIT_TIMEOUT:?}");
        thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}
