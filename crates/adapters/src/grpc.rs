//! Sends events to a service that implements `bascule.v1.Receiver`.
//!
//! In: a destination's addresses, a login, and batches of events.
//! Out: the receiver's result for each event.
//! Never: counting an event as delivered without its own result in a complete reply.

mod failover;
mod isolation;
mod reply;
mod request;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::Full;

use bascule_egress::{Address, Http, Security};
use bascule_model::ambient::PortFuture;
use bascule_targets::adapter::{Adapter, AdapterPorts, Message, Sink, SinkSetup, Tokens};
use bascule_targets::batcher::{Answer, BatchSink, Batcher};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::grpc::failover::Failover;
use crate::grpc::isolation::Isolating;
use crate::grpc::reply::{CallError, REPLY_LIMIT_BYTES, Results};
use crate::settings;

/// The adapter of gRPC targets.
pub(crate) fn adapter(ports: &AdapterPorts) -> Arc<dyn Adapter> {
    Arc::new(Grpc(ports.clone()))
}

struct Grpc(AdapterPorts);

impl Adapter for Grpc {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let ports = self.0.for_sink(&setup);
        let addresses = settings::of(&setup)?.addresses;
        let client = || ports.outbound.http2(&setup.security);
        let shared = Receiver {
            http: setup.shared.get(client)?,
            scheme: if matches!(setup.security, Security::Plaintext) { "http" } else { "https" },
            failover: Arc::new(Failover::new(addresses.len())),
            addresses,
            metadata: request::metadata(&setup.connection, setup.limits.timeout)?,
            timeout: setup.limits.timeout,
            tokens: setup.tokens,
        };
        // Separate calls would exceed a limit that the user has set.
        if setup.target.calls.max_concurrent.is_some() {
            return Ok(Arc::new(Batcher::<Message>::new(Arc::new(shared), setup.limits)));
        }
        // Servers limit the calls per connection, and one target's slow events must not use up those of the others.
        let own = Receiver { http: Arc::new(client()), ..shared.clone() };
        Ok(Arc::new(Isolating::new(Arc::new(shared), Arc::new(own), setup.limits, &ports.clock)))
    }
}

#[derive(Clone)]
struct Receiver {
    http: Arc<Http>,
    scheme: &'static str,
    addresses: Vec<Address>,
    failover: Arc<Failover>,
    metadata: HeaderMap,
    timeout: Duration,
    tokens: Arc<dyn Tokens>,
}

impl Receiver {
    /// Calls one address after another until one is available. Returns that address and its results.
    async fn deliver(&self, batch: &[Message]) -> Result<(&Address, Results), Answer> {
        let mut metadata = self.metadata.clone();
        if let Some(token) = self.tokens.bearer().await.map_err(Answer::Own)? {
            request::set(&mut metadata, "authorization", &format!("Bearer {}", token.reveal())).map_err(Answer::Own)?;
        }
        let body = request::body(batch);
        let mut last =
            Answer::Own(AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, "there is no address".to_owned()));
        for turn in self.failover.turns() {
            let address = &self.addresses[turn.index];
            let result = self.call(address, metadata.clone(), body.clone()).await;
            let has_answered = !result.as_ref().is_err_and(CallError::is_unavailable);
            turn.end(has_answered);
            let error = match result {
                Ok(results) => return Ok((address, results)),
                Err(error) => error,
            };
            if error.is_unauthenticated() {
                self.tokens.rejected();
            }
            let answer = if error.may_be_one_event() { Answer::Joint } else { Answer::Own };
            last = answer(error.into_outcome(address, batch.len()));
            if has_answered {
                break;
            }
        }
        Err(last)
    }

    async fn call(&self, address: &Address, metadata: HeaderMap, body: Bytes) -> Result<Results, CallError> {
        let url = format!("{}://{address}{}", self.scheme, request::PATH);
        let request = http::Request::post(url).body(Full::new(body));
        let mut request = request.map_err(|error| CallError::Transport(std::io::Error::other(error).into()))?;
        *request.headers_mut() = metadata;
        let response = self.http.call_within(request, REPLY_LIMIT_BYTES, self.timeout).await;
        reply::read(&response.map_err(CallError::Transport)?)
    }
}

impl BatchSink for Receiver {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            match self.deliver(batch).await {
                Ok((_, results)) => {
                    batch.iter().map(|message| Answer::Own(results.outcome(&message.delivery.to_string()))).collect()
                }
                Err(answer) => vec![answer; batch.len()],
            }
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let (address, _) = self.deliver(&[]).await.map_err(|(Answer::Own(it) | Answer::Joint(it))| it)?;
            Ok(format!("The receiver at {address} accepted a call without events."))
        })
    }
}
