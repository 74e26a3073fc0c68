//! Runs streams through the middleware stages when they open, and rechecks them while they are open.
//!
//! A handler cannot proceed without a permit. It receives either a [`StreamPermit`] or an [`OpeningStream`]. The latter
//! becomes an [`OpenStream`] once the first request, which names the resource, is authorized. Every later request is
//! authenticated, authorized and validated like a unary call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use opentelemetry::KeyValue;
use tokio::time::Sleep;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::shares::Lease;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::{Access, RequiresPermissions, StreamPermissions, required};

use crate::audit::{self, CallAudit};
use crate::limits::BUSY_RETRY_MS;
use crate::stack::authenticated::Authenticated;
use crate::stack::authorized::Authorized;
use crate::stack::call::Call;
use crate::stack::incoming::{ClientInfo, Incoming, RequestStream, ResponseStream};
use crate::stack::stream_slots::StreamSlot;
use crate::stack::{Stack, shutting_down};

/// An authorized stream's permit, slot and deadline.
pub struct StreamPermit {
    // Must be dropped before the permit, which keeps the slot's connection key alive.
    _slots: (StreamSlot, Lease),
    permit: Authorized,
    stack: Arc<Stack>,
    /// The caller's deadline, or a time decades away if there is none.
    end: Pin<Box<Sleep>>,
}

impl StreamPermit {
    /// Returns the permit that authorized the stream.
    #[must_use]
    pub const fn permit(&self) -> &Authorized {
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
        deadline_exceeded()
    }
}

pub(super) fn deadline_exceeded() -> Refusal {
    Refusal::new(Reason::DeadlineExceeded, "the stream's deadline passed")
}

/// An authenticated bidirectional stream that is waiting for its first request.
pub struct OpeningStream<Q> {
    admitted: AuthenticatedStream,
    stack: Arc<Stack>,
    requests: RequestStream<Q>,
}

/// An authenticated stream.
pub(super) struct AuthenticatedStream {
    pub(super) audit: Arc<CallAudit>,
    pub(super) authenticated: Authenticated,
    /// The caller's deadline, or a time decades away if there is none.
    pub(super) end: Pin<Box<Sleep>>,
    connection: usize,
}

impl<Q: OperationRequest> OpeningStream<Q> {
    /// Waits for the first request and authorizes the stream. Returns `None` if no request arrives within `limit`.
    ///
    /// # Errors
    /// Fails like [`OpenStream::next`], or with [`Reason::LimitExceeded`] or [`Reason::Overloaded`] if too many streams are
    /// open.
    pub async fn first<F, T>(
        mut self,
        limit: Duration,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
    ) -> Result<Option<(OpenStream<Q>, T)>, Refusal>
    where
        Q: RequiresPermissions<F>,
    {
        let request = tokio::select! {
            request = self.requests.next() => request?,
            () = tokio::time::sleep(limit) => None,
            () = &mut self.admitted.end => return Err(deadline_exceeded()),
        };
        self.admitted.authenticated.recheck(&self.stack.tls, self.stack.clock.wall())?;
        let nothing = Q::default();
        let AuthenticatedStream { audit, authenticated, end, connection } = self.admitted;
        let permit = audit.enter(|| {
            let request = request.as_ref().unwrap_or(&nothing);
            audit::note_parameters(request);
            Authorized::authorize(authenticated, &|scope| required(request, scope), &self.stack.authority)
        })?;
        let Some(request) = request else { return Ok(None) };
        let asked = check(&permit, request)?;
        let held = self.stack.hold(Q::OPERATION, permit, end, connection)?;
        audit.succeed(None);
        audit.durable().await?;
        Ok(Some((OpenStream { held, audit, requests: self.requests }, asked)))
    }
}

/// An authorized bidirectional stream.
pub struct OpenStream<Q> {
    audit: Arc<CallAudit>,
    held: StreamPermit,
    requests: RequestStream<Q>,
}

impl<Q: OperationRequest> OpenStream<Q> {
    /// Returns the permit that authorized the stream.
    #[must_use]
    pub const fn permit(&self) -> &Authorized {
        self.held.permit()
    }

