//! Runs writes in order on at most one blocking thread, so that a hung disk blocks no thread that serves calls.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use bascule_model::ambient::{Spawn, TaskKind};

/// Further callers wait outside the queue, where they leave nothing behind if they give up.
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
    room: Arc<Semaphore>,
    spawn: Arc<dyn Spawn>,
}

impl WriteQueue {
    /// Creates an empty queue, which holds no thread.
    pub fn new(spawn: Arc<dyn Spawn>) -> Self {
        Self { state: Arc::default(), room: Arc::new(Semaphore::new(QUEUE_LIMIT_WRITES)), spawn }
    }

    /// Runs `write` after the earlier ones, unless the caller has given up by then.
    ///
    /// # Errors
    /// Fails if the write fails, or the node stops first.
    pub async fn run<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let place = Arc::clone(&self.room).acquire_owned().await;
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
