//! The middleware stack, which authenticates, authorizes and validates every request before its handler runs.
//!
//! In: a request with its client certificate.
//! Out: the handler's response or the first failing stage's error; an audit record, a log line and a metric per call.
//! Never: skipping a stage. Each stage's constructor takes the previous stage's output, so the compiler enforces the
//! order.
//!
//! The deadline and authentication come first, so that no work is unbounded or done for unknown clients. Authorization
//! precedes validation, so that errors reveal nothing to unauthorized callers: [`access`] lists the required
//! permissions and [`authorization`] checks them. Streams pass through the same stages in [`streams`].

mod access;
mod authenticated;
mod authorization;
mod authorized;
mod call;
mod call_streams;
mod incoming;
mod majority;
mod rate_limits;
pub(crate) mod secret_guard;
mod session;
mod signer;
mod stalled_streams;
mod stream_slots;
mod streams;
mod validated;

use std::any::Any;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Histogram, Meter, UpDownCounter};
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit, watch};

use bascule_api::json::ContractMessage;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::Clock;
use bascule_model::arn::Scope;
use bascule_pki::server::ServerTls;
use bascule_routing::view_store::ViewStore;
use bascule_statemachine::ports::cluster::Cluster;

use crate::audit::{self, Auditor, CallAudit};
use crate::limits::{BUSY_RETRY_MS, NODE_LIMIT_PUT_STREAMS, NODE_LIMIT_RECEIVES, SIMULATIONS_LIMIT_COUNT};
use crate::operation::Operation;
use crate::stack::authorization::RequestAuthorizer;
use crate::stack::majority::MajorityCheck;
use crate::stack::rate_limits::KeyedRateLimiter;
use crate::stack::stalled_streams::StallDetector;
use crate::stack::stream_slots::StreamSlots;

pub(crate) use access::resources;
pub use access::{Accesses, NamedResource, RequestScope, RequiresPermissions};
pub use authenticated::{Authenticated, AuthenticatedPrincipal};
pub use authorization::{PolicySimulation, SimulatedPrincipal};
pub use authorized::Authorized;
pub use call::Call;
pub use incoming::{ClientInfo, Incoming, RequestStream, ResponseStream};
pub use session::{Claims, SessionTokenError};
pub(crate) use signer::{Signer, Subject};
pub use streams::{OpenStream, OpeningStream, StreamPermit};
pub use validated::Validated;

/// Admission settings of the middleware stack.
#[derive(Debug, Clone)]
pub struct StackSettings {
    /// Records every call.
    pub auditor: Arc<Auditor>,
    /// The partition, region and account to use until the cluster is initialized.
    pub scope: Scope,
    /// Maximum concurrent calls. Further calls are rejected as overloaded.
    pub calls_limit: usize,
    /// Maximum calls per second for one certificate identity, including its sessions; 0 means unlimited.
    pub principal_calls_per_second: u32,
    /// Maximum events per second for one bus; 0 means unlimited.
    pub bus_events_per_second: u32,
}

/// The stack of one node; all listeners share it.
pub struct Stack {
    auditor: Arc<Auditor>,
    authority: Arc<RequestAuthorizer>,
    majority: MajorityCheck,
    tls: Arc<ServerTls>,
    sessions: Arc<SessionKeys>,
    clock: Arc<dyn Clock>,
    simulations: Semaphore,
    callers: KeyedRateLimiter<String>,
    buses: KeyedRateLimiter<String>,
    open: Semaphore,
    receives: Semaphore,
    put_streams: Semaphore,
    slots: Arc<StreamSlots>,
    stalls: Arc<StallDetector>,
    draining: watch::Sender<bool>,
    calls: Counter<u64>,
    durations: Histogram<f64>,
    streams: UpDownCounter<i64>,
}

impl Stack {
    /// A stack for the connections of `tls`.
    #[must_use]
    pub fn new(
        settings: &StackSettings,
        tls: Arc<ServerTls>,
        sessions: Arc<SessionKeys>,
        view_store: Arc<ViewStore>,
        cluster: Arc<dyn Cluster>,
        clock: Arc<dyn Clock>,
        meter: &Meter,
    ) -> Self {
        let calls = meter.u64_counter("bascule.calls").with_description("Calls by operation and outcome.").build();
        let durations = meter
            .f64_histogram("bascule.call.duration")
            .with_description("Time from accepting a call to sending its response.")
            .with_unit("s")
            .build();
        let streams = meter
            .i64_up_down_counter("bascule.streams")
            .with_description("Streams that are open, by operation.")
            .with_unit("{stream}")
            .build();
        // A metric is exported only once it has a value.
        calls.add(0, &[KeyValue::new("operation", Operation::PutEvents.name()), KeyValue::new("outcome", "OK")]);
        for operation in [Operation::Subscribe, Operation::TailEvents, Operation::StreamEvents] {
            streams.add(0, &[KeyValue::new("operation", operation.name())]);
        }
        let open = Semaphore::new(settings.calls_limit);
        Self {
            auditor: Arc::clone(&settings.auditor),
            majority: MajorityCheck::new(cluster, Arc::clone(&view_store)),
            authority: Arc::new(RequestAuthorizer::new(
                settings.scope.clone(),
                view_store,
                Arc::clone(&tls),
                Arc::clone(&clock),
            )),
            tls,
            sessions,
            clock,
            put_streams: Semaphore::new(NODE_LIMIT_PUT_STREAMS),
            receives: Semaphore::new(NODE_LIMIT_RECEIVES),
            simulations: Semaphore::new(SIMULATIONS_LIMIT_COUNT),
            callers: KeyedRateLimiter::new(settings.principal_calls_per_second),
            buses: KeyedRateLimiter::new(settings.bus_events_per_second),
            open,
            slots: Arc::default(),
            stalls: Arc::default(),
            draining: watch::Sender::new(false),
            calls,
            durations,
            streams,
        }
    }

