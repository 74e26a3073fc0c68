//! Collects concurrent attempts into calls.
//!
//! An attempt that gets a call slot makes the call, and takes along the messages that wait for a slot. So a message waits
//! for no timer, batches grow with the load, and no task is needed.
//!
//! Retries, pacing and dead letters therefore need not know about batches. An attempt that has waited sends nothing if
//! its leader, target or permissions have changed since.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use bascule_model::ambient::PortFuture;

use crate::adapter::{Message, Sink};
use crate::code::DeadLetterCode;
use crate::kind::{CallLimits, MaySend};
use crate::outcome::AttemptOutcome;

/// What a batch is made of.
pub trait Batched {
    /// The bytes that count towards the size of a batch.
    fn size_bytes(&self) -> usize;
}

/// A service that takes several messages in one call, and answers them together.
pub trait BatchSink<M = Message>: Send + Sync {
    /// Makes one call, and returns one answer per message, in order. Up to `limits.concurrent` calls run at once.
    ///
    /// The caller drops the future after `limits.timeout`. So take a connection out of a pool, and put it back only
    /// after a complete exchange.
    fn send<'a>(&'a self, batch: &'a [M]) -> PortFuture<'a, Vec<Answer>>;

    /// See [`Sink::check`].
    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>>;
}

/// What a call found out about one of its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The message's outcome.
    Own(AttemptOutcome),
    /// A refusal that another message with this answer may have caused. These messages are sent again in two halves,
    /// until the cause is alone.
    Joint(AttemptOutcome),
}

/// A sink with its call slots and waiting messages.
pub struct Batcher<M = Message> {
    sink: Arc<dyn BatchSink<M>>,
    limits: CallLimits,
    slots: Semaphore,
    next_number: AtomicU64,
    /// Bounded by the number of attempts that `delivery` has open.
    waiting: Mutex<BTreeMap<Place, Waiting<M>>>,
}

/// The place of a waiting message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The half of a refused call that it belongs to. Only messages of the same half share a call.
    half: Option<u64>,
    number: u64,
}

struct Waiting<M> {
    message: M,
    may_send: MaySend,
    reply: oneshot::Sender<Reply<M>>,
    /// Dropped when a call takes the message. Its attempt then stops waiting for a slot, which would otherwise pass
    /// through all attempts of a batch, one after the other.
    _untaken: oneshot::Sender<()>,
}

enum Reply<M> {
    Ended(AttemptOutcome),
    Again { message: M, half: u64 },
}

/// Withdraws a message when its attempt is dropped.
struct Ticket<'a, M>(&'a Batcher<M>, Place);

impl<M> Ticket<'_, M> {
    fn withdraw(&self) -> Option<M> {
        self.0.waiting.lock().remove(&self.1).map(|waiting| waiting.message)
    }
}

