//! The middleware stack, which authenticates, authorizes and validates every request before its handler runs.
//!
//! In: a request with its client certificate.
//! Out: the handler's response or the first failing stage's error; an audit record, a log line and a metric per call.
//! Never: skipping a stage. Each stage's constructor takes the previous stage's output, so the compiler enforces the
//! order.
//!
//! The deadline and authentication come first, so that no work is unbounded or done for unknown clients. Authorization
//! precedes validation, so that errors reveal nothing to unauthorized callers: the crate `permissions` lists the required
//! ones, and [`authorization`] checks them. [`unary`] runs the stages for single calls, and
//! [`streams`] for streams.

mod account_slots;
mod admission;
pub mod authenticated;
pub mod authorization;
pub mod authorized;
mod aws_reference;
mod call;
mod call_streams;
mod feature_lag;
pub mod flow_preview;
mod incoming;
mod majority;
mod put_calls;
pub(crate) mod secret_guard;
mod session;
mod signer;
mod stalled_streams;
mod stream_slots;
mod streams;
mod unary;
mod validated;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Histogram, Meter, UpDownCounter};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::Clock;
use bascule_model::arn::Scope;
use bascule_permissions::operation::Operation;
use bascule_pki::server::ServerTls;
use bascule_ports::cluster::Cluster;
use bascule_routing::put::EventPublisher;
use bascule_routing::rate_limits::{BusRates, KeyedRateLimiter};
use bascule_slots::{FairSlots, Slot};
use bascule_view::store::ViewStore;

use crate::audit::Auditor;
use crate::limits::SIMULATIONS_LIMIT_COUNT;
use crate::ports::metrics::MetricSource;
use crate::routes::Routes;
use crate::stack::account_slots::AccountSlots;
use crate::stack::admission::Admission;
use crate::stack::authorization::RequestAuthorizer;
use crate::stack::majority::MajorityCheck;
use crate::stack::stalled_streams::StallDetector;
use crate::stack::stream_slots::StreamSlots;

pub use authenticated::{Authenticated, AuthenticatedPrincipal};
pub use authorization::{PolicySimulation, SimulatedPrincipal};
pub use authorized::Authorized;
pub use aws_reference::AwsOperation;
pub use call::Call;
pub use incoming::{ClientInfo, Incoming, RequestStream, ResponseStream};
pub use session::{Claims, SessionTokenError};
pub(crate) use signer::{Signer, Subject};
pub use streams::{OpenStream, OpeningStream, StreamPermit};
pub use unary::Answer;
pub(crate) use unary::AnyAnswer;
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
    /// The rate limits of buses.
    pub bus_rates: Arc<BusRates>,
}

/// The stack of one node; all listeners share it.
pub struct Stack {
    auditor: Arc<Auditor>,
    authority: Arc<RequestAuthorizer>,
    cluster: Arc<dyn Cluster>,
    majority: MajorityCheck,
    tls: Arc<ServerTls>,
    sessions: Arc<SessionKeys>,
    clock: Arc<dyn Clock>,
    simulations: FairSlots,
    callers: KeyedRateLimiter<String>,
    buses: Arc<BusRates>,
    open: Semaphore,
    admission: Admission,
    account_slots: AccountSlots,
    slots: Arc<StreamSlots>,
    stalls: Arc<StallDetector>,
    draining: watch::Sender<bool>,
    calls: Counter<u64>,
    durations: Histogram<f64>,
    streams: UpDownCounter<i64>,
    metrics: OnceLock<Arc<dyn MetricSource>>,
    publisher: OnceLock<Weak<EventPublisher>>,
    /// Weak, because the handlers own the stack.
    pub(crate) routes: Mutex<Weak<Routes>>,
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
        let calls = meter.u64_counter("bascule.calls").with_description("Calls, by `operation` and `outcome`.").build();
        let durations = meter
            .f64_histogram("bascule.call.duration")
            .with_description("Time from accepting a call to sending its response, by `operation`.")
            .with_unit("s")
            .build();
        let streams = meter
            .i64_up_down_counter("bascule.streams")
            .with_description("Open streams, by `operation`.")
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
            cluster: Arc::clone(&cluster),
            majority: MajorityCheck::new(cluster, Arc::clone(&view_store)),
            authority: Arc::new(RequestAuthorizer::new(
                settings.scope.clone(),
                view_store,
                Arc::clone(&tls),
                Arc::clone(&clock),
            )),
            tls,
            sessions,
            admission: Admission::new(settings.calls_limit, Arc::clone(&clock), meter),
            clock,
            account_slots: AccountSlots::new(settings.calls_limit),
            simulations: FairSlots::new(SIMULATIONS_LIMIT_COUNT),
            callers: KeyedRateLimiter::new(settings.principal_calls_per_second),
            buses: Arc::clone(&settings.bus_rates),
            open,
            slots: Arc::default(),
            stalls: Arc::default(),
            draining: watch::Sender::new(false),
            calls,
            durations,
            streams,
            metrics: OnceLock::new(),
            publisher: OnceLock::new(),
            routes: Mutex::default(),
        }
    }

    /// Returns the node's auditor.
    #[must_use]
    pub const fn auditor(&self) -> &Arc<Auditor> {
        &self.auditor
    }

    /// Waits for a simulation slot. Simulations use more CPU than any other call.
    pub async fn simulation_slot(&self) -> Slot {
        self.simulations.acquire(crate::audit::caller_account()).await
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

    fn authenticate(&self, call: Call) -> Result<Authenticated, Refusal> {
        let authenticated = Authenticated::authenticate(call, &self.tls, &self.sessions, self.clock.wall())?;
        self.check_connection(&authenticated).map(|()| authenticated)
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
    pub fn check_bus_rate(&self, bus: &str, events: u32) -> Result<(), Refusal> {
        let taken = self.buses.0.take(bus.to_owned(), events, self.clock.boot());
        taken.map_err(|wait| throttled("events of one bus in a second", bus, wait))
    }
}

fn throttled(limit: &str, whose: &str, wait: Duration) -> Refusal {
    let message = format!("`{whose}` has reached this node's rate limit `{limit}`; slow down and try again");
    Refusal::new(Reason::Throttled, message.clone()).with_quota(limit, message).with_retry_after(wait)
}

/// Returns the error for calls that arrive during shutdown.
pub fn shutting_down() -> Refusal {
    Refusal::new(Reason::Draining, "this node is shutting down; try another node")
}