    /// Returns the node's auditor.
    #[must_use]
    pub const fn auditor(&self) -> &Arc<Auditor> {
        &self.auditor
    }

    /// Waits for a simulation slot. Simulations use more CPU than any other call.
    pub(crate) async fn simulation_slot(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.simulations.acquire().await
    }

    /// Starts shutdown: all new calls are rejected.
    pub fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// Resolves when shutdown starts, so that waiting handlers can return early.
    pub async fn drained(&self) {
        // `self` owns the sender, so the wait cannot fail.
        let _ = self.draining.subscribe().wait_for(|draining| *draining).await;
    }

    /// Whether the node is about to stop.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        *self.draining.borrow()
    }

    /// Runs a call through all stages. `check` validates the request and `handle` executes it.
    ///
    /// # Errors
    /// Fails if a stage or the handler rejects the call.
    pub async fn run<Q, T, A, W>(
        &self,
        incoming: Incoming<Q>,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
        handle: impl FnOnce(Validated<T>) -> W,
    ) -> Result<A, Refusal>
    where
        Q: RequiresPermissions + ContractMessage + 'static,
        A: 'static,
        W: Future<Output = Result<A, Refusal>>,
    {
        let (operation, began) = (Q::OPERATION, self.clock.boot());
        let audit = audit::begin(operation)?;
        let mut result = audit.scope(self.stages(&audit, operation, incoming, check, handle)).await;
        if let Err(refusal) = &mut result {
            self.majority.explain(refusal, self.clock.boot()).await;
        }
        audit.finish(result.as_mut().map(|response| &*response as &dyn Any));
        if let Err(refusal) = audit.durable().await {
            result = Err(refusal);
        }
        let took_ms = self.clock.boot().since(began);
        let outcome = result.as_ref().err().map_or("OK", |refusal| refusal.reason.name());
        let labels = [KeyValue::new("operation", operation.name()), KeyValue::new("outcome", outcome)];
        self.calls.add(1, &labels);
        self.durations.record(took_ms as f64 / 1_000.0, &labels[..1]);
        tracing::debug!(operation = operation.name(), outcome, took_ms, "call");
        result
    }

    fn authenticate(&self, call: Call) -> Result<Authenticated, Refusal> {
        Authenticated::authenticate(call, &self.tls, &self.sessions, self.clock.wall())
    }

    /// Applies the per-caller rate limit. All sessions of a caller share it, because a caller can create many. It
    /// runs before authorization, because denials cost CPU too.
    fn check_caller_rate(&self, authenticated: &Authenticated) -> Result<(), Refusal> {
        self.check_rate(&authenticated.principal().to_string())
            .inspect_err(|_| self.authority.note_caller(authenticated))
    }

    pub(crate) fn check_rate(&self, caller: &str) -> Result<(), Refusal> {
        let taken = self.callers.take(caller.to_owned(), 1, self.clock.boot());
        taken.map_err(|wait| throttled("calls of one principal in a second", caller, wait))
    }

    /// Applies the rate limit of the bus with this ARN.
    ///
    /// # Errors
    /// Fails with [`Reason::Throttled`] if the limit is exceeded.
    pub(crate) fn check_bus_rate(&self, bus: &str, events: u32) -> Result<(), Refusal> {
        let taken = self.buses.take(bus.to_owned(), events, self.clock.boot());
        taken.map_err(|wait| throttled("events of one bus in a second", bus, wait))
    }

    async fn stages<Q, T, A, W>(
        &self,
        audit: &CallAudit,
        operation: Operation,
        incoming: Incoming<Q>,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
        handle: impl FnOnce(Validated<T>) -> W,
    ) -> Result<A, Refusal>
    where
        Q: RequiresPermissions + ContractMessage + 'static,
        W: Future<Output = Result<A, Refusal>>,
    {
        let (incoming, request) = incoming.split();
        let call = Call::accept(operation, incoming)?;
        if *self.draining.borrow() {
            return Err(shutting_down());
        }
        let slots = if operation == Operation::ReceiveMessage { &self.receives } else { &self.open };
        let Ok(_open) = slots.try_acquire() else {
            let retry = Duration::from_millis(BUSY_RETRY_MS);
            return Err(Refusal::new(Reason::Overloaded, "this node is handling too many calls; try again shortly")
                .with_retry_after(retry));
        };
        let limit = call.limit();
        let authenticated = self.authenticate(call)?;
        self.check_caller_rate(&authenticated)?;
        audit.admit(operation)?;
        audit::note_parameters(&request);
        let permit = Authorized::authorize(authenticated, &request, &self.authority)?;
        let is_stored = |value: &str| secret_guard::is_stored(&self.authority.view(), permit.opened_on(), value);
        secret_guard::check(operation, &request, is_stored)?;
        let validated = Validated::validate(permit, request, check)?;
        audit.before_handler(operation).await?;
        match tokio::time::timeout(limit, handle(validated)).await {
            Ok(answer) => answer,
            Err(_) => {
                let message = format!("the call's deadline of {} ms passed", limit.as_millis());
                Err(Refusal::new(Reason::DeadlineExceeded, message))
            }
        }
    }
}

fn throttled(limit: &str, whose: &str, wait: Duration) -> Refusal {
    let message = format!("`{whose}` has reached this node's rate limit `{limit}`; slow down and try again");
    Refusal::new(Reason::Throttled, message.clone()).with_quota(limit, message).with_retry_after(wait)
}

/// Returns the error for calls that arrive during shutdown.
pub(crate) fn shutting_down() -> Refusal {
    Refusal::new(Reason::Draining, "this node is shutting down; try another node")
}