impl<M> Drop for Ticket<'_, M> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl<M: Batched> Batcher<M> {
    /// Creates a batcher whose calls go to `sink`.
    #[must_use]
    pub fn new(sink: Arc<dyn BatchSink<M>>, limits: CallLimits) -> Self {
        let slots = Semaphore::new(limits.concurrent);
        Self { sink, limits, slots, next_number: AtomicU64::new(0), waiting: Mutex::default() }
    }

    /// Sends one message, unless `may_send` returns false by the time that a call takes it.
    pub async fn send(&self, message: M, may_send: MaySend) -> AttemptOutcome {
        let Ok(outcome) = self.send_unless(message, may_send, pending::<Infallible>).await;
        outcome
    }

    /// Like [`Self::send`], but waits for a call slot only until `give_up` ends.
    ///
    /// # Errors
    /// Returns the unsent message and the result of `give_up`.
    pub async fn send_unless<F: Future>(
        &self,
        mut message: M,
        may_send: MaySend,
        give_up: impl Fn() -> F,
    ) -> Result<AttemptOutcome, (M, F::Output)> {
        let mut half = None;
        loop {
            let ((reply, replied), (untaken, taken)) = (oneshot::channel(), oneshot::channel());
            let ticket = Ticket(self, Place { half, number: self.next_number.fetch_add(1, Ordering::Relaxed) });
            let waiting = Waiting { message, may_send: Arc::clone(&may_send), reply, _untaken: untaken };
            self.waiting.lock().insert(ticket.1, waiting);
            let slot = tokio::select! {
                biased;
                _ = taken => None,
                slot = self.slots.acquire() => Some(slot),
                reason = give_up() => match ticket.withdraw() {
                    Some(message) => return Err((message, reason)),
                    None => None,
                },
            };
            if slot.is_some() {
                // Attempts start in bursts. Without this, the first ones would use up all slots with one event each.
                if self.waiting.lock().len() < self.limits.batch_events {
                    tokio::task::yield_now().await;
                }
                self.call(self.take(ticket.1)).await;
            }
            drop(slot);
            (message, half) = match replied.await {
                Ok(Reply::Again { message, half }) => (message, Some(half)),
                Ok(Reply::Ended(outcome)) => return Ok(outcome),
                Err(_) => return Ok(AttemptOutcome::interrupted()),
            };
        }
    }

    /// Takes the message at `place`, and the oldest others that fit. Takes nothing if another call has that message.
    fn take(&self, place: Place) -> Vec<Waiting<M>> {
        let is_wanted = |waiting: &Waiting<M>| (waiting.may_send)();
        let mut waiting = self.waiting.lock();
        let Some(own) = waiting.remove(&place).filter(is_wanted) else { return Vec::new() };
        let mut bytes = own.message.size_bytes();
        let mut batch = vec![own];
        while batch.len() < self.limits.batch_events
            && let Some((&next, other)) = waiting.range(Place { number: 0, ..place }..).next()
        {
            let with_next = bytes.saturating_add(other.message.size_bytes());
            if next.half != place.half || with_next > self.limits.batch_bytes {
                break;
            }
            if let Some(next) = waiting.remove(&next).filter(is_wanted) {
                bytes = with_next;
                batch.push(next);
            }
        }
        batch
    }

    async fn call(&self, batch: Vec<Waiting<M>>) {
        if batch.is_empty() {
            return;
        }
        let (messages, attempts): (Vec<_>, Vec<_>) = batch.into_iter().map(|it| (it.message, it.reply)).unzip();
        let answers = match guarded(&self.limits, || self.sink.send(&messages)).await {
            Ok(answers) if answers.len() == messages.len() => answers,
            Ok(_) => vec![Answer::Own(defect()); messages.len()],
            Err(outcome) => vec![Answer::Own(outcome); messages.len()],
        };
        let joint = answers.iter().filter(|answer| matches!(answer, Answer::Joint(_))).count();
        let (first_half, mut split) = (self.next_number.fetch_add(2, Ordering::Relaxed), 0);
        for ((attempt, message), answer) in attempts.into_iter().zip(messages).zip(answers) {
            let reply = match answer {
                Answer::Joint(_) if joint > 1 => {
                    split += 1;
                    Reply::Again { message, half: first_half + u64::from(split > joint / 2) }
                }
                Answer::Own(outcome) | Answer::Joint(outcome) => Reply::Ended(outcome),
            };
            // The attempt may have been dropped during the call.
            let _ = attempt.send(reply);
        }
    }

    /// Contacts the service without an event. This takes no slot, so that it also answers while all calls hang.
    ///
    /// # Errors
    /// Fails with the outcome that an attempt would have.
    pub async fn check(&self) -> Result<String, AttemptOutcome> {
        guarded(&self.limits, || self.sink.check()).await?
    }
}

impl Sink for Batcher {
    fn send(&self, message: Message, may_send: MaySend) -> PortFuture<'_, AttemptOutcome> {
        Box::pin(Self::send(self, message, may_send))
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        self.sink.check()
    }
}

/// Runs a call of a sink. A timeout or a panic becomes an outcome.
pub(crate) async fn guarded<'a, T>(
    limits: &CallLimits,
    call: impl FnOnce() -> PortFuture<'a, T>,
) -> Result<T, AttemptOutcome> {
    tokio::time::timeout(limits.timeout, caught(call)).await.unwrap_or_else(|_| Err(limits.timed_out()))
}

/// Runs a call of a sink. A panic becomes an outcome.
pub(crate) async fn caught<'a, T>(call: impl FnOnce() -> PortFuture<'a, T>) -> Result<T, AttemptOutcome> {
    AssertUnwindSafe(async move { call().await }).catch_unwind().await.map_err(|_| defect())
}

/// The outcome of a defect in an adapter. It counts as an attempt, so that an event that always causes it ends as a dead
/// letter.
pub(crate) fn defect() -> AttemptOutcome {
    tracing::error!("an adapter panicked, or did not return one outcome per message");
    AttemptOutcome::failed(DeadLetterCode::InternalError, "internal error; see the node's log".to_owned())
}

#[cfg(test)]
mod tests;
