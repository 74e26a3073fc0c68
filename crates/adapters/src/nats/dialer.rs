//! Opens a connection to NATS, starts TLS and logs in.

use std::sync::Arc;

use bascule_egress::{Address, Outbound, Security, Stream};
use bascule_model::ambient::Entropy;
use bascule_model::connection::{Auth, Secret};
use bascule_targets::adapter::{AdapterPorts, SinkSetup};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use super::codec::{self, Info, Reply};
use super::login;
use super::session::Session;
use crate::wire::{Malformed, Wire};

/// What is needed to connect.
pub struct Dialer {
    outbound: Outbound,
    entropy: Arc<dyn Entropy>,
    security: Security,
    is_tls_first: bool,
    auth: Auth,
    /// The kind of resource that has the setting `plaintext`.
    owner: &'static str,
}

impl Dialer {
    pub fn new(ports: &AdapterPorts, setup: &SinkSetup, is_tls_first: bool, owner: &'static str) -> Self {
        Self {
            outbound: ports.outbound.clone(),
            entropy: Arc::clone(&ports.entropy),
            security: setup.security.clone(),
            is_tls_first,
            auth: setup.connection.auth.clone(),
            owner,
        }
    }

    /// Connects and logs in. `stream` must store what the session publishes, unless it is empty.
    pub async fn log_in(
        &self,
        to: &Address,
        bearer: Option<&Secret>,
        stream: String,
    ) -> Result<Session<Stream>, AttemptOutcome> {
        let mut random = [0; 16];
        self.entropy.fill(&mut random).map_err(AttemptOutcome::internal)?;
        let (wire, info) = self.greet(to).await?;
        let options = login::options(&self.auth, bearer, &info.nonce)?;
        let inbox = format!("_INBOX.{:032x}", u128::from_be_bytes(random));
        Session::start(wire, &info, &options, inbox, stream).await
    }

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
        let mismatch = |message: &str| {
            let message = format!("{message} `plaintext` in the {}", self.owner);
            AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message)
        };
        if info.tls_required && matches!(self.security, Security::Plaintext) {
            return Err(mismatch("the server requires TLS. Turn off"));
        }
        let Some(tls) = upgrade else { return Ok((wire, info)) };
        if !info.tls_required && !info.tls_available {
            return Err(mismatch("the server offers no TLS. Enable it, or set"));
        }
        Ok((Wire::new(self.outbound.start_tls(wire.into_stream(), to, tls).await?), info))
    }
}
