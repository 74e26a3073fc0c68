//! Lets concurrent control commands enter the log together.
//!
//! Entries that are committed together are applied together, with one sync of the audit log. Commands that enter one by
//! one are also committed one by one, and each then waits for the syncs of all before it.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::limits::{CONTROL_GATE_LIMIT_MS, CONTROL_UNGATED_COMMANDS};

/// Counts the commands that are not applied yet.
#[derive(Debug, Default)]
pub(crate) struct CommandGate {
    open: AtomicUsize,
    /// Set while commands wait, so that later ones do not overtake them.
    is_closed: AtomicBool,
    idle: Notify,
}

/// A command that is not applied yet, until this is dropped.
pub(crate) struct OpenCommand<'a>(&'a CommandGate);

impl CommandGate {
    /// Returns at once while few commands are open. Otherwise waits, for a short time at most, until none is.
    pub(crate) async fn enter(&self) -> OpenCommand<'_> {
        let idle = self.idle.notified();
        let most = if self.is_closed.load(Ordering::SeqCst) { 1 } else { CONTROL_UNGATED_COMMANDS };
        if self.open.load(Ordering::SeqCst) >= most {
            self.is_closed.store(true, Ordering::SeqCst);
            // Without a majority nothing is applied, and the command must go on to learn that.
            let _ = tokio::time::timeout(Duration::from_millis(CONTROL_GATE_LIMIT_MS), idle).await;
        }
        self.open.fetch_add(1, Ordering::SeqCst);
        OpenCommand(self)
    }
}

impl Drop for OpenCommand<'_> {
    fn drop(&mut self) {
        if self.0.open.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.is_closed.store(false, Ordering::SeqCst);
            self.0.idle.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn commands_that_find_others_open_enter_together() {
        for (apply_ms, expected_ms) in [(20, 20), (5_000, CONTROL_GATE_LIMIT_MS)] {
            let (gate, began) = (CommandGate::default(), Instant::now());
            let command = |_| async {
                let _open = gate.enter().await;
                let entered = began.elapsed();
                sleep(Duration::from_millis(apply_ms)).await;
                entered
            };
            let entered = join_all((0..20).map(command)).await;
            let (first, later) = entered.split_at(CONTROL_UNGATED_COMMANDS);
            assert!(first.iter().all(Duration::is_zero), "{entered:?}");
            assert!(later.iter().all(|at| *at == Duration::from_millis(expected_ms)), "{entered:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_command_does_not_overtake_one_that_waits() {
        let gate = CommandGate::default();
        let mut open = join_all((0..CONTROL_UNGATED_COMMANDS).map(|_| gate.enter())).await;
        let (mut waiting, mut later) = (Box::pin(gate.enter()), Box::pin(gate.enter()));
        assert!((&mut waiting).now_or_never().is_none());
        open.truncate(1);
        assert!((&mut later).now_or_never().is_none());
        open.clear();
        assert!(waiting.now_or_never().is_some() && later.now_or_never().is_some());
    }
}
