//! Runs streams through the middleware stages when they open, and rechecks them while they are open.
//!
//! A handler receives either a [`Held`], or an [`Opening`] that becomes an [`Opened`] once the first request is
//! authorized, so it cannot proceed without a permit. The first request names the stream's resource. Every later
//! request is authenticated, authorized and validated like a unary call.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use opentelemetry::KeyValue;
use tokio::time::Sleep;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::limits::BUSY_RETRY_MS;
use crate::operation::Operation;
use crate::stack::access::{Asks, Settles};
use crate::stack::call::Call;
use crate::stack::incoming::{Answers, Caller, Incoming, Requests};
use crate::stack::known::Known;
use crate::stack::permitted::Permitted;
use crate::stack::places::Place;
use crate::stack::{Stack, about_to_stop};

/// An authorized stream's permit, slot and deadline.
pub struct Held {
    // Must be dropped before the permit, which keeps the slot's connection key alive.
    _place: Place,
    permit: Permitted,
    stack: Arc<Stack>,
    /// The caller's deadline, or a time decades away if there is none.
    end: Pin<Box<Sleep>>,
}

impl Held {
    /// The permit with which it was opened.
    #[must_use]
    pub const fn permit(&self) -> &Permitted {
        &self.permit
    }

    /// Authenticates and authorizes the caller again.
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub fn recheck(&self) -> Result<(), Refusal> {
        self.permit.recheck(&self.stack.tls)
    }

    /// Returns [`Reason::DeadlineExceeded`] once the caller's deadline has passed.
    pub async fn ended(&mut self) -> Refusal {
        (&mut self.end).await;
        too_late()
    }
}

fn too_late() -> Refusal {
    Refusal::new(Reason::DeadlineExceeded, "the stream's deadline passed")
}

/// An authenticated bidirectional stream that is waiting for its first request.
pub struct Opening<Q> {
    admitted: Admitted,
    stack: Arc<Stack>,
    requests: Requests<Q>,
}

/// An authenticated stream.
struct Admitted {
    known: Known,
    /// The caller's deadline, or a time decades away if there is none.
    end: Pin<Box<Sleep>>,
    connection: usize,
}

impl<Q: Asks + Default> Opening<Q> {
    /// Waits for the first request and authorizes the stream. Returns `None` if no request arrives within `limit`.
    ///
    /// # Errors
    /// Fails like [`Opened::next`], or with [`Reason::LimitExceeded`] or [`Reason::Overloaded`] if too many streams are
    /// open.
    pub async fn first<T>(
        mut self,
        limit: Duration,
        check: impl FnOnce(&Permitted, Q) -> Result<T, Refusal>,
    ) -> Result<Option<(Opened<Q>, T)>, Refusal> {
        let request = tokio::select! {
            request = self.requests.next() => request?,
            () = tokio::time::sleep(limit) => None,
            () = &mut self.admitted.end => return Err(too_late()),
        };
        self.admitted.known.recheck(&self.stack.tls, self.stack.clock.wall())?;
        let nothing = Q::default();
        let Admitted { known, end, connection } = self.admitted;
        let permit = Permitted::authorise(known, request.as_ref().unwrap_or(&nothing), &self.stack.authority)?;
        let Some(request) = request else { return Ok(None) };
        let asked = check(&permit, request)?;
        let held = self.stack.hold(permit, end, connection)?;
        Ok(Some((Opened { held, requests: self.requests }, asked)))
    }
}

/// An authorized bidirectional stream.
pub struct Opened<Q> {
    held: Held,
    requests: Requests<Q>,
}

impl<Q: Settles> Opened<Q> {
    /// The permit with which it was opened.
    #[must_use]
    pub const fn permit(&self) -> &Permitted {
        self.held.permit()
    }

    /// See [`Held::recheck`].
    ///
    /// # Errors
    /// Fails if the caller is no longer authenticated or authorized.
    pub fn recheck(&self) -> Result<(), Refusal> {
        self.held.recheck()
    }

    /// Returns the next validated request, or `None` once the client has closed its side. Cancel safe.
    ///
    /// # Errors
    /// Fails if authentication or authorization fails, `check` rejects the request, the message is malformed or too
    /// large, the deadline passes, or the client disconnects.
    pub async fn next<T>(
        &mut self,
        check: impl FnOnce(&Permitted, Q) -> Result<T, Refusal>,
    ) -> Result<Option<T>, Refusal> {
        let request = tokio::select! {
            request = self.requests.next() => request?,
            refusal = self.held.ended() => return Err(refusal),
        };
        self.recheck()?;
        let Some(request) = request else { return Ok(None) };
        let permit = self.held.permit();
        permit.also(&request.later(permit.opened_on()))?;
        check(permit, request).map(Some)
    }
}

/// Returns the error that ends a stream when its connection drains, asking the client to reconnect.
fn retired() -> Refusal {
    let retry = Duration::from_millis(BUSY_RETRY_MS);
    Refusal::new(Reason::Draining, "the server is closing this connection: reconnect and open the stream again")
        .with_retry_after(retry)
}

impl Stack {
    /// Runs the stall detector, which aborts connections whose client has stopped reading.
    pub(crate) async fn cut_stalled(&self) {
        self.stalls.watch(&*self.clock, || self.is_draining()).await;
    }

