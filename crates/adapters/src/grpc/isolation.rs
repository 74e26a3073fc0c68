//! Sends each event in a call of its own while a receiver is slow for only some of them.
//!
//! A reply covers a whole batch, so this is the only way to keep a slow event from holding the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use bascule_model::ambient::{Clock, PortFuture};
use bascule_targets::adapter::{Message, Sink};
use bascule_targets::batcher::{Answer, BatchSink, Batcher};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::{CallLimits, MaySend};
use bascule_targets::outcome::AttemptOutcome;

use crate::stalls::SILENCE_MS;

/// A call is slow when it takes this many times as long as the last that was answered, and at least [`SILENCE_MS`].
const SLOW_FACTOR: u64 = 4;
/// How long after a slow call events are sent separately.
const SEPARATE_MS: u64 = 30_000;

/// A sink that switches between batches and single events.
pub(super) struct Isolating {
    batches: Batcher,
    singles: Batcher,
    timing: Arc<Timing>,
}

struct Timing {
    clock: Arc<dyn Clock>,
    limits: CallLimits,
    /// The duration of the last call that was answered.
    usual_ms: AtomicU64,
    /// In boot time.
    separate_until_ms: watch::Sender<u64>,
}

/// Measures the calls of a sink.
struct Timed(Arc<dyn BatchSink>, Arc<Timing>);

impl Isolating {
    pub(super) fn new(
        for_batches: Arc<dyn BatchSink>,
        for_singles: Arc<dyn BatchSink>,
        limits: CallLimits,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        let timing = Arc::new(Timing {
            clock: Arc::clone(clock),
            limits,
            usual_ms: AtomicU64::new(0),
            separate_until_ms: watch::Sender::new(0),
        });
        // `Timed` applies the timeout itself, so that of the batchers must come later.
        let limits = CallLimits { timeout: limits.timeout * 2, ..limits };
        let batcher = |sink, limits| Batcher::<Message>::new(Arc::new(Timed(sink, Arc::clone(&timing))), limits);
        let concurrent = (limits.concurrent * limits.batch_events).min(CallLimits::SINGLE.concurrent);
        let singles = batcher(for_singles, CallLimits { concurrent, batch_events: 1, ..limits });
        Self { batches: batcher(for_batches, limits), singles, timing }
    }

    fn is_ahead(&self, until_ms: u64) -> bool {
        self.timing.clock.boot().0 < until_ms
    }

    async fn separation(&self) {
        let _ = self.timing.separate_until_ms.subscribe().wait_for(|until_ms| self.is_ahead(*until_ms)).await;
    }
}

impl Sink for Isolating {
    fn send(&self, mut message: Message, may_send: MaySend) -> PortFuture<'_, AttemptOutcome> {
        let is_separate = self.is_ahead(*self.timing.separate_until_ms.borrow());
        Box::pin(async move {
            if !is_separate {
                message = match self.batches.send_unless(message, Arc::clone(&may_send), || self.separation()).await {
                    Ok(outcome) => return outcome,
                    Err((unsent, ())) => unsent,
                };
            }
            self.singles.send(message, may_send).await
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Sink::check(&self.batches)
    }
}

impl BatchSink for Timed {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            let Timing { clock, limits, usual_ms, separate_until_ms } = &*self.1;
            let slow_ms = SILENCE_MS.max(SLOW_FACTOR * usual_ms.load(Ordering::Relaxed));
            let began = clock.boot();
            let mut call = self.0.send(batch);
            let separate = || separate_until_ms.send_replace(clock.boot().0 + SEPARATE_MS);
            let watched = async {
                if let Ok(answers) = timeout(Duration::from_millis(slow_ms), &mut call).await {
                    return answers;
                }
                separate();
                call.await
            };
            let answers = timeout(limits.timeout, watched).await;
            let answers = answers.unwrap_or_else(|_| vec![Answer::Own(limits.timed_out()); batch.len()]);
            if let [Answer::Own(AttemptOutcome::Failed { code: DeadLetterCode::Timeout, .. }), others @ ..] =
                &answers[..]
            {
                separate();
                // Any of them may be the cause, so none loses an attempt.
                if !others.is_empty() {
                    let message = "its batch timed out, so it will be sent alone".to_owned();
                    return vec![Answer::Own(AttemptOutcome::postponed(message)); batch.len()];
                }
            }
            if answers.contains(&Answer::Own(AttemptOutcome::Accepted)) {
                usual_ms.store(clock.boot().since(began), Ordering::Relaxed);
            }
            answers
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        self.0.check()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use parking_lot::Mutex;

    use super::*;
    use crate::tests::{ambient, message, pass, word};

    /// Notes the size of each call, and takes 8 seconds for one with the event `slow`.
    #[derive(Default)]
    struct Receiver(Mutex<Vec<usize>>);

    impl BatchSink for Receiver {
        fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
            self.0.lock().push(batch.len());
            Box::pin(async move {
                pass(if batch.iter().any(|it| it.body == "slow") { 8_000 } else { 10 }).await;
                vec![Answer::Own(AttemptOutcome::Accepted); batch.len()]
            })
        }

        fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_event_that_times_out_alone_loses_an_attempt() {
        let (receiver, clock) = (Arc::<Receiver>::default(), ambient() as Arc<dyn Clock>);
        let limits = CallLimits { concurrent: 1, batch_events: 9, ..CallLimits::SINGLE };
        let sink = Isolating::new(receiver.clone(), receiver, limits, &clock);
        for expected in [["later", "later"], ["retry:Timeout", "ok"]] {
            let outcomes = join_all(["slow", "a"].map(|text| sink.send(message(text), Arc::new(|| true)))).await;
            assert_eq!(outcomes.iter().map(word).collect::<Vec<_>>(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn events_leave_the_queue_behind_a_slow_call_and_later_share_calls_again() {
        let (receiver, clock) = (Arc::<Receiver>::default(), ambient() as Arc<dyn Clock>);
        let limits = CallLimits { timeout: Duration::from_secs(10), concurrent: 1, batch_events: 9, batch_bytes: 99 };
        let sink = Isolating::new(receiver.clone(), receiver.clone(), limits, &clock);
        let end_second = async |(start_ms, text): (u64, &'static str)| {
            pass(start_ms).await;
            assert_eq!(sink.send(message(text), Arc::new(|| true)).await, AttemptOutcome::Accepted);
            clock.boot().0 / 1_000
        };
        let events = [(0, "slow"), (100, "a"), (2_000, "slow"), (2_000, "b"), (40_000, "c"), (40_000, "d")];
        assert_eq!(join_all(events.map(end_second)).await, [8, 1, 10, 2, 40, 40]);
        assert_eq!(*receiver.0.lock(), [1, 1, 1, 1, 2]);
    }
}
