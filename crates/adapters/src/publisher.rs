//! The sink of a broker that confirms each message on the connection that published it: NATS or RabbitMQ.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use bascule_egress::Address;
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::connection::Secret;
use bascule_targets::adapter::{Message, Sink, SinkSetup, Tokens};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::pool::{Addresses, Pool};
use crate::settings;

/// The header that carries an event's trace header.
const TRACE_HEADER: &str = "X-Amzn-Trace-Id";
/// A longer trace header is left out. The API accepts none that long.
const TRACE_HEADER_LIMIT_BYTES: usize = 2_048;

/// A message to publish.
pub struct Item {
    /// The subject or routing key.
    pub key: String,
    /// The delivery id.
    pub id: String,
    /// The payload.
    pub body: Bytes,
    /// The result of [`trace_headers`].
    pub trace_headers: Vec<(&'static str, String)>,
    /// `None` until it is known. An item that has an outcome is not published.
    pub outcome: Option<AttemptOutcome>,
}

/// Returns the headers that carry a message's trace context and trace header. They have no control characters.
pub fn trace_headers(message: &Message) -> Vec<(&'static str, String)> {
    let is_safe = |text: &String| text.len() <= TRACE_HEADER_LIMIT_BYTES && !text.chars().any(char::is_control);
    let xray = message.trace_header.clone().filter(is_safe).map(|header| (TRACE_HEADER, header));
    message.trace.iter().flat_map(|context| context.headers()).chain(xray).collect()
}

/// What differs between the brokers.
pub trait Broker: Send + Sync {
    /// A connection after its login.
    type Session: Send;

    /// Returns the subject or routing key of an event.
    fn key(&self, event: &[u8]) -> Result<String, AttemptOutcome>;

    /// Connects and logs in. A rejected login has the code `NoPermissions`.
    fn connect<'a>(
        &'a self,
        to: &'a Address,
        bearer: Option<&'a Secret>,
    ) -> PortFuture<'a, Result<Self::Session, AttemptOutcome>>;

    /// Publishes the items and sets their outcomes. An error ends the session, and is the outcome of the other items.
    fn publish<'a>(
        &'a self,
        session: &'a mut Self::Session,
        items: &'a mut [Item],
    ) -> PortFuture<'a, Result<(), AttemptOutcome>>;

    /// The outcome of unconfirmed items when the time is up, if the server gave a reason for the delay.
    fn delay(session: Self::Session) -> Option<AttemptOutcome>;

    /// Checks what can be checked without publishing, and returns the sentences that say so.
    fn check<'a>(&'a self, session: &'a mut Self::Session) -> PortFuture<'a, Result<String, AttemptOutcome>>;
}

/// Publishes batches over a pool of connections.
pub struct Publisher<B: Broker> {
    broker: B,
    addresses: Addresses,
    /// Each with the bearer token of its login.
    pool: Pool<(B::Session, Option<Secret>)>,
    tokens: Arc<dyn Tokens>,
    clock: Arc<dyn Clock>,
    /// The time that one call may take.
    timeout: Duration,
}

impl<B: Broker> Publisher<B> {
    /// Opens no connection yet.
    pub fn new(broker: B, addresses: Vec<Address>, setup: &SinkSetup, clock: &Arc<dyn Clock>) -> Self {
        Self {
            broker,
            addresses: Addresses::new(addresses),
            pool: Pool::new(Arc::clone(clock), setup.limits.concurrent),
            tokens: Arc::clone(&setup.tokens),
            clock: Arc::clone(clock),
            timeout: settings::budget(&setup.limits),
        }
    }

    fn item(&self, message: &Message) -> Item {
        let (key, outcome) = match self.broker.key(&message.event) {
            Ok(key) => (key, None),
            Err(refusal) => (String::new(), Some(refusal)),
        };
        let trace_headers = trace_headers(message);
        Item { key, id: message.delivery.to_string(), body: message.body.clone(), trace_headers, outcome }
    }

