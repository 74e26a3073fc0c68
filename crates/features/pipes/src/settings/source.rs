//! Validates the settings that say what a pipe reads.

use bascule_api::v1::{
    CreatePipeRequest as Request, CreateServiceDestinationRequest, KafkaSaslMechanism, PipeStartingPosition,
};
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::outbox::OutboxTable;
use bascule_targets::service::{Protocol, ServiceSettings};
use bascule_targets::source::{Address, SourceKind};

/// The limit of AMQP's short strings, and a generous one for the other names.
const NAME_LIMIT_BYTES: usize = 255;
const FORMS: &str = "it must be the ARN of a queue, `postgres://HOST:PORT/DATABASE`, `kafka://HOST:PORT`, \
                     `amqp://HOST:PORT` or `nats://HOST:PORT`";

/// What a pipe reads.
pub(crate) struct SourceSettings {
    /// As the pipe names it.
    pub(crate) name: String,
    pub(crate) addresses: Vec<Address>,
    pub(crate) kind: SourceKind,
    pub(crate) plaintext: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Kafka,
    Nats,
    RabbitMq,
    Postgres,
}

impl Server {
    fn of_scheme(scheme: &str) -> Option<Self> {
        Some(match scheme {
            "kafka" | "smk" => Self::Kafka,
            "nats" => Self::Nats,
            "amqp" | "amqps" => Self::RabbitMq,
            "postgres" | "postgresql" => Self::Postgres,
            _ => return None,
        })
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka",
            Self::Nats => "NATS",
            Self::RabbitMq => "RabbitMQ",
            Self::Postgres => "PostgreSQL",
        }
    }

    const fn default_port(self, plaintext: bool) -> u16 {
        match self {
            Self::Kafka => 9092,
            Self::Nats => 4222,
            Self::RabbitMq if plaintext => 5672,
            Self::RabbitMq => 5671,
            Self::Postgres => 5432,
        }
    }
}

impl SourceSettings {
    pub(crate) fn of(request: &Request, account: AccountId) -> Result<Self, Fault> {
        let (name, plaintext) = (request.source.clone(), request.plaintext);
        if name.starts_with("arn:") {
            check_queue(&name)?;
            check_owners(request, None)?;
            return Ok(Self { name, addresses: Vec::new(), kind: SourceKind::Queue, plaintext });
        }
        // The text may hold a password, which must not be repeated.
        if name.contains(['@', '?', '=']) {
            let reason = "it must have no login and no parameters. Put the login and the TLS settings in a connection";
            return Err(Fault::invalid("Source", reason, ""));
        }
        let wrong = || Fault::invalid("Source", FORMS, &name);
        let (scheme, rest) = name.split_once("://").ok_or_else(wrong)?;
        let server = Server::of_scheme(scheme).ok_or_else(wrong)?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let with_port = || format!("{authority}:{}", server.default_port(plaintext)).parse::<Address>();
        let first = authority.parse::<Address>().or_else(|_| with_port()).map_err(|_| wrong())?;
        if path.is_empty() == (server == Server::Postgres) {
            return Err(wrong());
        }
        if scheme == "amqps" && plaintext {
            return Err(Fault::invalid("Plaintext", "it cannot be combined with `amqps://`", "true"));
        }
        check_owners(request, Some(server))?;
        if request.connection_arn.is_empty() {
            let reason = format!("a pipe from {} needs a connection, even if the server has no login", server.name());
            return Err(Fault::invalid("ConnectionArn", reason, ""));
        }
        let ServiceSettings { addresses, protocol } = as_destination(request, server, &first)?;
        Ok(Self { kind: kind(request, (protocol, path), account)?, name, addresses, plaintext })
    }

    /// The word for its kind in the default detail type, as in AWS.
    pub(crate) const fn label(&self) -> &'static str {
        match self.kind {
            SourceKind::Queue => "aws:sqs",
            SourceKind::Kafka { .. } => "SelfManagedKafka",
            SourceKind::Nats { .. } => "nats",
            SourceKind::RabbitMq { .. } => "aws:rmq",
            SourceKind::Postgres { .. } => "postgres",
        }
    }
}

fn check_queue(text: &str) -> Result<(), Fault> {
    let reason = match Arn::parse("Source", text)?.service() {
        "sqs" => return Ok(()),
        "kinesis" => "Kinesis streams are not supported as a source",
        "dynamodb" => "DynamoDB streams are not supported as a source",
        "kafka" => "name a broker of the MSK cluster instead of its ARN, as `kafka://HOST:PORT`",
        "mq" => "name a RabbitMQ broker by its address, as `amqp://HOST:PORT`. ActiveMQ is not supported as a source",
        _ => FORMS,
    };
    Err(Fault::invalid("Source", reason, text))
}

