//! Writes the log to stderr on a thread of its own, so that a full pipe or a hung disk blocks no other thread for long.
//!
//! While stderr works, each caller waits for its line, so a crash loses none.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bascule_model::ambient::{Spawn, TaskKind};

/// After one wait this long, no caller waits until a line has been written again.
const WAIT_LIMIT: Duration = Duration::from_millis(400);
const QUEUE_LIMIT_LINES: usize = 1_024;

static QUEUE: OnceLock<LineQueue> = OnceLock::new();

/// Starts the thread, once per process. Call this inside the sandbox, which does not cover earlier threads.
pub fn start(spawn: &dyn Spawn) {
    QUEUE.get_or_init(|| {
        let (queue, work) = LineQueue::new(io::stderr());
        spawn.block(TaskKind::Pinned, Box::new(work));
        queue
    });
}

/// Logs how many lines were dropped, if stderr works again.
pub fn report_dropped() {
    let count = QUEUE.get().map_or(0, LineQueue::take_dropped);
    if count > 0 {
        tracing::warn!(count, "lines of this log were dropped, because stderr was blocked");
    }
}

/// The destination of the log. Each write is one line.
pub struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get() {
            Some(queue) => queue.write(line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct LineQueue {
    /// Each line has a sender that is dropped when the line is written.
    lines: SyncSender<(Vec<u8>, SyncSender<()>)>,
    written: Arc<AtomicU64>,
    /// The value of `written` at the start of the last wait that timed out.
    blocked_at: AtomicU64,
    dropped: AtomicU64,
}

impl LineQueue {
    /// Also returns the work of the writing thread.
    fn new(mut out: impl Write + Send + 'static) -> (Self, impl FnOnce() + Send + 'static) {
        let (lines, queued) = mpsc::sync_channel(QUEUE_LIMIT_LINES);
        let queue = Self { lines, written: Arc::default(), blocked_at: u64::MAX.into(), dropped: 0.into() };
        let written = Arc::clone(&queue.written);
        let work = move || {
            for (line, _done) in queued {
                // There is nowhere to report a failure.
                let _ = out.write_all(&line);
                written.fetch_add(1, Ordering::Relaxed);
            }
        };
        (queue, work)
    }

    fn is_blocked(&self) -> bool {
        self.blocked_at.load(Ordering::Relaxed) == self.written.load(Ordering::Relaxed)
    }

    fn write(&self, line: &[u8]) {
        let ((done, ended), before) = (mpsc::sync_channel(0), self.written.load(Ordering::Relaxed));
        if self.lines.try_send((line.to_vec(), done)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        } else if !self.is_blocked() && ended.recv_timeout(WAIT_LIMIT) == Err(RecvTimeoutError::Timeout) {
            self.blocked_at.store(before, Ordering::Relaxed);
        }
    }

    fn take_dropped(&self) -> u64 {
        if self.is_blocked() { 0 } else { self.dropped.swap(0, Ordering::Relaxed) }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn blocked_output_holds_some_lines_and_counts_the_rest() {
        let (mut reader, writer) = io::pipe().unwrap();
        let (queue, work) = LineQueue::new(writer);
        (0..QUEUE_LIMIT_LINES + 7).for_each(|_| queue.write(b"\n"));
        assert!(queue.is_blocked());
        assert_eq!(queue.take_dropped(), 0);
        std::thread::spawn(work);
        reader.read_exact(&mut [0; QUEUE_LIMIT_LINES]).unwrap();
        assert_eq!((queue.take_dropped(), queue.take_dropped()), (7, 0));
    }
}
