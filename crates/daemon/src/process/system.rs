//! The daemon's only access to the system clocks, randomness and task spawning.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::rand::{GetRandomFlags, getrandom};
use rustix::time::{ClockId, Timespec, clock_gettime};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use bascule_model::ambient::{Clock, Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::time::{BootMillis, Millis};

use crate::limits::BLOCKING_LIMIT_THREADS;

/// What Linux usually gives the main thread, whose work other threads may have to do.
const MAIN_STACK_BYTES: usize = 8 * 1_024 * 1_024;

/// The clock and source of randomness that are passed to the other crates.
#[derive(Clone)]
pub struct Env {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// The system's clocks and random bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct System;

impl System {
    /// Returns `CLOCK_MONOTONIC` in microseconds, the clock that systemd expects in notifications.
    #[must_use]
    pub fn monotonic_us(self) -> u64 {
        let now = clock_gettime(ClockId::Monotonic);
        non_negative(now.tv_sec) * 1_000_000 + non_negative(now.tv_nsec) / 1_000
    }
}

/// Returns the processor time that all threads of this process have used, in milliseconds.
#[must_use]
pub fn processor_time_ms() -> u64 {
    millis(clock_gettime(ClockId::ProcessCPUTime))
}

impl Clock for System {
    fn wall(&self) -> Millis {
        // Read through the C library so that tests can shift the time. Times before 1970 are clamped to 1970.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    fn boot(&self) -> BootMillis {
        // The vDSO serves this call in about 30 ns, which is cheap enough for every put.
        BootMillis(millis(clock_gettime(ClockId::Boottime)))
    }
}

impl Entropy for System {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        let mut filled = 0;
        while filled < buffer.len() {
            match getrandom(&mut buffer[filled..], GetRandomFlags::empty()) {
                Ok(0) => return Err(NoEntropy),
                Ok(more) => filled += more,
                Err(rustix::io::Errno::INTR) => {}
                Err(_) => return Err(NoEntropy),
            }
        }
        Ok(())
    }
}

fn millis(time: Timespec) -> u64 {
    non_negative(time.tv_sec) * 1_000 + non_negative(time.tv_nsec) / 1_000_000
}

/// Clamps a negative time component to zero.
fn non_negative(part: i64) -> u64 {
    u64::try_from(part).unwrap_or_default()
}

/// The unexpected exit of a critical task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskExit {
    /// The kind of task.
    pub kind: TaskKind,
    /// True if the task panicked, false if it returned before shutdown.
    pub panicked: bool,
}

/// Records the first unexpected exit of a critical task.
#[derive(Debug, Clone)]
pub struct TaskMonitor {
    stopping: Arc<AtomicBool>,
    first: watch::Sender<Option<TaskExit>>,
}

impl Default for TaskMonitor {
    fn default() -> Self {
        Self { stopping: Arc::default(), first: watch::Sender::new(None) }
    }
}

impl TaskMonitor {
    /// Marks the start of shutdown, after which tasks may return.
    pub fn stopping(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Waits until a critical task exits unexpectedly.
    pub async fn first(&self) -> TaskExit {
        let mut first = self.first.subscribe();
        loop {
            if let Some(ended) = *first.borrow_and_update() {
                return ended;
            }
            // Cannot fail, because `self` owns the sender.
            let _ = first.changed().await;
        }
    }

    fn report(&self, ended: TaskExit) {
        self.first.send_if_modified(|first| {
            let new = first.is_none();
            first.get_or_insert(ended);
            new
        });
    }
}

/// How long tasks of the kind [`TaskKind::Leading`] live.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderTaskLifetime {
    /// The task lives for one leadership term, so returning is normal.
    Terms,
    /// The task lives as long as its group, so returning means that the group has failed.
    Groups,
}

/// Starts tasks on one runtime.
#[derive(Debug, Clone)]
pub struct TaskSpawner {
    runtime: Handle,
    monitor: TaskMonitor,
    leads: LeaderTaskLifetime,
}

impl TaskSpawner {
    /// Creates a spawner for `runtime` that reports task exits to `monitor`.
    #[must_use]
    pub fn on(runtime: &Handle, monitor: &TaskMonitor, leads: LeaderTaskLifetime) -> Self {
        Self { runtime: runtime.clone(), monitor: monitor.clone(), leads }
    }

    fn guard(&self, kind: TaskKind) -> TaskGuard {
        let returns = match kind {
            TaskKind::Listener | TaskKind::Proposer | TaskKind::Sync | TaskKind::Membership => false,
            TaskKind::Leading => self.leads == LeaderTaskLifetime::Terms,
            TaskKind::Call | TaskKind::Attempt | TaskKind::Maintenance | TaskKind::Pinned => true,
        };
        TaskGuard { kind, returns, monitor: self.monitor.clone() }
    }
}

impl Spawn for TaskSpawner {
    fn threads(&self) -> usize {
        self.runtime.metrics().num_workers()
    }

    fn spawn(&self, kind: TaskKind, work: PortFuture<'static, ()>) {
        let guard = self.guard(kind);
        self.runtime.spawn(async move {
            // The task owns the guard, so the guard is dropped however the task ends.
            let _guard = guard;
            work.await;
        });
    }

