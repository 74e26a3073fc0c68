//! Runs a call with one request and one response through the stages.
//!
//! The stages are compiled once. They reach an operation's own types only through [`UnaryCall`].

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use opentelemetry::KeyValue;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::ambient::PortFuture;
use bascule_permissions::operation::{AnyMessage, Operation, OperationRequest};
use bascule_permissions::{Accesses, RequestScope, RequiresPermissions, required};

use crate::audit::{self, CallAudit};
use crate::errors;
use crate::limits::BUSY_RETRY_MS;
use crate::ports::metrics::PutCall;
use crate::stack::{Authorized, Call, Incoming, Stack, Validated, feature_lag, secret_guard, shutting_down};

/// The pending response to a request of any type.
pub(crate) type AnyAnswer<'a> = PortFuture<'a, Result<Box<dyn AnyMessage>, Refusal>>;

/// The pending response to a request of type `Q`.
#[must_use = "the call runs only when it is awaited"]
pub struct Answer<'a, Q> {
    response: AnyAnswer<'a>,
    request_type: PhantomData<fn() -> Q>,
}

impl<'a, Q> Answer<'a, Q> {
    pub(crate) fn new(response: AnyAnswer<'a>) -> Self {
        Self { response, request_type: PhantomData }
    }

    /// For a transport that only encodes the response.
    pub(crate) fn into_any(self) -> AnyAnswer<'a> {
        self.response
    }
}

impl<Q: OperationRequest> Future for Answer<'_, Q> {
    type Output = Result<Q::Response, Refusal>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let response: Box<dyn Any> = ready!(self.response.as_mut().poll(cx))?;
        Poll::Ready(match response.downcast() {
            Ok(response) => Ok(*response),
            Err(_) => Err(errors::internal("the handler returned a response of another type")),
        })
    }
}

/// A request with its validation and its handler.
trait UnaryCall<'a>: Send {
    fn request(&self) -> &dyn AnyMessage;

    fn accesses(&self, scope: &RequestScope) -> Accesses;

    /// Validates the request. The handler starts when the result is awaited.
    fn validate(self: Box<Self>, permit: Authorized) -> Result<AnyAnswer<'a>, Refusal>;
}

struct TypedCall<Q, C, H> {
    request: Q,
    accesses: fn(&Q, &RequestScope) -> Accesses,
    check: C,
    handle: H,
}

impl<'a, Q, C, T, H, W> UnaryCall<'a> for TypedCall<Q, C, H>
where
    Q: OperationRequest,
    C: FnOnce(&Authorized, Q) -> Result<T, Refusal> + Send,
    T: Send + 'a,
    H: FnOnce(Validated<T>) -> W + Send + 'a,
    W: Future<Output = Result<Q::Response, Refusal>> + Send + 'a,
{
    fn request(&self) -> &dyn AnyMessage {
        &self.request
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        (self.accesses)(&self.request, scope)
    }

    fn validate(self: Box<Self>, permit: Authorized) -> Result<AnyAnswer<'a>, Refusal> {
        let Self { request, check, handle, .. } = *self;
        let validated = Validated::validate(permit, request, check)?;
        Ok(Box::pin(async move { Ok(Box::new(handle(validated).await?) as Box<dyn AnyMessage>) }))
    }
}

impl Stack {
    /// Runs a call through all stages. `check` validates the request and `handle` executes it.
    pub fn run<'a, F, Q, T, W>(
        &'a self,
        incoming: Incoming<Q>,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal> + Send + 'a,
        handle: impl FnOnce(Validated<T>) -> W + Send + 'a,
    ) -> Answer<'a, Q>
    where
        Q: RequiresPermissions<F>,
        T: Send + 'a,
        W: Future<Output = Result<Q::Response, Refusal>> + Send + 'a,
    {
        let (incoming, request) = incoming.split();
        let call = TypedCall { request, accesses: required::<F, Q>, check, handle };
        Answer::new(self.run_and_record(Q::OPERATION, incoming, Box::new(call)))
    }

    fn run_and_record<'a>(
        &'a self,
        operation: Operation,
        incoming: Incoming<()>,
        unary: Box<dyn UnaryCall<'a> + 'a>,
    ) -> AnyAnswer<'a> {
        Box::pin(async move {
            let began = self.clock.boot();
            let audit = audit::begin(operation)?;
            let mut put = None;
            let mut result = audit.scope(self.stages(&audit, operation, incoming, unary, &mut put)).await;
            if let Err(refusal) = &mut result {
                feature_lag::confirm(&*self.cluster, refusal).await;
                self.majority.explain(refusal, self.clock.boot()).await;
            }
            audit.finish(result.as_mut().map(|response| &**response as &dyn Any));
            if let Err(refusal) = audit.durable().await {
                result = Err(refusal);
            }
            let took_ms = self.clock.boot().since(began);
            if let Some(put) = put {
                self.count_put(PutCall { took_ms, ..put }, result.as_ref().map(|response| &**response as &dyn Any));
            }
            let outcome = result.as_ref().err().map_or("OK", |refusal| refusal.reason.name());
            let labels = [KeyValue::new("operation", operation.name()), KeyValue::new("outcome", outcome)];
            self.calls.add(1, &labels);
            self.durations.record(took_ms as f64 / 1_000.0, &labels[..1]);
            tracing::debug!(operation = operation.name(), outcome, took_ms, "call");
            result
        })
    }

    async fn stages<'a>(
        &self,
        audit: &CallAudit,
        operation: Operation,
        incoming: Incoming<()>,
        unary: Box<dyn UnaryCall<'a> + 'a>,
        put: &mut Option<PutCall>,
    ) -> Result<Box<dyn AnyMessage>, Refusal> {
        let call = Call::accept(operation, incoming)?;
        if *self.draining.borrow() {
            return Err(shutting_down());
        }
        if let Ok(Some(token)) = call.token() {
            crate::session_record::await_record(&self.sessions, token).await;
        }
        let is_receive = operation == Operation::ReceiveMessage;
        let Ok(_open) = (!is_receive).then(|| self.open.try_acquire()).transpose() else {
            let retry = Duration::from_millis(BUSY_RETRY_MS);
            return Err(Refusal::new(Reason::Overloaded, "this node is handling too many calls; try again shortly")
                .with_retry_after(retry));
        };
        let limit = call.limit();
        let authenticated = self.authenticate(call)?;
        *put = self.put_call(&authenticated, unary.request());
        self.check_caller_rate(&authenticated)?;
        audit.admit(operation)?;
        let admitted = self.admit_put(operation, &authenticated, unary.request())?;
        audit::note_parameters(unary.request());
        let permit = Authorized::authorize(authenticated, &|scope| unary.accesses(scope), &self.authority)?;
        audit.admit_account(permit.caller_account(), Some(unary.request()))?;
        let _slot = if is_receive { Some(self.account_slot(operation, &permit)?) } else { self.call_slot(&permit)? };
        if let Some(put) = &admitted {
            put.check_lag(self.lag())?;
            self.check_put_rate(&permit, unary.request())?;
        }
        let is_stored = |value: &str| secret_guard::is_stored(&self.authority.view(), permit.opened_on(), value);
        secret_guard::check(operation, unary.request(), is_stored)?;
        let handler = unary.validate(permit)?;
        audit.before_handler(operation).await?;
        tokio::time::timeout(limit, audit.unless_suspended(operation, handler)).await.unwrap_or_else(|_| {
            let message = format!("the call's deadline of {} ms passed", limit.as_millis());
            Err(Refusal::new(Reason::DeadlineExceeded, message))
        })
    }
}
