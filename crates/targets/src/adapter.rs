//! The traits through which the crate `adapters` sends events to outside services.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bascule_model::order::KeyPosition;
use bytes::Bytes;

use bascule_api::v1::CreateServiceDestinationRequest;
use bascule_egress::aws::credentials::RoleCredentials;
use bascule_egress::{Outbound, Security};
use bascule_model::ambient::{Clock, Entropy, PortFuture};
use bascule_model::connection::{Connection, Secret};
use bascule_model::id::DeliveryId;
use bascule_model::name::AccountId;
use bascule_model::target::{HttpParameters, Target};
use bascule_model::trace::TraceContext;
use bascule_routing::event_text::Quotation;

use crate::kind::{AnswerSlot, CallLimits, MaySend};
use crate::limits::QUOTED_LIMIT_CHARS;
use crate::outcome::AttemptOutcome;

pub use bascule_statemachine::codec::payload::MessageAttribute;

/// The node services available to adapters.
#[derive(Clone)]
pub struct AdapterPorts {
    /// The only way to open a connection.
    pub outbound: Outbound,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The node's AWS credentials, if the operator lends them to any account.
    pub lent: Option<LentCredentials>,
}

impl AdapterPorts {
    /// The ports of a sink, which reach the private addresses that its account may use.
    #[must_use]
    pub fn for_sink(&self, setup: &SinkSetup) -> Self {
        Self { outbound: self.outbound.for_account(setup.account), ..self.clone() }
    }
}

/// The credentials of each account in `delivery.lend_aws_credentials`.
pub type LentCredentials = Arc<BTreeMap<AccountId, Arc<RoleCredentials>>>;

/// Adapters by the label of the target kind that each serves.
pub type Adapters = Vec<(&'static str, Arc<dyn Adapter>)>;

/// The client of one kind of outside service.
pub trait Adapter: Send + Sync {
    /// Creates the sink of one target, without opening a socket. It is called again when the target, its destination or
    /// its connection changes, or after the sink was idle. The old sink is then dropped.
    ///
    /// # Errors
    /// Fails with the outcome of the attempt if the settings cannot be used.
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome>;
}

/// What an adapter knows about a target.
pub struct SinkSetup {
    /// The account of the rule.
    pub account: AccountId,
    /// The target.
    pub target: Target,
    /// Its connection, with the secrets.
    pub connection: Connection,
    /// Its service destination. `None` for a target in AWS.
    pub destination: Option<CreateServiceDestinationRequest>,
    /// The connection's TLS settings, unless the destination says `plaintext` or the AWS endpoint `http://`.
    pub security: Security,
    /// The limits on its calls.
    pub limits: CallLimits,
    /// Its bearer tokens.
    pub tokens: Arc<dyn Tokens>,
    /// Where the sink keeps its open connections.
    pub shared: Shared,
}

/// The common state of the targets that have the same destination, login and call settings. It ends with their sinks.
#[derive(Clone, Default)]
pub struct Shared(Arc<OnceLock<Arc<dyn Any + Send + Sync>>>);

impl Shared {
    /// Returns the state, which the first of the targets creates.
    ///
    /// # Errors
    /// Fails if the state has another type, which is a defect of the adapter.
    pub fn get<T: Any + Send + Sync>(&self, create: impl FnOnce() -> T) -> Result<Arc<T>, AttemptOutcome> {
        let state = Arc::clone(self.0.get_or_init(|| Arc::new(create())));
        state.downcast().map_err(|_| AttemptOutcome::internal("the shared state of a sink has another type"))
    }
}

/// The short-lived tokens of one target.
pub trait Tokens: Send + Sync {
    /// Returns a token of the rule's role for this audience.
    fn role_token<'a>(&'a self, audience: &'a str) -> PortFuture<'a, Result<Secret, AttemptOutcome>>;

    /// Returns the bearer token of an `Oauth`, `RoleToken` or `Token` connection, and `None` for other connections.
    fn bearer(&self) -> PortFuture<'_, Result<Option<Secret>, AttemptOutcome>>;

    /// Reports that the service rejected the last bearer token, so that it is not used again.
    fn rejected(&self);
}

/// Sends the events of one target.
pub trait Sink: Send + Sync {
    /// Sends one message, unless `may_send` returns false when its turn comes. Many are sent at once, and none may wait
    /// for the answer to another. The sink applies the target's [`CallLimits`]; for a service that answers whole calls,
    /// [`crate::batcher::Batcher`] does that.
    ///
    /// Replace a kept connection that the peer has closed, without failing the attempt.
    fn send(&self, message: Message, may_send: MaySend) -> PortFuture<'_, AttemptOutcome>;

    /// Contacts the service without sending an event. `Ok` is a sentence that says exactly what was checked.
    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>>;
}

/// One event for a sink.
#[derive(Clone)]
pub struct Message {
    /// The delivery id. It is the same for every attempt, so that the service can deduplicate.
    pub delivery: DeliveryId,
    /// The event before the input transformation, from which keys are taken.
    pub event: Bytes,
    /// What the target receives.
    pub body: Bytes,
    /// The event's trace header.
    pub trace_header: Option<String>,
    /// The event's trace context.
    pub trace: Option<TraceContext>,
    /// The target's HTTP parameters, with values taken from the event.
    pub http: HttpParameters,
    /// The event's ordering key and sequence number, if the target is ordered.
    pub order: Option<KeyPosition>,
    /// What the universal target of a schedule gives a message for a queue or topic.
    pub attributes: Vec<MessageAttribute>,
    /// The deduplication id that such a target gives a message for a FIFO queue or topic.
    pub deduplication_id: Option<String>,
    /// The key of a pipe's record. Such records come in order, but have no sequence numbers.
    pub record_key: Option<String>,
    /// Set if the caller needs the result of a function.
    pub answer: Option<AnswerSlot>,
}

impl crate::batcher::Batched for Message {
    fn size_bytes(&self) -> usize {
        let attributes = self.attributes.iter().map(|it| it.name.len() + it.data_type.len() + it.value.len());
        self.body.len() + attributes.sum::<usize>()
    }
}

/// Wraps what a peer says after it was sent an event.
#[must_use]
pub fn quoted(reply: &[u8]) -> Quotation {
    Quotation::new(&printable(reply))
}

/// Makes a peer's text short and removes control characters. Show it as it is only if the peer has seen no event, as
/// during a login.
#[must_use]
pub fn printable(reply: &[u8]) -> String {
    let start = reply.get(..QUOTED_LIMIT_CHARS * 4).unwrap_or(reply);
    let visible = |letter: char| if letter.is_control() { ' ' } else { letter };
    let text: String = String::from_utf8_lossy(start).chars().take(QUOTED_LIMIT_CHARS).map(visible).collect();
    text.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_replies_are_short_and_printable() {
        assert_eq!(printable(b"no\x1b[2J\nway\xff\r\n"), "no [2J way\u{fffd}");
        assert_eq!(printable("\u{1f600}".repeat(1_000).as_bytes()), "\u{1f600}".repeat(256));
    }
}
