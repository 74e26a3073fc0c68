//! Opens the source of a pipe with the client for its kind.

use std::sync::Arc;

use bascule_targets::adapter::AdapterPorts;
use bascule_targets::source::{OpenSource, SourceKind};

use crate::{aws, kafka, nats, postgres, rabbitmq};

/// Returns the function that opens sources outside the cluster.
#[must_use]
pub fn opener(ports: &AdapterPorts) -> OpenSource {
    let ports = ports.clone();
    Arc::new(move |setup| {
        let ports = ports.for_sink(&setup.login);
        match setup.kind {
            SourceKind::Queue => Box::pin(aws::source::open(ports, setup)),
            SourceKind::Kafka { .. } => Box::pin(kafka::source::open(ports, setup)),
            SourceKind::Nats { .. } => Box::pin(nats::source::open(ports, setup)),
            SourceKind::RabbitMq { .. } => Box::pin(rabbitmq::source::open(ports, setup)),
            SourceKind::Postgres { .. } => Box::pin(postgres::open(ports, setup)),
        }
    })
}