/// Refuses the settings of other kinds of source. A queue has no `server`.
fn check_owners(request: &Request, server: Option<Server>) -> Result<(), Fault> {
    use Server::{Kafka, Nats, Postgres, RabbitMq};
    let settings = [
        (None, "ConnectionArn", !request.connection_arn.is_empty()),
        (None, "AdditionalAddresses", !request.additional_addresses.is_empty()),
        (None, "Plaintext", request.plaintext),
        (Some(Kafka), "Topic", !request.topic.is_empty()),
        (Some(Kafka), "ConsumerGroup", !request.consumer_group.is_empty()),
        (Some(Kafka), "StartingPosition", request.starting_position != 0),
        (Some(Kafka), "SaslMechanism", request.sasl_mechanism != 0),
        (Some(Kafka), "SaslExtensions", !request.sasl_extensions.is_empty()),
        (Some(Nats), "Stream", !request.stream.is_empty()),
        (Some(Nats), "Consumer", !request.consumer.is_empty()),
        (Some(Nats), "TlsFirst", request.tls_first),
        (Some(RabbitMq), "VirtualHost", !request.virtual_host.is_empty()),
        (Some(RabbitMq), "Queue", !request.queue.is_empty()),
        (Some(Postgres), "Table", !request.table.is_empty()),
    ];
    let is_foreign = |owner: Option<Server>| server.is_none() || owner.is_some_and(|owner| Some(owner) != server);
    let Some((owner, field, _)) = settings.into_iter().find(|(owner, _, is_set)| *is_set && is_foreign(*owner)) else {
        return Ok(());
    };
    let owner = owner.map_or("a broker or a database", Server::name);
    Err(Fault::invalid(field, format!("only a pipe from {owner} has this setting"), ""))
}

/// Validates the settings that a destination at the same server would have too.
fn as_destination(request: &Request, server: Server, first: &Address) -> Result<ServiceSettings, Fault> {
    let unknown = |field, value: i32| Fault::invalid(field, "unknown value", &value.to_string());
    KafkaSaslMechanism::try_from(request.sasl_mechanism)
        .map_err(|_| unknown("SaslMechanism", request.sasl_mechanism))?;
    PipeStartingPosition::try_from(request.starting_position)
        .map_err(|_| unknown("StartingPosition", request.starting_position))?;
    let placeholder = |owner| if server == owner { "unused".to_owned() } else { String::new() };
    let kind = match server {
        Server::Kafka => "kafka",
        Server::Nats => "nats",
        Server::RabbitMq => "rabbitmq",
        // It has only addresses too.
        Server::Postgres => "grpc",
    };
    ServiceSettings::of(&CreateServiceDestinationRequest {
        name: format!("{kind}/source"),
        addresses: [first.to_string()].into_iter().chain(request.additional_addresses.clone()).collect(),
        plaintext: request.plaintext,
        topic: request.topic.clone(),
        sasl_mechanism: request.sasl_mechanism,
        sasl_extensions: request.sasl_extensions.clone(),
        subject: placeholder(Server::Nats),
        stream: request.stream.clone(),
        tls_first: request.tls_first,
        virtual_host: request.virtual_host.clone(),
        routing_key: placeholder(Server::RabbitMq),
        ..CreateServiceDestinationRequest::default()
    })
}

fn kind(request: &Request, (protocol, path): (Protocol, &str), account: AccountId) -> Result<SourceKind, Fault> {
    let or = |given: &str, default: String| if given.is_empty() { default } else { given.to_owned() };
    Ok(match protocol {
        Protocol::Kafka { topic, sasl_mechanism, sasl_extensions, .. } => SourceKind::Kafka {
            topic,
            group: name(
                "ConsumerGroup",
                &or(&request.consumer_group, format!("bascule.{account}.{}", request.name)),
                "",
            )?,
            starts_at_end: request.starting_position() == PipeStartingPosition::Latest,
            sasl_mechanism,
            sasl_extensions,
        },
        // Both become parts of a subject.
        Protocol::Nats { tls_first, .. } => SourceKind::Nats {
            stream: name("Stream", &request.stream, r" .*>/\")?,
            consumer: name("Consumer", &request.consumer, r" .*>/\")?,
            tls_first,
        },
        Protocol::RabbitMq { virtual_host, .. } => {
            SourceKind::RabbitMq { virtual_host, queue: name("Queue", &request.queue, "")? }
        }
        Protocol::Grpc => SourceKind::Postgres {
            database: name("Source", path, "/")?,
            table: OutboxTable::parse(&or(&request.table, OutboxTable::DEFAULT.to_owned()))?,
        },
    })
}

fn name(field: &str, text: &str, forbidden: &str) -> Result<String, Fault> {
    let is_plain = !text.contains(|letter: char| letter.is_control() || forbidden.contains(letter));
    if is_plain && (1..=NAME_LIMIT_BYTES).contains(&text.len()) {
        return Ok(text.to_owned());
    }
    let others = if forbidden.is_empty() { String::new() } else { format!(" or any of `{forbidden}`") };
    let reason =
        format!("this source needs a name of 1 to {NAME_LIMIT_BYTES} bytes, without control characters{others}");
    Err(Fault::invalid(field, reason, text))
}
