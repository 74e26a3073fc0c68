//! Publishes to NATS JetStream (<https://docs.nats.io/reference/reference-protocols/nats-protocol>).
//!
//! In: the addresses, a login, a template for the subject, and messages.
//! Out: for each message, whether a stream has stored it.
//! Never: dialling an address that the server names, or publishing an event to a subject of NATS itself.
//!
//! `async-nats` does not fit: it opens its own sockets, and buffers a reply of any size. A publisher's idle connection
//! answers no pings, so it is not kept for long.

mod codec;
mod dialer;
mod login;
mod session;
pub(crate) mod source;
mod subject;

use std::sync::Arc;

use bascule_egress::{Address, Stream};
use bascule_model::ambient::PortFuture;
use bascule_model::connection::Secret;
use bascule_targets::adapter::{Adapter, AdapterPorts, Sink, SinkSetup};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::key_template::KeyTemplate;
use bascule_targets::outcome::{AttemptOutcome, NEEDS_SUCCESS};
use bascule_targets::service::{Protocol, ServiceSettings};

use self::dialer::Dialer;
use self::session::Session;
use crate::publisher::{self, Broker};
use crate::settings;

/// The adapter, with the label of its kind.
pub fn adapter(ports: &AdapterPorts) -> (&'static str, Arc<dyn Adapter>) {
    ("nats", Arc::new(NatsAdapter(ports.clone())))
}

struct NatsAdapter(AdapterPorts);

impl Adapter for NatsAdapter {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let ports = self.0.for_sink(&setup);
        let ServiceSettings { addresses, protocol } = settings::of(&setup)?;
        let Protocol::Nats { subject, stream, tls_first } = protocol else { return Err(settings::wrong_kind()) };
        let dialer = Dialer::new(&ports, &setup, tls_first, "service destination");
        let broker = Nats { dialer, subject, stream: stream.unwrap_or_default() };
        publisher::open(broker, addresses, &setup, &ports)
    }
}

struct Nats {
    dialer: Dialer,
    subject: KeyTemplate,
    /// The stream that must store the messages, or empty.
    stream: String,
}

impl Broker for Nats {
    type Session = Session<Stream>;

    fn key(&self, event: &[u8]) -> Result<String, AttemptOutcome> {
        subject::render(&self.subject, event)
    }

    fn connect<'a>(
        &'a self,
        to: &'a Address,
        bearer: Option<&'a Secret>,
    ) -> PortFuture<'a, Result<Self::Session, AttemptOutcome>> {
        Box::pin(self.dialer.log_in(to, bearer, self.stream.clone()))
    }

    fn check<'a>(&'a self, session: &'a mut Self::Session) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let filter = subject::filter(&self.subject);
            let Some(streams) = session.streams(&filter).await? else {
                return Ok(format!(
                    "Logged in to NATS. The stream and the permission to publish were not checked, because the \
                     user may not list streams. {NEEDS_SUCCESS}"
                ));
            };
            let missing = |message| Err(AttemptOutcome::failed(DeadLetterCode::NoResource, message));
            match streams.iter().find(|name| self.stream.is_empty() || **name == self.stream) {
                Some(name) => Ok(format!(
                    "Logged in to NATS, and found stream `{name}` for `{filter}`. The permission to publish was not \
                     checked. {NEEDS_SUCCESS}"
                )),
                None if self.stream.is_empty() => missing(format!("no stream stores `{filter}`. Create one")),
                None => missing(format!("no stream named `{}` stores `{filter}`. Create or change it", self.stream)),
            }
        })
    }
}