    async fn connect(&self, bearer: Option<&Secret>) -> Result<B::Session, AttemptOutcome> {
        let session = self.addresses.connect(self.timeout, |to| self.broker.connect(to, bearer)).await;
        if bearer.is_some()
            && matches!(session, Err(AttemptOutcome::Failed { code: DeadLetterCode::NoPermissions, .. }))
        {
            self.tokens.rejected();
        }
        session
    }

    async fn publish(&self, items: &mut [Item]) -> Result<(), AttemptOutcome> {
        let start = self.clock.boot();
        let bearer = self.tokens.bearer().await?;
        // A session ends with its token, and RabbitMQ then reports missing permissions.
        let mut kept = self.pool.take().filter(|(_, used)| *used == bearer).map(|(session, _)| session);
        loop {
            let is_kept = kept.is_some();
            let mut session = match kept.take() {
                Some(session) => session,
                None => self.connect(bearer.as_ref()).await?,
            };
            let left = self.timeout.saturating_sub(Duration::from_millis(self.clock.boot().since(start)));
            let result = timeout(left, self.broker.publish(&mut session, items)).await;
            match result {
                Ok(Ok(())) => {
                    self.pool.put((session, bearer));
                    return Ok(());
                }
                // The server may have closed it while it was idle.
                Ok(Err(AttemptOutcome::Failed { code: DeadLetterCode::ConnectionFailure, .. })) if is_kept => {}
                Ok(Err(outcome)) => return Err(outcome),
                Err(_) => {
                    let message = format!("the server did not confirm it within {} ms", self.timeout.as_millis());
                    return Err(B::delay(session).unwrap_or(AttemptOutcome::failed(DeadLetterCode::Timeout, message)));
                }
            }
        }
    }
}

impl<B: Broker> Sink for Publisher<B> {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<AttemptOutcome>> {
        let mut items: Vec<Item> = batch.iter().map(|message| self.item(message)).collect();
        Box::pin(async move {
            let is_needed = items.iter().any(|item| item.outcome.is_none());
            let failure = if is_needed { self.publish(&mut items).await.err() } else { None };
            let unknown = || AttemptOutcome::internal("a published message has no outcome");
            items.into_iter().map(|item| item.outcome.or_else(|| failure.clone()).unwrap_or_else(unknown)).collect()
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let bearer = self.tokens.bearer().await?;
            let mut session = self.connect(bearer.as_ref()).await?;
            self.broker.check(&mut session).await
        })
    }
}

/// Helpers for tests of sessions whose server is a fixed sequence of bytes.
#[cfg(test)]
pub mod testing {
    use std::io::Cursor;

    use tokio::io::{Join, Sink, join, sink};

    use super::{AttemptOutcome, Bytes, Item};
    use crate::wire::Wire;

    /// A stream that ignores what is written to it.
    pub type Script = Join<Cursor<Vec<u8>>, Sink>;

    /// A connection on which the server sends `replies`, and closes.
    pub fn script(replies: Vec<u8>) -> Wire<Script> {
        Wire::new(join(Cursor::new(replies), sink()))
    }

    /// One item per letter, which is its key, id and body.
    pub fn items(letters: &str) -> Vec<Item> {
        let item = |key: String| Item {
            id: key.clone(),
            body: Bytes::from(key.clone()),
            key,
            trace_headers: Vec::new(),
            outcome: None,
        };
        letters.chars().map(String::from).map(item).collect()
    }

    /// `ok`, `retry:CODE` or `dead:CODE` for each item.
    pub fn summary(items: &[Item], result: &Result<(), AttemptOutcome>) -> String {
        let word = |item: &Item| match item.outcome.as_ref().or(result.as_ref().err()) {
            Some(AttemptOutcome::Accepted) => "ok".to_owned(),
            Some(AttemptOutcome::Failed { code, .. }) => format!("retry:{code:?}"),
            Some(AttemptOutcome::Refused { code, .. }) => format!("dead:{code:?}"),
            other => format!("{other:?}"),
        };
        items.iter().map(word).collect::<Vec<_>>().join(" ")
    }
}