    /// Authorizes one operation on the stream's resource, and starts its audit record.
    pub fn begin(&self, operation: Operation) -> Result<Arc<CallAudit>, Refusal> {
        let (audit, permit) = (Arc::clone(&self.audit).begin(operation), self.permit());
        let access = Access::to(operation.action(), permit.opened_on().clone());
        let mut allowed = audit.admit(operation).and_then(|()| audit.enter(|| permit.authorize_next(&access)));
        if let Err(refusal) = &mut allowed {
            audit.refuse(refusal);
        }
        allowed.map(|()| audit)
    }

    /// See [`StreamPermit::recheck`].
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
    pub async fn next<F, T>(
        &mut self,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
    ) -> Result<Option<T>, Refusal>
    where
        Q: StreamPermissions<F>,
    {
        let request = tokio::select! {
            request = self.requests.next() => request?,
            refusal = self.held.ended() => return Err(refusal),
        };
        self.recheck()?;
        let Some(request) = request else { return Ok(None) };
        let permit = self.held.permit();
        self.audit.enter(|| permit.authorize_next(&request.later(permit.opened_on())))?;
        check(permit, request).map(Some)
    }
}

/// Returns the error that ends a stream when its connection drains, asking the client to reconnect.
pub(super) fn connection_draining() -> Refusal {
    let retry = Duration::from_millis(BUSY_RETRY_MS);
    Refusal::new(Reason::Draining, "the server is closing this connection: reconnect and open the stream again")
        .with_retry_after(retry)
}

impl Stack {
    /// Runs the stall detector, which aborts connections whose client has stopped reading.
    pub(crate) async fn abort_stalled(&self) {
        self.stalls.watch(&*self.clock, || self.is_draining()).await;
    }

