//! The peers of Kafka targets and sources.
//!
//! In: the address that a broker advertises.
//! Out: a fake cluster or Apache Kafka, each with the topic `events` and the user `app`.
//! Never: a broker that outlives its test.

pub mod commands;
pub mod fake;
pub mod real;

use std::net::SocketAddr;

use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    BasicAuthorization, ConnectionAuthorization, CreateServiceDestinationRequest, KafkaSaslMechanism,
};

use crate::client::secret;
use crate::peers::{Kind, Setup};

/// Kafka, for the conformance suite.
pub const KIND: Kind = Kind {
    name: "kafka",
    has_delivery_id: true,
    fake: |front| Ok(Box::new(fake::Cluster::start(&[front])?)),
    program: "kafka",
    real: |front, installed| Ok(Box::new(real::Broker::start(front, installed, None)?)),
};

/// The password of the user `app`.
pub const PASSWORD: &str = "secret";

/// The login of the user `app`.
#[must_use]
pub fn login(password: &str) -> Method {
    Method::Basic(BasicAuthorization { username: "app".to_owned(), password: secret(password) })
}

/// A destination without TLS for the topic `events`.
#[must_use]
pub fn setup(address: SocketAddr, method: Method, mechanism: KafkaSaslMechanism) -> Setup {
    let destination = CreateServiceDestinationRequest {
        addresses: vec![address.to_string()],
        plaintext: true,
        topic: "events".to_owned(),
        sasl_mechanism: mechanism.into(),
        ..Default::default()
    };
    let connection = ConnectionAuthorization { method: Some(method), ..Default::default() };
    Setup { connection, destination: Some(destination), ..Setup::default() }
}
