//! The sink of a broker that confirms each message on the connection that published it: NATS or RabbitMQ.
//!
//! In: the messages of all targets that share a destination.
//! Out: one connection that carries them, and the outcome of each.
//! Never: letting a message wait for the answer to another, unless its target limits its calls.

mod connection;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce};
use tokio::time::timeout;

use bascule_egress::Address;
use bascule_egress::limits::CONNECTION_AGE_LIMIT_MS;
use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_model::connection::Secret;
use bascule_model::time::BootMillis;
use bascule_targets::adapter::{AdapterPorts, Message, Sink, SinkSetup, Tokens};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::{CallLimits, MaySend};
use bascule_targets::outcome::AttemptOutcome;

use self::connection::Connection;
use crate::pool::Addresses;
use crate::renewed::{Renewal, Renewed};
use crate::settings;
use crate::stalls::Stalls;

/// How long a connection that is due for renewal stays in use while no new one can be opened.
const RENEWAL_LIMIT_MS: u64 = 30_000;
/// The header that carries an event's trace header.
const TRACE_HEADER: &str = "X-Amzn-Trace-Id";
/// A longer trace header is left out. The API accepts none that long.
const TRACE_HEADER_LIMIT_BYTES: usize = 2_048;

/// A message to publish. Its attempt owns it, and sessions keep only weak references.
pub struct Item {
    /// The subject or routing key.
    pub key: Arc<str>,
    /// The delivery id.
    pub id: String,
    /// The payload.
    pub body: Bytes,
    /// The result of [`event_headers`].
    pub event_headers: Vec<(&'static str, String)>,
    /// The number of its target among those that share the connection.
    pub target: usize,
    may_send: MaySend,
    outcome: SetOnce<AttemptOutcome>,
    /// Its outcome if the time runs out.
    delay: Mutex<Option<AttemptOutcome>>,
}

impl Item {
    fn new(key: &str, message: Message, target: usize, may_send: MaySend) -> Self {
        let (id, event_headers) = (message.delivery.to_string(), event_headers(&message));
        let (outcome, delay) = (SetOnce::new(), Mutex::default());
        Self { key: key.into(), id, body: message.body, event_headers, target, may_send, outcome, delay }
    }

    /// Ends its attempt. Only the first outcome counts.
    pub fn settle(&self, outcome: AttemptOutcome) {
        let _ = self.outcome.set(outcome);
    }

    /// Notes the reason that the server gave for a delay, or that it no longer applies.
    pub fn explain_delay(&self, reason: Option<AttemptOutcome>) {
        *self.delay.lock() = reason;
    }

    /// Whether it should be written now. If its attempt no longer allows that, this ends the attempt.
    pub fn is_wanted(&self) -> bool {
        if !(self.may_send)() {
            self.settle(AttemptOutcome::interrupted());
        }
        !self.outcome.initialized()
    }
}

/// Returns the headers that carry a message's trace context, trace header and order. They have no control characters.
pub fn event_headers(message: &Message) -> Vec<(&'static str, String)> {
    let is_safe = |text: &String| text.len() <= TRACE_HEADER_LIMIT_BYTES && !text.chars().any(char::is_control);
    let xray = message.trace_header.clone().filter(is_safe).map(|header| (TRACE_HEADER, header));
    let order = message.order.iter().flat_map(|order| order.headers());
    message.trace.iter().flat_map(|context| context.headers()).chain(xray).chain(order).collect()
}

/// A session that settles each item when its own answer comes.
pub trait Publish: Send + 'static {
    /// Adds an item to what [`Self::receive`] writes.
    fn publish(&mut self, item: &Arc<Item>);

    /// Handles one reply. Cancelling it loses nothing. An error ends the session, and is the outcome of its open items.
    fn receive(&mut self) -> impl Future<Output = Result<(), AttemptOutcome>> + Send;
}

/// What differs between the brokers.
pub trait Broker: Send + Sync + 'static {
    /// A connection after its login.
    type Session: Publish;

    /// Returns the subject or routing key of an event.
    fn key(&self, event: &[u8]) -> Result<String, AttemptOutcome>;

    /// Connects and logs in. A rejected login has the code `NoPermissions`.
    fn connect<'a>(
        &'a self,
        to: &'a Address,
        bearer: Option<&'a Secret>,
    ) -> PortFuture<'a, Result<Self::Session, AttemptOutcome>>;

    /// Checks what can be checked without publishing, and returns the sentences that say so.
    fn check<'a>(&'a self, session: &'a mut Self::Session) -> PortFuture<'a, Result<String, AttemptOutcome>>;
}

/// Returns the sink of a target. It opens no connection yet.
pub fn open<B: Broker>(
    broker: B,
    addresses: Vec<Address>,
    setup: &SinkSetup,
    ports: &AdapterPorts,
) -> Result<Arc<dyn Sink>, AttemptOutcome> {
    let (clock, spawn, limits) = (Arc::clone(&ports.clock), Arc::clone(ports.outbound.spawn()), setup.limits);
    let create = || Destination::new(broker, addresses, Arc::clone(&setup.tokens), limits, clock, spawn);
    // Without a limit of the user's, that on open attempts is enough. A second one could fill up with slow messages.
    let window = setup.target.calls.max_concurrent.map(|_| limits.concurrent * limits.batch_events);
    Ok(Arc::new(Publisher::new(setup.shared.get(create)?, window)))
}

