//! Runs the process of an outside server, and pauses a process to simulate a hung machine.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::Outcome;
use crate::wait::{LONG_PAUSE, WAIT_TIMEOUT};

/// An outside server, which is killed when this is dropped.
pub struct Server(Child);

impl Server {
    /// Runs the command with its output in `log`, and waits until it listens at `address`.
    ///
    /// # Errors
    /// Fails, with its output, if it ends or does not listen in time.
    pub fn start(command: &mut Command, address: SocketAddr, log: &Path) -> Outcome<Self> {
        let (output, began) = (fs::File::create(log)?, Instant::now());
        let mut server = Self(command.stdout(output.try_clone()?).stderr(output).spawn()?);
        while TcpStream::connect(address).is_err() {
            let is_starting = server.0.try_wait()?.is_none() && began.elapsed() < 4 * WAIT_TIMEOUT;
            ensure!(is_starting, "{:?} did not start: {}", command.get_program(), fs::read_to_string(log)?);
            thread::sleep(LONG_PAUSE);
        }
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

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
