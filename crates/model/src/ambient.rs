//! Traits for time, randomness and task spawning, which the daemon implements for the other crates.

use std::future::Future;
use std::pin::Pin;

use crate::time::{BootMillis, Millis};

/// A boxed future, as returned by the traits between crates.
pub type PortFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Provides wall-clock time for timestamps, and boot time for leases and durations.
pub trait Clock: Send + Sync {
    /// Milliseconds since the Unix epoch. It may jump; never use it for a duration.
    fn wall(&self) -> Millis;
    /// Milliseconds since boot, suspended time included (`CLOCK_BOOTTIME`). It never goes back.
    fn boot(&self) -> BootMillis;
}

/// A cryptographically secure source of randomness.
pub trait Entropy: Send + Sync {
    /// Fills the whole buffer with unpredictable bytes.
    ///
    /// # Errors
    /// Fails with [`NoEntropy`] if the system's source fails. The buffer must not be used in that case.
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy>;
}

/// The system's source of randomness failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot get random bytes from the operating system")]
pub struct NoEntropy;

/// Spawns tasks tagged with a [`TaskKind`], so that the daemon decides how to handle their failure.
pub trait Spawn: Send + Sync {
    /// Spawns `work`, which runs until it finishes or the daemon stops.
    fn spawn(&self, kind: TaskKind, work: PortFuture<'static, ()>);
    /// Runs `work` on a thread that may block.
    fn block(&self, kind: TaskKind, work: Box<dyn FnOnce() + Send>);
    /// Returns how many spawned tasks can run at the same time.
    fn threads(&self) -> usize {
        1
    }
}

/// The kinds of background task, which determine what happens when a task exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskKind {
    /// Serves one client connection or call. A failure affects only that call.
    Call,
    /// Serves a listener. The daemon stops if it exits.
    Listener,
    /// Proposes a group's commands. The daemon stops if it exits.
    Proposer,
    /// Runs a group leader's delivery or queue service. If it exits, the daemon stops and the next leader takes over.
    Leading,
    /// Makes one delivery attempt. A failure counts as the attempt's result.
    Attempt,
    /// Syncs the Raft logs. The daemon stops if it exits, since no write could be acknowledged.
    Sync,
    /// Maintenance that can be retried later. A failure is logged.
    Maintenance,
    /// Keeps a consistent set of rows available while it is being read. A failure aborts the read.
    Pinned,
    /// Sends heartbeats to peers. The daemon stops if it exits, and restarting with the same node id would not help.
    Membership,
}