/// What the targets of a destination share.
struct Destination<B> {
    broker: B,
    addresses: Addresses,
    connection: Renewed<Connection>,
    /// The number of sinks so far.
    targets: AtomicUsize,
    tokens: Arc<dyn Tokens>,
    limits: CallLimits,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
}

impl<B: Broker> Destination<B> {
    fn new(
        broker: B,
        addresses: Vec<Address>,
        tokens: Arc<dyn Tokens>,
        limits: CallLimits,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        let (addresses, connection) = (Addresses::new(addresses), Renewed::new(Arc::clone(&clock), Arc::clone(&spawn)));
        Self { broker, addresses, connection, targets: AtomicUsize::new(0), tokens, limits, clock, spawn }
    }

    async fn log_in(&self, bearer: Option<&Secret>) -> Result<B::Session, AttemptOutcome> {
        let session =
            self.addresses.connect(settings::budget(&self.limits), |to| self.broker.connect(to, bearer)).await;
        if bearer.is_some()
            && matches!(session, Err(AttemptOutcome::Failed { code: DeadLetterCode::NoPermissions, .. }))
        {
            self.tokens.rejected();
        }
        session
    }

    fn connect(self: &Arc<Self>, bearer: Option<Secret>) -> Renewal<Connection> {
        let this = Arc::clone(self);
        Box::pin(async move {
            let session = this.log_in(bearer.as_ref()).await?;
            Ok(Connection::start(session, bearer, this.clock.boot(), &*this.spawn))
        })
    }

    /// Returns the connection for a new message, and whether it was open already.
    async fn connection(self: &Arc<Self>) -> Result<(Arc<Connection>, bool), AttemptOutcome> {
        let bearer = self.tokens.bearer().await?;
        let (seen, kept) = self.connection.current();
        if let Some((connection, age_ms)) = kept
            && age_ms < CONNECTION_AGE_LIMIT_MS + RENEWAL_LIMIT_MS
            && connection.is_usable(bearer.as_ref(), self.clock.boot())
        {
            if age_ms >= CONNECTION_AGE_LIMIT_MS {
                self.connection.renew_in_background(seen, || self.connect(bearer));
            }
            return Ok((connection, true));
        }
        Ok((self.connection.renew(seen, || self.connect(bearer)).await?, false))
    }
}

/// The sink of one target.
struct Publisher<B> {
    destination: Arc<Destination<B>>,
    target: usize,
    /// One permit for each further message that may be unconfirmed.
    window: Semaphore,
    stalls: Stalls,
}

impl<B: Broker> Publisher<B> {
    fn new(destination: Arc<Destination<B>>, window: Option<usize>) -> Self {
        Self {
            target: destination.targets.fetch_add(1, Ordering::Relaxed),
            window: Semaphore::new(window.unwrap_or(Semaphore::MAX_PERMITS)),
            stalls: Stalls::new(Arc::clone(&destination.clock)),
            destination,
        }
    }

    async fn deliver(&self, message: Message, may_send: MaySend) -> Result<AttemptOutcome, AttemptOutcome> {
        let Destination { broker, limits, clock, .. } = &*self.destination;
        let item = Arc::new(Item::new(&broker.key(&message.event)?, message, self.target, may_send));
        let _permit = self.window.acquire().await.map_err(AttemptOutcome::internal)?;
        let (began, mut may_repeat) = (clock.boot(), true);
        let left = || limits.timeout.saturating_sub(Duration::from_millis(clock.boot().since(began)));
        loop {
            let (connection, was_open) =
                timeout(left(), self.destination.connection()).await.map_err(|_| limits.timed_out())??;
            match self.publish(&connection, &item, left()).await {
                // The server may have closed it while it was idle.
                Err(AttemptOutcome::Failed { code: DeadLetterCode::ConnectionFailure, .. })
                    if was_open && may_repeat =>
                {
                    may_repeat = false;
                }
                result => return result,
            }
        }
    }

    async fn publish(
        &self,
        on: &Connection,
        item: &Arc<Item>,
        left: Duration,
    ) -> Result<AttemptOutcome, AttemptOutcome> {
        let Destination { limits, clock, .. } = &*self.destination;
        let (open, began) = (self.stalls.admit(&item.key)?, clock.boot());
        if let Ok(result) = timeout(left, on.publish(item)).await {
            if result.as_ref().is_ok_and(|outcome| !outcome.is_interrupted()) {
                on.heard(clock.boot());
                open.answered();
            }
            return result;
        }
        // Answers to earlier messages may still have come just after this one was sent.
        on.retire_if_silent_since(BootMillis(began.0.midpoint(clock.boot().0)));
        let message = format!("the server did not confirm it within {} ms", limits.timeout.as_millis());
        let outcome = item.delay.lock().take().unwrap_or(AttemptOutcome::failed(DeadLetterCode::Timeout, message));
        open.timed_out();
        Ok(outcome)
    }
}

impl<B: Broker> Sink for Publisher<B> {
    fn send(&self, message: Message, may_send: MaySend) -> PortFuture<'_, AttemptOutcome> {
        Box::pin(async move { self.deliver(message, may_send).await.unwrap_or_else(|failure| failure) })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let bearer = self.destination.tokens.bearer().await?;
            let mut session = self.destination.log_in(bearer.as_ref()).await?;
            self.destination.broker.check(&mut session).await
        })
    }
}

#[cfg(test)]
pub mod tests;
