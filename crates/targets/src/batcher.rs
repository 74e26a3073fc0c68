//! Collects the concurrent attempts of one target on one node into calls.
//!
//! An attempt that gets a call slot makes the call, and takes along the messages that wait for a slot. So a message waits
//! for no timer, batches grow with the load, and no task is needed.

use std::collections::BTreeMap;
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

/// A sink with its call slots and waiting messages.
pub struct Batcher<M = Message> {
    sink: Arc<dyn Sink<M>>,
    limits: CallLimits,
    slots: Semaphore,
    next_ticket: AtomicU64,
    /// By ticket. Bounded by the number of attempts that `delivery` has open.
    waiting: Mutex<BTreeMap<u64, Waiting<M>>>,
}

struct Waiting<M> {
    message: M,
    may_send: MaySend,
    outcome: oneshot::Sender<AttemptOutcome>,
    /// Dropped when a call takes the message. Its attempt then stops waiting for a slot, which would otherwise pass
    /// through all attempts of a batch, one after the other.
    _untaken: oneshot::Sender<()>,
}

/// Withdraws a message when its attempt is dropped.
struct Ticket<'a, M>(&'a Batcher<M>, u64);

impl<M> Drop for Ticket<'_, M> {
    fn drop(&mut self) {
        self.0.waiting.lock().remove(&self.1);
    }
}

impl<M: AsRef<[u8]>> Batcher<M> {
    /// Creates a batcher whose calls go to `sink`.
    #[must_use]
    pub fn new(sink: Arc<dyn Sink<M>>, limits: CallLimits) -> Self {
        let slots = Semaphore::new(limits.concurrent);
        Self { sink, limits, slots, next_ticket: AtomicU64::new(0), waiting: Mutex::default() }
    }

    /// Sends one message, unless `may_send` returns false by the time that a call takes it.
    pub async fn send(&self, message: M, may_send: MaySend) -> AttemptOutcome {
        let ((outcome, answer), (untaken, taken)) = (oneshot::channel(), oneshot::channel());
        let ticket = Ticket(self, self.next_ticket.fetch_add(1, Ordering::Relaxed));
        self.waiting.lock().insert(ticket.1, Waiting { message, may_send, outcome, _untaken: untaken });
        let slot = tokio::select! {
            biased;
            _ = taken => None,
            slot = self.slots.acquire() => Some(slot),
        };
        if slot.is_some() {
            // Attempts start in bursts. Without this, the first ones would use up all slots with one event each.
            if self.waiting.lock().len() < self.limits.batch_events {
                tokio::task::yield_now().await;
            }
            self.call(self.take(ticket.1)).await;
        }
        drop(slot);
        answer.await.unwrap_or_else(|_| AttemptOutcome::interrupted())
    }

    /// Takes the message of `ticket`, and the oldest others that fit. Takes nothing if another call has that message.
    fn take(&self, ticket: u64) -> Vec<Waiting<M>> {
        let is_wanted = |waiting: &Waiting<M>| (waiting.may_send)();
        let mut waiting = self.waiting.lock();
        let Some(own) = waiting.remove(&ticket).filter(is_wanted) else { return Vec::new() };
        let mut bytes = own.message.as_ref().len();
        let mut batch = vec![own];
        while batch.len() < self.limits.batch_events
            && let Some(next) = waiting.first_entry()
        {
            let with_next = bytes.saturating_add(next.get().message.as_ref().len());
            if with_next > self.limits.batch_bytes {
                break;
            }
            if let Some(next) = Some(next.remove()).filter(is_wanted) {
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
        let (messages, attempts): (Vec<_>, Vec<_>) = batch.into_iter().map(|it| (it.message, it.outcome)).unzip();
        let outcomes = match self.guarded(|| self.sink.send(&messages)).await {
            Ok(outcomes) if outcomes.len() == messages.len() => outcomes,
            Ok(_) => vec![defect(); messages.len()],
            Err(outcome) => vec![outcome; messages.len()],
        };
        for (attempt, outcome) in attempts.into_iter().zip(outcomes) {
            // The attempt may have been dropped during the call.
            let _ = attempt.send(outcome);
        }
    }

    /// Contacts the service without an event. This takes no slot, so that it also answers while all calls hang.
    ///
    /// # Errors
    /// Fails with the outcome that an attempt would have.
    pub async fn check(&self) -> Result<String, AttemptOutcome> {
        self.guarded(|| self.sink.check()).await?
    }

    /// Runs a call of the sink. A timeout or a panic becomes an outcome.
    async fn guarded<'a, T>(&self, call: impl FnOnce() -> PortFuture<'a, T>) -> Result<T, AttemptOutcome> {
        let call = AssertUnwindSafe(async move { call().await }).catch_unwind();
        match tokio::time::timeout(self.limits.timeout, call).await {
            Ok(ended) => ended.map_err(|_| defect()),
            Err(_) => Err(self.limits.timed_out()),
        }
    }
}

/// The outcome of a defect in an adapter. It counts as an attempt, so that an event that always causes it ends as a dead
/// letter.
pub(crate) fn defect() -> AttemptOutcome {
    tracing::error!("an adapter panicked, or did not return one outcome per message");
    AttemptOutcome::failed(DeadLetterCode::InternalError, "internal error; see the node's log".to_owned())
}

#[cfg(test)]
mod tests;