    fn block(&self, kind: TaskKind, work: Box<dyn FnOnce() + Send>) {
        let guard = self.guard(kind);
        let work = move || {
            let _guard = guard;
            work();
        };
        match kind {
            TaskKind::Call | TaskKind::Attempt | TaskKind::Maintenance => drop(self.runtime.spawn_blocking(work)),
            // Long-lived tasks get their own threads so that they do not exhaust the blocking pool.
            TaskKind::Listener
            | TaskKind::Proposer
            | TaskKind::Leading
            | TaskKind::Sync
            | TaskKind::Membership
            | TaskKind::Pinned => {
                let name = format!("{kind:?}").to_ascii_lowercase();
                if let Err(error) = thread::Builder::new().name(name).spawn(work) {
                    tracing::error!(%error, ?kind, "cannot start a thread");
                }
            }
        }
    }
}

/// Reports the exit of its task when dropped.
struct TaskGuard {
    kind: TaskKind,
    returns: bool,
    monitor: TaskMonitor,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let panicked = thread::panicking();
        let needed = match self.kind {
            TaskKind::Listener | TaskKind::Proposer | TaskKind::Leading | TaskKind::Sync | TaskKind::Membership => true,
            TaskKind::Call | TaskKind::Attempt | TaskKind::Maintenance | TaskKind::Pinned => false,
        };
        let early = !self.returns && !self.monitor.stopping.load(Ordering::Acquire);
        if panicked && !needed {
            tracing::error!(kind = ?self.kind, "a non-critical task panicked; the daemon keeps running");
        }
        if needed && (panicked || early) {
            self.monitor.report(TaskExit { kind: self.kind, panicked });
        }
    }
}

/// Runs work that may hang on a thread of its own. Returns `None`, and leaves the thread behind, if `limit` passes.
///
/// # Errors
/// Fails if the work fails, or no thread can be started.
pub fn within<T: Send + 'static>(
    limit: Duration,
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<Option<T>> {
    let (done, result) = std::sync::mpsc::channel();
    thread::Builder::new().spawn(move || drop(done.send(work())))?;
    result.recv_timeout(limit).ok().transpose()
}

/// Runs work on a thread of its own.
///
/// # Errors
/// Fails if no thread can be started.
pub fn thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<thread::JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).stack_size(MAIN_STACK_BYTES).spawn(work)
}

/// Builds a multi-threaded runtime whose threads are called `name`.
///
/// # Errors
/// Fails if the operating system cannot provide the runtime's resources.
pub fn runtime(name: &'static str, threads: Option<usize>) -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(threads) = threads {
        builder.worker_threads(threads);
    }
    builder.enable_all().thread_name(name).max_blocking_threads(BLOCKING_LIMIT_THREADS).build()
}

/// Returns the Raft runtime's thread count: half the cores, because Raft does about half the work and extra threads add
/// wake-ups. The minimum is two, so that heartbeats do not wait while a thread writes rows to disk.
#[must_use]
pub fn raft_threads(main: &Runtime) -> usize {
    main.metrics().num_workers().div_ceil(2).max(2)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn clocks_advance_and_random_bytes_differ() {
        let (wall, boot) = (System.wall(), System.boot());
        assert!(wall.0 > 1_700_000_000_000, "{wall:?}");
        thread::sleep(Duration::from_millis(5));
        assert!((4..5_000).contains(&System.boot().since(boot)));
        let (mut one, mut two) = ([0; 300], [0; 300]);
        System.fill(&mut one).unwrap();
        System.fill(&mut two).unwrap();
        assert_ne!(one, two);
        assert!(one.iter().any(|byte| *byte != 0) && one[290..] != [0; 10]);
    }

    enum Act {
        Returns,
        Panics,
    }

    fn check(kind: TaskKind, leads: LeaderTaskLifetime, act: Act, stopping: bool, expected: Option<bool>) {
        let runtime = runtime("test", Some(1)).unwrap();
        let monitor = TaskMonitor::default();
        if stopping {
            monitor.stopping();
        }
        let tasks = TaskSpawner::on(runtime.handle(), &monitor, leads);
        let panics = matches!(act, Act::Panics);
        tasks.spawn(kind, Box::pin(async move { assert!(!panics, "planted") }));
        let told = runtime.block_on(async { tokio::time::timeout(Duration::from_millis(100), monitor.first()).await });
        let told = told.ok().map(|ended| (ended.kind, ended.panicked));
        assert_eq!(told, expected.map(|panicked| (kind, panicked)), "{kind:?} {leads:?} {stopping}");
    }

    #[test]
    fn only_unexpected_task_exits_are_reported() {
        use LeaderTaskLifetime::{Groups, Terms};
        check(TaskKind::Listener, Terms, Act::Returns, false, Some(false));
        check(TaskKind::Listener, Terms, Act::Returns, true, None);
        check(TaskKind::Listener, Terms, Act::Panics, true, Some(true));
        check(TaskKind::Proposer, Groups, Act::Returns, false, Some(false));
        check(TaskKind::Leading, Terms, Act::Returns, false, None);
        check(TaskKind::Leading, Terms, Act::Panics, false, Some(true));
        check(TaskKind::Leading, Groups, Act::Returns, false, Some(false));
        check(TaskKind::Membership, Groups, Act::Returns, false, Some(false));
        check(TaskKind::Call, Terms, Act::Panics, false, None);
        check(TaskKind::Attempt, Terms, Act::Returns, false, None);
        check(TaskKind::Maintenance, Terms, Act::Panics, false, None);
    }
}
