//! Signal handling for graceful shutdown, immediate exit and reload.

use rustix::process::{Signal as Sent, getpid, kill_process};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use crate::process::error::Error;

/// What tells a node to stop or reload.
pub enum Signals {
    /// The installed signal handlers. Create them early so that a signal's default action cannot interrupt startup.
    Caught {
        /// SIGTERM.
        terminate: Signal,
        /// SIGINT.
        interrupt: Signal,
        /// SIGHUP.
        hangup: Signal,
    },
    /// The node stops when the sender is dropped, after which this is `None`.
    Channel(Option<oneshot::Receiver<()>>),
}

impl Signals {
    /// Catches SIGTERM, SIGINT and SIGHUP.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn catch() -> Result<Self, Error> {
        let catch = |kind| signal(kind).map_err(|source| Error::System { what: "a signal handler", source });
        Ok(Self::Caught {
            terminate: catch(SignalKind::terminate())?,
            interrupt: catch(SignalKind::interrupt())?,
            hangup: catch(SignalKind::hangup())?,
        })
    }

    /// Waits for SIGTERM or SIGINT and returns its name.
    pub async fn stop(&mut self) -> &'static str {
        match self {
            Self::Caught { terminate, interrupt, .. } => tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            },
            Self::Channel(channel) => {
                let Some(receiver) = channel else { return std::future::pending().await };
                let _ = receiver.await;
                *channel = None;
                "the first node"
            }
        }
    }

    /// Waits for a signal of any kind.
    pub async fn any(&mut self) -> SignalAction {
        let Self::Caught { terminate, interrupt, hangup } = self else { return SignalAction::Stop(self.stop().await) };
        tokio::select! {
            _ = terminate.recv() => SignalAction::Stop("SIGTERM"),
            _ = interrupt.recv() => SignalAction::Stop("SIGINT"),
            _ = hangup.recv() => SignalAction::Reload,
        }
    }
}

/// The action that a signal requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignalAction {
    /// Stop; contains the signal's name.
    Stop(&'static str),
    /// Reload the configuration.
    Reload,
}

/// Kills the process immediately, without running destructors or exit handlers.
pub fn kill_self() -> ! {
    // A normal exit would wait for the databases' threads.
    let _ = kill_process(getpid(), Sent::KILL);
    std::process::abort()
}

/// Starts a graceful shutdown of the process.
pub fn stop_self() {
    let _ = kill_process(getpid(), Sent::TERM);
}
