//! Runs the attempts that have to wait, and collects their outcomes for the dispatcher.
//!
//! Attempts that start together usually end together, after one sync or one call. So they share a task, and wake the
//! dispatcher once. The dispatcher does not poll them itself, because they must go on when it discards its state.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::{consume_budget, unconstrained};

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_targets::outcome::AttemptOutcome;

use crate::delivery_state::AttemptStart;
use crate::limits::{INLINE_LIMIT_ATTEMPTS, TASK_LIMIT_ATTEMPTS};
use crate::step_reporter::AttemptDetails;

const FEW_THREADS: usize = 4;

pub(super) type EndedAttempt = (AttemptOutcome, AttemptDetails);
type Attempt = (AttemptStart, PortFuture<'static, EndedAttempt>);

#[derive(Default)]
struct Outcomes {
    list: Mutex<Vec<(AttemptStart, EndedAttempt)>>,
    added: Notify,
}

/// The attempts whose outcome the dispatcher has not taken yet.
pub(super) struct RunningAttempts {
    spawn: Arc<dyn Spawn>,
    outcomes: Arc<Outcomes>,
    /// Those that wait for [`RunningAttempts::continue_begun`].
    begun: Vec<Attempt>,
    /// How many attempts may begin on the dispatcher's task between two such calls, and how many have.
    inline_limit: usize,
    inline_count: usize,
    count: usize,
}

fn panicked() -> EndedAttempt {
    (AttemptOutcome::internal("the attempt ended without an outcome"), AttemptDetails::default())
}

impl RunningAttempts {
    pub(super) fn new(spawn: Arc<dyn Spawn>) -> Self {
        // With few cores, the dispatcher is not the limit, and another task only adds a wake-up.
        let inline_limit = if spawn.threads() > FEW_THREADS { INLINE_LIMIT_ATTEMPTS } else { usize::MAX };
        Self { spawn, outcomes: Arc::default(), begun: Vec::new(), inline_limit, inline_count: 0, count: 0 }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Runs an attempt here until it has to wait, and returns its outcome if it never does. Under load, attempts are
    /// left to their task, so that other cores decrypt, transform and send.
    pub(super) fn begin(&mut self, (start, mut work): Attempt) -> Option<EndedAttempt> {
        self.inline_count += 1;
        if self.inline_count <= self.inline_limit
            && let Some(ended) = AssertUnwindSafe(unconstrained(&mut work)).catch_unwind().now_or_never()
        {
            return Some(ended.unwrap_or_else(|_| panicked()));
        }
        self.begun.push((start, work));
        if self.begun.len() == TASK_LIMIT_ATTEMPTS {
            self.spawn_begun();
        }
        None
    }

    /// Gives the attempts that have begun their task. Call it after the last [`RunningAttempts::begin`].
    pub(super) fn continue_begun(&mut self) {
        self.inline_count = 0;
        self.spawn_begun();
    }

    fn spawn_begun(&mut self) {
        if !self.begun.is_empty() {
            let begun = std::mem::take(&mut self.begun);
            self.spawn(begun);
        }
    }

    /// Runs attempts in one new task. It catches their panics, so only a runtime that shuts down ends it early.
    pub(super) fn spawn(&mut self, attempts: Vec<Attempt>) {
        self.count += attempts.len();
        let outcomes = Arc::clone(&self.outcomes);
        let guarded = |(start, work): Attempt| AssertUnwindSafe(work).catch_unwind().map(move |ended| (start, ended));
        let mut running: FuturesUnordered<_> = attempts.into_iter().map(guarded).collect();
        let run = async move {
            while let Some((start, ended)) = running.next().await {
                outcomes.list.lock().push((start, ended.unwrap_or_else(|_| panicked())));
                outcomes.added.notify_one();
            }
        };
        self.spawn.spawn(TaskKind::Attempt, Box::pin(run));
    }

    /// Waits until there is an outcome to take.
    pub(super) fn any_ended(&self) -> impl Future<Output = ()> + use<> {
        let outcomes = Arc::clone(&self.outcomes);
        async move {
            // Outcomes can arrive without a pause, and the dispatcher must still let other tasks run.
            consume_budget().await;
            while outcomes.list.lock().is_empty() {
                outcomes.added.notified().await;
            }
        }
    }

    pub(super) fn take_ended(&mut self) -> Vec<(AttemptStart, EndedAttempt)> {
        let ended = std::mem::take(&mut *self.outcomes.list.lock());
        self.count -= ended.len();
        ended
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use bascule_model::uid::{Sequence, Uid};

    use super::*;

    #[derive(Default)]
    struct CountedTasks(AtomicUsize, usize);

    impl Spawn for CountedTasks {
        fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
            self.0.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(work);
        }

        fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
            work();
        }

        fn threads(&self) -> usize {
            self.1
        }
    }

    #[tokio::test]
    async fn with_many_cores_only_the_first_attempts_of_a_step_run_on_the_dispatcher() {
        for (threads, expected) in [(FEW_THREADS, 20), (16, INLINE_LIMIT_ATTEMPTS)] {
            let mut running = RunningAttempts::new(Arc::new(CountedTasks(AtomicUsize::new(0), threads)));
            for _ in 0..2 {
                let mut ended = (0..20).filter_map(|_| running.begin(attempt(0))).count();
                assert_eq!(ended, expected);
                running.continue_begun();
                while !running.is_empty() {
                    running.any_ended().await;
                    ended += running.take_ended().len();
                }
                assert_eq!(ended, 20);
            }
        }
    }

    /// An attempt that takes `sequence` seconds. The one that takes two panics.
    fn attempt(sequence: u64) -> Attempt {
        let work = async move {
            if sequence > 0 {
                tokio::time::sleep(Duration::from_secs(sequence)).await;
            }
            assert_ne!(sequence, 2);
            (AttemptOutcome::Accepted, AttemptDetails::default())
        };
        (AttemptStart { target: Uid(1), sequence: Sequence(sequence), attempt: 1 }, Box::pin(work))
    }

    #[tokio::test(start_paused = true)]
    async fn neither_a_slow_attempt_nor_a_panic_holds_back_the_others_of_a_task() {
        let (tasks, last) = (Arc::new(CountedTasks::default()), TASK_LIMIT_ATTEMPTS as u64 + 1);
        let mut running = RunningAttempts::new(Arc::clone(&tasks) as _);
        assert!(running.begin(attempt(0)).is_some() && running.is_empty());
        assert!((1..=last).rev().all(|sequence| running.begin(attempt(sequence)).is_none()));
        running.continue_begun();
        assert_eq!(tasks.0.load(Ordering::Relaxed), 2);
        for sequence in 1..=last {
            running.any_ended().await;
            let ended = running.take_ended().into_iter();
            let ended: Vec<_> =
                ended.map(|(start, (it, _))| (start.sequence.0, it == AttemptOutcome::Accepted)).collect();
            assert_eq!(ended, [(sequence, sequence != 2)]);
        }
        assert!(running.is_empty());
    }
}
