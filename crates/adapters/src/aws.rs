//! Sends events to the services of AWS, or to a server that is compatible with them.
//!
//! In: a target in AWS, the connection that claims its account and region, and batches of messages.
//! Out: signed requests, and an outcome for each message.
//! Never: counts a message as accepted unless a complete reply says so, or calls an address from a reply.

mod api_gateway;
mod client;
mod errors;
mod event_bus;
mod identity;
mod kinesis;
mod lambda;
pub(crate) mod msk;
mod service;
mod sns;
pub(crate) mod source;
mod sqs;
mod step_functions;

use std::sync::Arc;

use bascule_egress::HttpResponse;
use bascule_model::ambient::PortFuture;
use bascule_model::connection::Auth;
use bascule_model::target::Target;
use bascule_targets::adapter::{Adapter, AdapterPorts, Adapters, Message, Sink, SinkSetup};
use bascule_targets::batcher::{Answer, BatchSink, Batcher};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::message_key;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::{Client, Endpoint};
use crate::aws::errors::{garbled, is_refused};
use crate::aws::service::{Entry, Service};
use crate::failures::invalid;

/// Prepares the requests of one target.
type Open = fn(&Target, &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome>;

const SERVICES: [(&str, Open); 7] = [
    ("lambda", lambda::open),
    ("states", step_functions::open),
    ("sns", sns::open),
    ("sqs", sqs::open),
    ("kinesis", kinesis::open),
    ("apigateway", api_gateway::open),
    ("awsbus", event_bus::open),
];

/// Creates the adapter of each kind of target in AWS.
pub(crate) fn adapters(ports: &AdapterPorts) -> Adapters {
    let adapter = |open: Open| -> Arc<dyn Adapter> { Arc::new(AwsAdapter { open, ports: ports.clone() }) };
    SERVICES.into_iter().map(|(label, open)| (label, adapter(open))).collect()
}

struct AwsAdapter {
    open: Open,
    ports: AdapterPorts,
}

impl Adapter for AwsAdapter {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let Auth::Aws(access) = &setup.connection.auth else {
            let message = "the target's connection has no AWS credentials. Update the connection".to_owned();
            return Err(AttemptOutcome::failed(DeadLetterCode::NoPermissions, message));
        };
        let endpoint = Endpoint::new(setup.target.arn.region(), access.endpoint.as_deref());
        let service = (self.open)(&setup.target, &endpoint)?;
        let ports = self.ports.for_sink(&setup);
        let http = setup.shared.get(|| ports.outbound.http(&setup.security))?;
        let client = Client::new(&ports, &setup, access, (endpoint, http));
        let sink = Arc::new(AwsSink { service, client, target: setup.target });
        Ok(Arc::new(Batcher::<Message>::new(sink, setup.limits)))
    }
}

struct AwsSink {
    target: Target,
    service: Box<dyn Service>,
    client: Client,
}

impl AwsSink {
    async fn answers(&self, entries: &[Entry<'_>]) -> Vec<Answer> {
        if entries.is_empty() {
            return Vec::new();
        }
        match self.call_where_found(entries).await {
            Ok(outcomes) => outcomes.into_iter().map(Answer::Own).collect(),
            // A service can refuse a whole call because of one entry.
            Err(outcome) if self.service.entry_refusals().iter().any(|code| is_refused(&outcome, *code)) => {
                vec![Answer::Joint(outcome); entries.len()]
            }
            Err(outcome) => vec![Answer::Own(outcome); entries.len()],
        }
    }

    /// If the resource seems to be missing, asks the server for its address and calls once more.
    async fn call_where_found(&self, entries: &[Entry<'_>]) -> Result<Vec<AttemptOutcome>, AttemptOutcome> {
        let result = self.call(entries).await;
        let is_missing = result.as_ref().is_err_and(|outcome| is_refused(outcome, DeadLetterCode::NoResource));
        let Some(lookup) = is_missing.then(|| self.service.lookup()).flatten() else { return result };
        match self.client.call(&*self.service, lookup).await {
            Ok(reply) => self.service.found(&reply)?,
            Err(AttemptOutcome::Refused { .. }) => return result,
            Err(outcome) => return Err(outcome),
        }
        self.call(entries).await
    }

    async fn call(&self, entries: &[Entry<'_>]) -> Result<Vec<AttemptOutcome>, AttemptOutcome> {
        let reply = self.client.call(&*self.service, self.service.request(entries)?).await?;
        match entries.first().and_then(|entry| entry.message.answer.as_ref()) {
            Some(answer) => Ok(vec![lambda::result(&reply, answer)]),
            None => outcomes(&*self.service, &reply, entries.len()),
        }
    }

    async fn probe(&self) -> Result<String, AttemptOutcome> {
        let Some(probe) = self.service.probe() else {
            self.client.connect(&*self.service).await?;
            return Ok(
                "The endpoint accepts connections. The API was not called, so it may still refuse events.".into()
            );
        };
        match self.client.call(&*self.service, probe.call).await {
            Ok(reply) if (probe.confirms)(&reply) => Ok(probe.proves.to_owned()),
            Ok(_) => Err(garbled()),
            Err(outcome) if is_refused(&outcome, DeadLetterCode::NoPermissions) => Err(match probe.optional_action {
                // Credentials that may only send can still deliver, so the target's health is unknown.
                Some(action) => AttemptOutcome::postponed(format!(
                    "the service answers, but denies `{action}`, which only this check needs"
                )),
                None => outcome,
            }),
            Err(outcome) => Err(outcome),
        }
    }
}

impl BatchSink for AwsSink {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            let (mut entries, mut refusals) = (Vec::<Entry<'a>>::new(), Vec::new());
            for message in batch {
                refusals.push(entry(&self.target, message).map(|entry| entries.push(entry)).err());
            }
            let mut sent = self.answers(&entries).await.into_iter();
            refusals.into_iter().filter_map(|refusal| refusal.map(Answer::Own).or_else(|| sent.next())).collect()
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(self.probe())
    }
}

fn entry<'a>(target: &Target, message: &'a Message) -> Result<Entry<'a>, AttemptOutcome> {
    let text = std::str::from_utf8(&message.body).map_err(|_| invalid("the payload is not valid UTF-8"))?;
    Ok(Entry { message, text, key: message_key::of(target, &message.event, message.order.as_ref())? })
}

fn outcomes(service: &dyn Service, reply: &HttpResponse, count: usize) -> Result<Vec<AttemptOutcome>, AttemptOutcome> {
    service.outcomes(reply, count).filter(|each| each.len() == count).ok_or_else(garbled)
}

#[cfg(test)]
mod tests;
