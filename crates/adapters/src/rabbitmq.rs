//! Publishes to RabbitMQ over AMQP 0-9-1, with publisher confirms (<https://www.rabbitmq.com/docs/confirms>).
//!
//! In: the addresses, a login, an exchange, a template for the routing key, and messages.
//! Out: for each message, whether its queues have taken it.
//! Never: creating an exchange or a queue, or counting a message that no queue took.
//!
//! `lapin` does not fit, because it takes only its own socket type. A publisher's idle connection answers no pings, so
//! it is not kept for long.

mod channel;
mod login;
mod reply;
mod request;
mod session;
pub(crate) mod source;

use std::sync::Arc;

use bascule_egress::{Address, Outbound, Security, Stream};
use bascule_model::ambient::PortFuture;
use bascule_model::connection::Secret;
use bascule_targets::adapter::{Adapter, AdapterPorts, Sink, SinkSetup};
use bascule_targets::key_template::KeyTemplate;
use bascule_targets::outcome::{AttemptOutcome, NEEDS_SUCCESS};
use bascule_targets::service::{Protocol, ServiceSettings};

use self::login::Credentials;
use self::session::Session;
use crate::failures::invalid;
use crate::publisher::{self, Broker};
use crate::settings;
use crate::wire::Wire;

/// The adapter, with the label of its kind.
pub fn adapter(ports: &AdapterPorts) -> (&'static str, Arc<dyn Adapter>) {
    ("rabbitmq", Arc::new(RabbitMqAdapter(ports.clone())))
}

struct RabbitMqAdapter(AdapterPorts);

impl Adapter for RabbitMqAdapter {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let ports = self.0.for_sink(&setup);
        let ServiceSettings { addresses, protocol } = settings::of(&setup)?;
        let Protocol::RabbitMq { virtual_host, exchange, routing_key } = protocol else {
            return Err(settings::wrong_kind());
        };
        let broker = RabbitMq {
            outbound: ports.outbound.clone(),
            security: setup.security.clone(),
            credentials: Credentials::of(&setup),
            virtual_host,
            exchange,
            routing_key,
        };
        publisher::open(broker, addresses, &setup, &ports)
    }
}

struct RabbitMq {
    outbound: Outbound,
    security: Security,
    credentials: Credentials,
    virtual_host: String,
    exchange: String,
    routing_key: KeyTemplate,
}

impl Broker for RabbitMq {
    type Session = Session<Stream>;

    fn key(&self, event: &[u8]) -> Result<String, AttemptOutcome> {
        let key = self.routing_key.render(event, |_| Ok(()))?;
        if u8::try_from(key.len()).is_err() {
            return Err(invalid(&format!("the routing key has {} bytes, and RabbitMQ allows at most 255", key.len())));
        }
        Ok(key)
    }

    fn connect<'a>(
        &'a self,
        to: &'a Address,
        bearer: Option<&'a Secret>,
    ) -> PortFuture<'a, Result<Self::Session, AttemptOutcome>> {
        Box::pin(async move {
            let (mechanism, response) = self.credentials.sasl(bearer)?;
            let wire = Wire::new(self.outbound.connect(to, &self.security).await?);
            Session::start(wire, mechanism, &response, &self.virtual_host, &self.exchange).await
        })
    }

    fn check<'a>(&'a self, session: &'a mut Self::Session) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let Self { virtual_host, exchange, .. } = self;
            // The default exchange always exists, and cannot be declared.
            let found = if !exchange.is_empty() && session.can_see_exchange().await? {
                format!(", and found exchange `{exchange}`. Queues")
            } else {
                ". The exchange, queues".to_owned()
            };
            Ok(format!(
                "Logged in to virtual host `{virtual_host}` of RabbitMQ{found} and the permission to publish were not \
                 checked. {NEEDS_SUCCESS}"
            ))
        })
    }
}