    /// Authenticates a bidirectional stream. `handle` must get the first request authorized and returns the responses;
    /// the first error ends the stream.
    ///
    /// # Errors
    /// Fails if the stream is not admitted.
    pub fn stream<Q, A, S>(
        self: &Arc<Self>,
        incoming: Incoming<Requests<Q>>,
        handle: impl FnOnce(Opening<Q>) -> S,
    ) -> Result<Answers<A>, Refusal>
    where
        Q: Asks,
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let (incoming, requests) = incoming.split();
        self.answered(Q::OPERATION, incoming, |incoming| {
            let admitted = self.admit(Q::OPERATION, incoming)?;
            Ok(handle(Opening { admitted, stack: Arc::clone(self), requests }))
        })
    }

    /// Runs a server-streaming call through all stages. `check` validates the request and `handle` returns the
    /// responses; the first error ends the stream.
    ///
    /// # Errors
    /// Fails if a stage or the handler rejects the call.
    pub fn follow<Q, T, A, S>(
        self: &Arc<Self>,
        incoming: Incoming<Q>,
        check: impl FnOnce(&Permitted, Q) -> Result<T, Refusal>,
        handle: impl FnOnce(Held, T) -> Result<S, Refusal>,
    ) -> Result<Answers<A>, Refusal>
    where
        Q: Asks,
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let (incoming, request) = incoming.split();
        self.answered(Q::OPERATION, incoming, |incoming| {
            let Admitted { known, end, connection } = self.admit(Q::OPERATION, incoming)?;
            let permit = Permitted::authorise(known, &request, &self.authority)?;
            let asked = check(&permit, request)?;
            handle(self.hold(permit, end, connection)?, asked)
        })
    }

    fn answered<A, S>(
        self: &Arc<Self>,
        operation: Operation,
        incoming: Incoming<()>,
        open: impl FnOnce(Incoming<()>) -> Result<S, Refusal>,
    ) -> Result<Answers<A>, Refusal>
    where
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let Caller { cut, retire, .. } = incoming.caller.clone();
        // If the client just disconnects, the outcome is recorded as cancelled.
        let mut ending = Ending::new(self, operation);
        let answers = match open(incoming) {
            Ok(answers) => answers,
            Err(refusal) => {
                ending.with(refusal.reason.name());
                return Err(refusal);
            }
        };
        let (clock, pulse) = (Arc::clone(&self.clock), self.stalls.pulse(operation, cut, self.clock.boot()));
        let mut answers = Box::pin(answers.map(Some).chain(stream::iter([None])));
        let (mut retiring, mut over) = (Box::pin(retire.asked()), false);
        let answers = stream::poll_fn(move |cx| {
            pulse.beat(clock.boot());
            if over {
                return Poll::Ready(None);
            }
            let answer = answers.as_mut().poll_next(cx);
            // Send responses that are ready before ending the stream.
            if answer.is_pending() && retiring.as_mut().poll(cx).is_ready() {
                over = true;
                return Poll::Ready(Some(Some(Err(retired()))));
            }
            answer
        });
        let answers = answers.filter_map(move |answer| {
            match &answer {
                Some(Ok(_)) => {}
                Some(Err(refusal)) => ending.with(refusal.reason.name()),
                None => ending.with("OK"),
            }
            ready(answer)
        });
        Ok(Box::pin(answers))
    }

    /// Runs the stages that do not need the request message.
    fn admit(&self, operation: Operation, incoming: Incoming<()>) -> Result<Admitted, Refusal> {
        let call = Call::open(operation, incoming)?;
        if *self.draining.borrow() {
            return Err(about_to_stop());
        }
        let (end, connection) = (Box::pin(tokio::time::sleep(call.limit())), Arc::as_ptr(call.peer()).addr());
        let known = self.known(call)?;
        self.paced(&known)?;
        Ok(Admitted { known, end, connection })
    }

    /// Reserves a stream slot. This comes last, so that unauthorized callers cannot use up slots.
    fn hold(self: &Arc<Self>, permit: Permitted, end: Pin<Box<Sleep>>, connection: usize) -> Result<Held, Refusal> {
        let place = self.places.take(connection)?;
        Ok(Held { _place: place, permit, stack: Arc::clone(self), end })
    }
}

/// Tracks an open stream in the metrics and records its outcome on drop.
struct Ending {
    stack: Arc<Stack>,
    operation: Operation,
    outcome: &'static str,
}

impl Ending {
    fn new(stack: &Arc<Stack>, operation: Operation) -> Self {
        stack.streams.add(1, &[KeyValue::new("operation", operation.name())]);
        Self { stack: Arc::clone(stack), operation, outcome: Reason::Cancelled.name() }
    }

    const fn with(&mut self, outcome: &'static str) {
        self.outcome = outcome;
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        let Self { operation, outcome, .. } = self;
        let labels = [KeyValue::new("operation", operation.name()), KeyValue::new("outcome", *outcome)];
        self.stack.streams.add(-1, &labels[..1]);
        self.stack.calls.add(1, &labels);
        tracing::debug!(operation = operation.name(), outcome, "stream");
    }
}
