//! `bascule service-destination`: create, list, describe, update, delete.

use bascule_api::v1::{
    CreateServiceDestinationRequest, KafkaSaslMechanism, ListServiceDestinationsRequest,
    UpdateServiceDestinationRequest,
};
use bascule_plan::catalog;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::one_of;

pub(super) const MECHANISMS: [(&str, KafkaSaslMechanism); 3] = [
    ("PLAIN", KafkaSaslMechanism::Plain),
    ("SCRAM-SHA-256|SCRAM_SHA_256", KafkaSaslMechanism::ScramSha256),
    ("SCRAM-SHA-512|SCRAM_SHA_512", KafkaSaslMechanism::ScramSha512),
];

commands! {
    kind: catalog::SERVICE_DESTINATION,
    command: "service-destination",
    name: "Kind and name, as in `kafka/orders`; the kinds are kafka, nats, rabbitmq and grpc",
    required: {
        /// Connection that holds the login and TLS settings
        #[arg(long, value_name = "CONNECTION|ARN")]
        connection_arn: String => connection_arn,
        /// A server; repeat the flag or separate several by commas
        #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = trimmed)]
        address: Vec<String> => addresses,
    },
    optional: {
        /// Connect without TLS; works only for addresses in `delivery.allow_private`
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        plaintext: bool => plaintext,
        /// The topic; required
        #[arg(long, value_name = "NAME", help_heading = "Kafka")]
        topic: String => topic,
        /// The record's key, such as `$.detail.id`; defaults to the event's id
        #[arg(long, value_name = "TEMPLATE", help_heading = "Kafka")]
        record_key: String => key,
        /// How a password is sent: PLAIN, SCRAM-SHA-256 or, by default, SCRAM-SHA-512
        #[arg(long, value_name = "NAME", ignore_case = true, hide_possible_values = true, help_heading = "Kafka")]
        #[arg(value_parser = one_of(MECHANISMS))]
        sasl_mechanism: i32 => sasl_mechanism,
        /// SASL extensions for a login with a token, such as `logicalCluster=lkc-1,identityPoolId=pool-1`
        #[arg(long, value_name = "NAME=VALUE,...", help_heading = "Kafka")]
        sasl_extensions: String => sasl_extensions,
        /// The subject, such as `orders.<$.detail.region>`; required
        #[arg(long, value_name = "TEMPLATE", help_heading = "NATS")]
        subject: String => subject,
        /// The stream that must store the events; defaults to any
        #[arg(long, value_name = "NAME", help_heading = "NATS")]
        stream: String => stream,
        /// Start TLS before the server's greeting
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        #[arg(help_heading = "NATS")]
        tls_first: bool => tls_first,
        /// The virtual host; defaults to `/`
        #[arg(long, value_name = "NAME", help_heading = "RabbitMQ")]
        virtual_host: String => virtual_host,
        /// The exchange; without one, the routing key names a queue
        #[arg(long, value_name = "NAME", help_heading = "RabbitMQ")]
        exchange: String => exchange,
        /// The routing key, such as `orders.<$.detail.region>`
        #[arg(long, value_name = "TEMPLATE", help_heading = "RabbitMQ")]
        routing_key: String => routing_key,
    },
    create: CreateServiceDestinationRequest {},
    list: ListServiceDestinationsRequest {
        /// List only destinations that use this connection
        #[arg(long, value_name = "CONNECTION|ARN")]
        connection_arn: String => connection_arn,
    },
    describe,
    update: UpdateServiceDestinationRequest {},
    delete,
    columns: [("NAME", "Name"), ("ADDRESSES", "Addresses"), ("PLAINTEXT", "Plaintext")],
    wide: [("CONNECTION", "ConnectionArn"), ("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("ARN", "Arn")],
}

/// Lists of brokers are often written with a space after each comma.
pub(super) fn trimmed(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_owned()).filter(|it| !it.is_empty()).ok_or("one of the values is empty")
}
