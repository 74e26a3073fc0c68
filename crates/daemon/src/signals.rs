//! Signal handling for graceful shutdown, immediate exit and reload.

use tokio::signal::unix::{Signal, SignalKind, signal};

use rustix::process::{Signal as Sent, getpid, kill_process};

use crate::error::Error;

/// The installed signal handlers. Create this early so that a signal's default action cannot interrupt startup.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    /// Catches SIGTERM, SIGINT and SIGHUP.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn catch() -> Result<Self, Error> {
        let catch = |kind| signal(kind).map_err(|source| Error::System { what: "a signal handler", source });
        Ok(Self {
            terminate: catch(SignalKind::terminate())?,
            interrupt: catch(SignalKind::interrupt())?,
            hangup: catch(SignalKind::hangup())?,
        })
    }

    /// Waits for SIGTERM or SIGINT and returns its name.
    pub async fn stop(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }

    /// Waits for a signal of any kind.
    pub async fn any(&mut self) -> Heard {
        tokio::select! {
            _ = self.terminate.recv() => Heard::Stop("SIGTERM"),
            _ = self.interrupt.recv() => Heard::Stop("SIGINT"),
            _ = self.hangup.recv() => Heard::Reload,
        }
    }
}

/// The action that a signal requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heard {
    /// Stop; contains the signal's name.
    Stop(&'static str),
    /// Reload the configuration.
    Reload,
}

/// Kills the process immediately, without running destructors or exit handlers.
pub fn end_at_once() -> ! {
    // A normal exit would wait for the databases' threads.
    let _ = kill_process(getpid(), Sent::KILL);
    std::process::abort()
}
