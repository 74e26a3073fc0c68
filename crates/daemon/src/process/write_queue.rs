//! Writes lines in order on at most one blocking thread, so that a hung disk blocks no thread that serves calls.
//!
//! The lines that arrive during a write are written together after it.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_slots::{FairSlots, Slot};

/// As many again can be in a write. Further callers take turns outside the queue, where they leave nothing behind if
/// they give up.
const QUEUE_LIMIT_LINES: usize = 256;

/// A line whose caller waits.
pub struct QueuedLine {
    /// The account that writes it.
    pub account: AccountId,
    /// Its log group.
    pub group: String,
    /// The text, with its line break.
    pub text: String,
    done: Option<oneshot::Sender<io::Result<()>>>,
}

impl QueuedLine {
    /// Whether the caller still waits.
    pub fn is_wanted(&self) -> bool {
        self.done.as_ref().is_some_and(|done| !done.is_closed())
    }

    /// Tells the caller the result.
    pub fn answer(&mut self, result: &io::Result<()>) {
        if let Some(done) = self.done.take() {
            let _ =
                done.send(result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string())));
        }
    }
}

/// Writes lines and answers each.
pub type WriteFn = Box<dyn Fn(Vec<QueuedLine>) + Send + Sync>;

#[derive(Default)]
struct State {
    lines: Vec<(QueuedLine, Slot)>,
    is_running: bool,
}

struct Writer {
    state: Mutex<State>,
    write: WriteFn,
}

impl Writer {
    fn run(&self) {
        while let Some(lines) = self.take() {
            (self.write)(lines.into_iter().map(|(line, _slot)| line).filter(QueuedLine::is_wanted).collect());
        }
    }

    fn take(&self) -> Option<Vec<(QueuedLine, Slot)>> {
        let mut state = self.state.lock();
        state.is_running = !state.lines.is_empty();
        state.is_running.then(|| std::mem::take(&mut state.lines))
    }
}

/// The lines for one destination.
pub struct WriteQueue {
    writer: Arc<Writer>,
    room: FairSlots,
    spawn: Arc<dyn Spawn>,
}

impl WriteQueue {
    /// Creates an empty queue, which holds no thread.
    pub fn new(spawn: Arc<dyn Spawn>, write: WriteFn) -> Self {
        let writer = Arc::new(Writer { state: Mutex::default(), write });
        Self { writer, room: FairSlots::new(QUEUE_LIMIT_LINES), spawn }
    }

    /// Writes `text` after the account's earlier lines, unless the caller has given up by then.
    ///
    /// # Errors
    /// Fails if the write fails, or the node stops first.
    pub async fn write(&self, account: AccountId, group: &str, text: String) -> io::Result<()> {
        let slot = self.room.acquire(Some(account)).await;
        let (done, result) = oneshot::channel();
        self.push(QueuedLine { account, group: group.to_owned(), text, done: Some(done) }, slot);
        result.await.map_err(|_| io::Error::other("the write was interrupted"))?
    }

    fn push(&self, line: QueuedLine, slot: Slot) {
        let mut state = self.writer.state.lock();
        state.lines.push((line, slot));
        if std::mem::replace(&mut state.is_running, true) {
            return;
        }
        drop(state);
        let writer = Arc::clone(&self.writer);
        let write_all = Box::new(move || writer.run());
        // The caller usually has more lines. A thread that is woken at once would sleep again after each of them.
        let spawn = Arc::clone(&self.spawn);
        self.spawn.spawn(TaskKind::Call, Box::pin(async move { spawn.block(TaskKind::Call, write_all) }));
    }
}

#[cfg(test)]
mod tests {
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
        static WRITTEN: Mutex<Vec<usize>> = Mutex::new(Vec::new());
        let write = |lines: Vec<QueuedLine>| {
            for mut line in lines {
                WRITTEN.lock().push(line.text.parse().unwrap());
                line.answer(&Ok(()));
            }
        };
        let (queue, last) = (WriteQueue::new(Arc::new(Later), Box::new(write)), 10 * QUEUE_LIMIT_LINES);
        let accounts = std::iter::repeat_n(1, last).chain([2]).filter_map(AccountId::from_number);
        let writes = accounts.enumerate().map(|(number, account)| queue.write(account, "g", number.to_string()));
        tokio::task::unconstrained(futures_util::future::try_join_all(writes)).await.unwrap();
        let mut written = WRITTEN.lock().clone();
        let position = written.iter().position(|number| *number == last).unwrap();
        written.remove(position);
        assert!(position < 2 * QUEUE_LIMIT_LINES && written.into_iter().eq(0..last));
    }
}
