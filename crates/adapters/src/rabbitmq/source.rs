//! Reads a queue of RabbitMQ for a pipe (<https://www.rabbitmq.com/docs/consumers>).
//!
//! In: the addresses, a login, and the names of a virtual host and a queue.
//! Out: its messages as records, in the shape that AWS gives those of Amazon MQ.
//! Never: creating a queue, or rejecting a message.

mod consuming;
mod decoder;
mod properties;
mod record;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bascule_model::connection::Secret;
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{Source, SourceError, SourceKind, SourceResult, SourceSetup};

use self::consuming::{CHANNEL, Consuming, HEARTBEAT_SECONDS};
use super::login::{self, Credentials};
use super::request;
use crate::consumer;
use crate::wire::Wire;

/// What a pipe reads.
struct Origin {
    /// The source as the pipe names it.
    name: String,
    queue: String,
    /// `QUEUE::VIRTUAL-HOST`.
    key: String,
    /// A random number. Delivery tags begin again with each connection, and the names of records must not.
    connection: u32,
}

pub(crate) async fn open(ports: AdapterPorts, setup: SourceSetup) -> SourceResult<Box<dyn Source>> {
    let SourceKind::RabbitMq { virtual_host, queue } = &setup.kind else {
        return Err(SourceError("the source is not in RabbitMQ".to_owned()));
    };
    let virtual_host = if virtual_host.is_empty() { "/" } else { virtual_host };
    if !(1..=255).contains(&queue.len()) || virtual_host.len() > 255 {
        return Err(SourceError("the name of a queue or virtual host must have 1 to 255 bytes".to_owned()));
    }
    let (outbound, security, credentials) = (&ports.outbound, &setup.login.security, &Credentials::of(&setup.login));
    let log_in = |to, bearer: Option<Secret>| async move {
        let (mechanism, response) = credentials.sasl(bearer.as_ref())?;
        let mut wire = Wire::new(outbound.connect(&to, security).await?);
        login::log_in(&mut wire, mechanism, &response, virtual_host, HEARTBEAT_SECONDS).await?;
        Ok(wire)
    };
    let mut wire = consumer::connect(&setup, log_in).await?;
    request::open_channel(&mut wire.output, CHANNEL);
    let mut random = [0; 4];
    ports.entropy.fill(&mut random).map_err(AttemptOutcome::internal)?;
    let (key, connection) = (format!("{queue}::{virtual_host}"), u32::from_be_bytes(random));
    let consuming = Consuming::new(Origin { name: setup.name.clone(), queue: queue.clone(), key, connection });
    consumer::start(wire, consuming, setup.login.limits.timeout, Arc::clone(&ports.clock), &**outbound.spawn()).await
}
