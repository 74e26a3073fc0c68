//! Streams whose messages are separate calls. Each message passes through the whole stack on its own.
//!
//! A message that was started always gets its response before the stream ends, so clients can safely resend the others.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::shares::Lease;
use bascule_permissions::operation::Operation;
use bascule_permissions::{RequiresPermissions, required};

use crate::limits::{
    PUT_STREAM_CHECK_INTERVAL_MS, PUT_STREAM_IDLE_MS, PUT_STREAM_LIMIT_CALLS, STALL_CHECK_INTERVAL_MS,
};
use crate::listener::DrainSignal;
use crate::stack::authenticated::Authenticated;
use crate::stack::authorized::Authorized;
use crate::stack::incoming::{Incoming, RequestStream, ResponseStream};
use crate::stack::streams::{AuthenticatedStream, connection_draining, deadline_exceeded};
use crate::stack::{Stack, shutting_down};

type Responses<A> = mpsc::Sender<Result<A, Refusal>>;

impl Stack {
    /// Opens a stream of calls. `call` gets each message with the stream's credentials and must run it through the
    /// stack.
    ///
    /// # Errors
    /// Fails if the stream is not admitted.
    pub fn call_stream<F, Q, A, W>(
        self: &Arc<Self>,
        incoming: Incoming<RequestStream<Q>>,
        spawn: &dyn Spawn,
        call: impl Fn(Incoming<Q>) -> W + Send + Sync + 'static,
    ) -> Result<ResponseStream<A>, Refusal>
    where
        F: 'static,
        Q: RequiresPermissions<F>,
        A: Send + 'static,
        W: Future<Output = A> + Send + 'static,
    {
        let (credentials, requests) = incoming.split();
        // The monitor would end a draining stream at once, without the responses of running calls.
        let mut monitored = credentials.with(());
        monitored.caller.drain = DrainSignal::default();
        self.monitor_stream(Q::OPERATION, monitored, |_| {
            let admitted = self.admit(Q::OPERATION, credentials.with(()))?;
            let (stack, (responses, mut unread)) = (Arc::clone(self), mpsc::channel(PUT_STREAM_LIMIT_CALLS));
            // In a task of their own, calls finish and free their resources even if the client stops reading.
            spawn.spawn(
                TaskKind::Call,
                Box::pin(async move {
                    let call = move |request| call(credentials.with(request));
                    if let Err(refusal) = stack.run_calls(admitted, requests, &responses, call).await {
                        // The client may be gone.
                        let _ = responses.send(Err(refusal)).await;
                    }
                }),
            );
            let mut wakeups = tokio::time::interval(Duration::from_millis(STALL_CHECK_INTERVAL_MS));
            Ok(stream::poll_fn(move |cx| {
                // Without a wakeup, the stall detector would take a slow call for a client that has stopped reading.
                while wakeups.poll_tick(cx).is_ready() {}
                unread.poll_recv(cx)
            }))
        })
    }

    async fn run_calls<F, Q: RequiresPermissions<F>, A, W: Future<Output = A>>(
        &self,
        AuthenticatedStream { audit, authenticated, end, .. }: AuthenticatedStream,
        mut requests: RequestStream<Q>,
        responses: &Responses<A>,
        call: impl Fn(Q) -> W,
    ) -> Result<(), Refusal> {
        let connection_drains = authenticated.call().draining();
        let mut stopped = pin!(async {
            tokio::select! {
                () = end => deadline_exceeded(),
                () = connection_drains => connection_draining(),
                () = self.drained() => shutting_down(),
            }
        });
        let mut next = tokio::select! {
            request = requests.next() => request?,
            refusal = &mut stopped => return Err(refusal),
            () = tokio::time::sleep(Duration::from_millis(PUT_STREAM_IDLE_MS)) => return Err(idle()),
        };
        let (permit, _slot) =
            audit.enter(|| self.authorize_first(authenticated, next.as_ref().unwrap_or(&Q::default())))?;
        audit.succeed(None);
        if next.is_none() {
            return Ok(());
        }
        let mut checks = tokio::time::interval(Duration::from_millis(PUT_STREAM_CHECK_INTERVAL_MS));
        let (mut running, mut idle_ms) = (FuturesUnordered::new(), 0);
        let outcome = loop {
            tokio::select! {
                biased;
                Some(()) = running.next() => {}
                refusal = &mut stopped => break Err(refusal),
                _ = checks.tick() => match permit.reauthorize() {
                    Ok(()) if idle_ms >= PUT_STREAM_IDLE_MS => break Err(idle()),
                    Ok(()) => idle_ms += PUT_STREAM_CHECK_INTERVAL_MS,
                    Err(refusal) => break Err(refusal),
                },
                // Reserving room for the response limits running calls and unread responses together.
                room = responses.reserve(), if next.is_some() => {
                    let (Ok(room), Some(request)) = (room, next.take()) else { break Ok(()) };
                    let response = audit.next_call().scope(call(request));
                    running.push(response.map(move |response| room.send(Ok(response))));
                    idle_ms = 0;
                }
                request = requests.next(), if next.is_none() => match request {
                    Ok(Some(request)) => next = Some(request),
                    ended => break ended.map(drop),
                },
            }
        };
        while running.next().await.is_some() {}
        outcome
    }

    /// Authorizes the first message before taking a slot, so that unauthorized callers cannot use up the slots.
    fn authorize_first<F>(
        &self,
        authenticated: Authenticated,
        request: &impl RequiresPermissions<F>,
    ) -> Result<(Authorized, Lease), Refusal> {
        authenticated.recheck(&self.tls, self.clock.wall())?;
        let permit = Authorized::authorize(authenticated, &|scope| required(request, scope), &self.authority)?;
        let slot = self.account_slot(Operation::StreamEvents, &permit)?;
        Ok((permit, slot))
    }
}

fn idle() -> Refusal {
    let message = format!("the stream was idle for {} seconds; open a new one", PUT_STREAM_IDLE_MS / 1_000);
    Refusal::new(Reason::DeadlineExceeded, message)
}
