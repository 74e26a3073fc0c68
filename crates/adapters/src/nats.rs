//! Publishes to NATS JetStream (<https://docs.nats.io/reference/reference-protocols/nats-protocol>).
//!
//! In: the addresses, a login, a template for the subject, and messages.
//! Out: for each message, whether a stream has stored it.
//! Never: dialling an address that the server names, or publishing an event to a subject of NATS itself.
//!
//! `async-nats` does not fit: it opens its own sockets, and buffers a reply of any size. This client only publishes. An
//! idle connection answers no pings, so it is not kept for long.

mod codec;
mod login;
mod session;
mod subject;

use std::sync::Arc;

use bascule_egress::{Address, Outbound, Security, Stream};
use bascule_model::ambient::{Entropy, PortFuture};
use bascule_model::connection::{Auth, Secret};
use bascule_targets::adapter::{Adapter, AdapterPorts, Sink, SinkSetup};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::key_template::KeyTemplate;
use bascule_targets::outcome::{AttemptOutcome, NEEDS_SUCCESS};
use bascule_targets::service::{Protocol, ServiceSettings};

use self::codec::{Info, Reply};
use self::session::Session;
use crate::publisher::{self, Broker};
use crate::settings;
use crate::wire::{Malformed, Wire};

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
        let broker = Nats {
            outbound: ports.outbound.clone(),
            entropy: Arc::clone(&ports.entropy),
            security: setup.security.clone(),
            is_tls_first: tls_first,
            auth: setup.connection.auth.clone(),
            subject,
            stream: stream.unwrap_or_default(),
        };
        publisher::open(broker, addresses, &setup, &ports)
    }
}

struct Nats {
    outbound: Outbound,
    entropy: Arc<dyn Entropy>,
    security: Security,
    is_tls_first: bool,
    auth: Auth,
    subject: KeyTemplate,
    /// The stream that must store the messages, or empty.
    stream: String,
}

impl Nats {
    /// Connects and reads the server's greeting. Nothing is written before TLS has started.
    async fn greet(&self, to: &Address) -> Result<(Wire<Stream>, Info), AttemptOutcome> {
        let upgrade = match &self.security {
            Security::Tls(tls) if !self.is_tls_first => Some(tls),
            _ => None,
        };
        let mut wire = Wire::new(match upgrade {
            Some(_) => self.outbound.connect_before_tls(to).await?,
            None => self.outbound.connect(to, &self.security).await?,
        });
        let Reply::Info(info) = wire.next(codec::decode).await? else {
            return Err(Malformed("it does not begin with INFO").into());
        };
        let mismatch = |message: &str| AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message.to_owned());
        if info.tls_required && matches!(self.security, Security::Plaintext) {
            return Err(mismatch("the server requires TLS. Turn off `plaintext` in the service destination"));
        }
        let Some(tls) = upgrade else { return Ok((wire, info)) };
        if !info.tls_required && !info.tls_available {
            return Err(mismatch("the server offers no TLS. Enable it, or set `plaintext` in the service destination"));
        }
        Ok((Wire::new(self.outbound.start_tls(wire.into_stream(), to, tls).await?), info))
    }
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
        Box::pin(async move {
            let mut random = [0; 16];
            self.entropy.fill(&mut random).map_err(AttemptOutcome::internal)?;
            let (wire, info) = self.greet(to).await?;
            let options = login::options(&self.auth, bearer, &info.nonce)?;
            let inbox = format!("_INBOX.{:032x}", u128::from_be_bytes(random));
            Session::start(wire, &info, &options, inbox, self.stream.clone()).await
        })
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