    /// Authenticates a bidirectional stream. `handle` must get the first request authorized and returns the responses;
    /// the first error ends the stream.
    ///
    /// # Errors
    /// Fails if the stream is not admitted.
    pub fn stream<Q, A, S>(
        self: &Arc<Self>,
        incoming: Incoming<RequestStream<Q>>,
        handle: impl FnOnce(OpeningStream<Q>) -> S,
    ) -> Result<ResponseStream<A>, Refusal>
    where
        Q: OperationRequest,
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let (incoming, requests) = incoming.split();
        self.monitor_stream(Q::OPERATION, incoming, |incoming| {
            let admitted = self.admit(Q::OPERATION, incoming)?;
            Ok(handle(OpeningStream { admitted, stack: Arc::clone(self), requests }))
        })
    }

    /// Runs a server-streaming call through all stages. `check` validates the request and `handle` returns the
    /// responses; the first error ends the stream.
    ///
    /// # Errors
    /// Fails if a stage or the handler rejects the call.
    pub fn server_stream<F, Q, T, A, S>(
        self: &Arc<Self>,
        incoming: Incoming<Q>,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
        handle: impl FnOnce(StreamPermit, T) -> Result<S, Refusal>,
    ) -> Result<ResponseStream<A>, Refusal>
    where
        Q: RequiresPermissions<F>,
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let (incoming, request) = incoming.split();
        self.monitor_stream(Q::OPERATION, incoming, |incoming| {
            let AuthenticatedStream { audit, authenticated, end, connection } = self.admit(Q::OPERATION, incoming)?;
            audit::note_parameters(&request);
            let permit = Authorized::authorize(authenticated, &|scope| required(&request, scope), &self.authority)?;
            let asked = check(&permit, request)?;
            // The listener waits until this record is durable.
            handle(self.hold(Q::OPERATION, permit, end, connection)?, asked).inspect(|_| audit.succeed(None))
        })
    }

    pub(super) fn monitor_stream<A, S>(
        self: &Arc<Self>,
        operation: Operation,
        incoming: Incoming<()>,
        open: impl FnOnce(Incoming<()>) -> Result<S, Refusal>,
    ) -> Result<ResponseStream<A>, Refusal>
    where
        S: Stream<Item = Result<A, Refusal>> + Send + 'static,
        A: Send + 'static,
    {
        let ClientInfo { abort, drain, .. } = incoming.caller.clone();
        // If the client just disconnects, the outcome is recorded as cancelled.
        let mut ending = StreamMetricsGuard::new(self, operation);
        let audit = audit::begin(operation)?;
        let responses = match audit.enter(|| open(incoming)) {
            Ok(responses) => responses,
            Err(mut refusal) => {
                audit.refuse(&mut refusal);
                ending.with(refusal.reason.name());
                return Err(refusal);
            }
        };
        let (clock, pulse) = (Arc::clone(&self.clock), self.stalls.register(operation, abort, self.clock.boot()));
        let mut responses = Box::pin(responses.map(Some).chain(stream::iter([None])));
        let (mut retiring, mut over) = (Box::pin(drain.triggered()), false);
        let responses = stream::poll_fn(move |cx| {
            pulse.record_poll(clock.boot());
            if over {
                return Poll::Ready(None);
            }
            let answer = responses.as_mut().poll_next(cx);
            // Send responses that are ready before ending the stream.
            if answer.is_pending() && retiring.as_mut().poll(cx).is_ready() {
                over = true;
                return Poll::Ready(Some(Some(Err(connection_draining()))));
            }
            answer
        });
        let responses = responses.filter_map(move |mut answer| {
            let mut refused = None;
            match &mut answer {
                Some(Ok(_)) => {}
                Some(Err(refusal)) => {
                    ending.with(refusal.reason.name());
                    audit.refuse(refusal);
                    refused = Some(Arc::clone(&audit));
                }
                None => ending.with("OK"),
            }
            async move {
                if let Some(audit) = refused
                    && let Err(refusal) = audit.durable().await
                {
                    return Some(Err(refusal));
                }
                answer
            }
        });
        Ok(Box::pin(responses))
    }

    /// Runs the stages that do not need the request message.
    pub(super) fn admit(&self, operation: Operation, incoming: Incoming<()>) -> Result<AuthenticatedStream, Refusal> {
        let call = Call::open(operation, incoming)?;
        if *self.draining.borrow() {
            return Err(shutting_down());
        }
        let connection = call.client().peer.as_ref().map_or(0, |peer| Arc::as_ptr(peer).addr());
        let end = Box::pin(tokio::time::sleep(call.limit()));
        let authenticated = self.authenticate(call)?;
        self.check_caller_rate(&authenticated)?;
        let audit = audit::required()?;
        audit.admit(operation)?;
        if let Some(account) = authenticated.principal().account(&self.authority.view().iam) {
            audit.admit_account(account, None).inspect_err(|_| self.authority.note_caller(&authenticated))?;
        }
        Ok(AuthenticatedStream { audit, authenticated, end, connection })
    }

    /// Reserves a stream slot. This comes last, so that unauthorized callers cannot use up slots.
    fn hold(
        self: &Arc<Self>,
        operation: Operation,
        permit: Authorized,
        end: Pin<Box<Sleep>>,
        connection: usize,
    ) -> Result<StreamPermit, Refusal> {
        let slots = (self.slots.take(connection)?, self.account_slot(operation, &permit)?);
        Ok(StreamPermit { _slots: slots, permit, stack: Arc::clone(self), end })
    }
}

/// Tracks an open stream in the metrics and records its outcome on drop.
struct StreamMetricsGuard {
    stack: Arc<Stack>,
    operation: Operation,
    outcome: &'static str,
}

impl StreamMetricsGuard {
    fn new(stack: &Arc<Stack>, operation: Operation) -> Self {
        stack.streams.add(1, &[KeyValue::new("operation", operation.name())]);
        Self { stack: Arc::clone(stack), operation, outcome: Reason::Cancelled.name() }
    }

    const fn with(&mut self, outcome: &'static str) {
        self.outcome = outcome;
    }
}

impl Drop for StreamMetricsGuard {
    fn drop(&mut self) {
        let Self { operation, outcome, .. } = self;
        let labels = [KeyValue::new("operation", operation.name()), KeyValue::new("outcome", *outcome)];
        self.stack.streams.add(-1, &labels[..1]);
        self.stack.calls.add(1, &labels);
        tracing::debug!(operation = operation.name(), outcome, "stream");
    }
}
