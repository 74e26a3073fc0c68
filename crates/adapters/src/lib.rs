//! Sends events to outside services and reads the sources of pipes, with one module for each protocol.
//!
//! In: a target's connection and settings, and its messages.
//! Out: an outcome for each message.
//! Never: retrying, opening a socket except through `egress`, trusting a length in a reply, or a secret in a message.

mod aws;
mod consumer;
mod failures;
mod grpc;
mod kafka;
mod nats;
mod pool;
mod postgres;
mod publisher;
mod rabbitmq;
mod renewed;
mod scram;
mod settings;
pub mod sources;
mod stalls;
#[cfg(test)]
mod tests;
mod wire;

use bascule_targets::adapter::{AdapterPorts, Adapters};

/// Creates every adapter.
#[must_use]
pub fn all(ports: &AdapterPorts) -> Adapters {
    let mut all = Vec::new();
    all.extend(aws::adapters(ports));
    all.extend([nats::adapter(ports), rabbitmq::adapter(ports)]);
    all.push(("kafka", kafka::adapter(ports)));
    all.push(("grpc", grpc::adapter(ports)));
    all
}
