//! Runs writes in order on at most one blocking thread, so that a hung disk blocks no thread that serves calls.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_slots::FairSlots;

/// Further callers take turns outside the queue, where they leave nothing behind if they give up.
const QUEUE_LIMIT_WRITES: usize = 128;

type QueuedWrite = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct State {
    writes: VecDeque<QueuedWrite>,
    is_running: bool,
}

/// The writes to one destination.
pub struct WriteQueue {
    state: Arc<Mutex<State>>,
    room: FairSlots,
    spawn: Arc<dyn Spawn>,
}

impl WriteQueue {
    /// Creates an empty queue, which holds no thread.
    pub fn new(spawn: Arc<dyn Spawn>) -> Self {
        Self { state: Arc::default(), room: FairSlots::new(QUEUE_LIMIT_WRITES), spawn }
    }

    /// Runs `write` after the account's earlier ones, unless the caller has given up by then.
    ///
    /// # Errors
    /// Fails if the write fails, or the node stops first.
    pub async fn run<T: Send + 'static>(
        &self,
        account: AccountId,
        write: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let place = self.room.acquire(Some(account)).await;
        let (done, result) = oneshot::channel();
        self.push(Box::new(move || {
            let _place = place;
            if !done.is_closed() {
                let _ = done.send(write());
            }
        }));
        result.await.map_err(|_| io::Error::other("the write was interrupted"))?
    }

    fn push(&self, write: QueuedWrite) {
        let mut state = self.state.lock();
        state.writes.push_back(write);
        if std::mem::replace(&mut state.is_running, true) {
            return;
        }
        drop(state);
        let state = Arc::clone(&self.state);
        let next = move || {
            let mut state = state.lock();
            state.is_running = !state.writes.is_empty();
            state.writes.pop_front()
        };
        let write_all = Box::new(move || std::iter::from_fn(next).for_each(|write| write()));
        // The caller usually has more writes. A thread that is woken at once would sleep again after each of them.
        let spawn = Arc::clone(&self.spawn);
        self.spawn.spawn(TaskKind::Call, Box::pin(async move { spawn.block(TaskKind::Call, write_all) }));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bascule_model::ambient::PortFuture;

    use super::*;

    /// Writes on the test's thread, once all callers wait.
    struct Later;

    impl Spawn for Later {
        fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
            tokio::spawn(work);
        }

        fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
            work();
        }
    }

    #[tokio::test]
    async fn a_write_does_not_wait_for_all_those_of_another_account() {
        static WRITTEN: AtomicUsize = AtomicUsize::new(0);
        let queue = WriteQueue::new(Arc::new(Later));
        let accounts = std::iter::repeat_n(1, 10 * QUEUE_LIMIT_WRITES).chain([2]).filter_map(AccountId::from_number);
        let writes = accounts.map(|account| queue.run(account, || Ok(WRITTEN.fetch_add(1, Ordering::Relaxed))));
        let mut positions = tokio::task::unconstrained(futures_util::future::try_join_all(writes)).await.unwrap();
        assert!(positions.pop() < Some(2 * QUEUE_LIMIT_WRITES) && positions.is_sorted());
    }
}
