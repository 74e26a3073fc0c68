//! Validates the settings of a service destination, and gives them the type of their kind.

use bascule_api::v1::{CreateServiceDestinationRequest as Request, KafkaSaslMechanism};
use bascule_egress::Address;
use bascule_model::fault::Fault;
use bascule_model::name::DestinationName;

use crate::key_template::KeyTemplate;

/// The key of a Kafka record, unless its destination names one.
pub const KAFKA_DEFAULT_KEY: &str = "$.id";

/// Maximum addresses of a destination.
const ADDRESSES_LIMIT_COUNT: usize = 16;
/// Kafka's limit for the name of a topic.
const TOPIC_LIMIT_CHARS: usize = 249;
/// The length of all SASL extensions together.
const EXTENSIONS_LIMIT_BYTES: usize = 1_024;
/// The limit of AMQP's short strings, and of a stream's name in NATS.
const NAME_LIMIT_BYTES: usize = 255;

/// The settings of a service destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceSettings {
    /// The servers; at least one.
    pub addresses: Vec<Address>,
    /// The settings of its kind.
    pub protocol: Protocol,
}

/// The settings of each kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Protocol {
    /// Apache Kafka.
    Kafka {
        /// The topic.
        topic: String,
        /// The record's key.
        key: KeyTemplate,
        /// How a password is sent.
        sasl_mechanism: KafkaSaslMechanism,
        /// What is sent with a token, each as `NAME=VALUE`.
        sasl_extensions: Vec<String>,
    },
    /// NATS JetStream.
    Nats {
        /// The subject.
        subject: KeyTemplate,
        /// The stream that must store the events.
        stream: Option<String>,
        /// Whether TLS starts before the server's greeting.
        tls_first: bool,
    },
    /// RabbitMQ.
    RabbitMq {
        /// The virtual host.
        virtual_host: String,
        /// The exchange; empty for the default one.
        exchange: String,
        /// The routing key.
        routing_key: KeyTemplate,
    },
    /// A service that implements `bascule.v1.Receiver`.
    Grpc,
}

/// Validates a destination's name, `KIND/NAME`, and returns the kind.
///
/// # Errors
/// Fails if the kind is unknown or the name is invalid.
pub fn kind_of(name: &str) -> Result<&str, Fault> {
    match name.split_once('/') {
        Some((kind @ ("kafka" | "nats" | "rabbitmq" | "grpc"), rest)) => DestinationName::parse(rest).map(|_| kind),
        _ => {
            let reason = "it must begin with `kafka/`, `nats/`, `rabbitmq/` or `grpc/`, as in `kafka/orders`";
            Err(Fault::invalid("Name", reason, name))
        }
    }
}

impl ServiceSettings {
    /// Reads a destination.
    ///
    /// # Errors
    /// Fails on the first invalid setting.
    pub fn of(request: &Request) -> Result<Self, Fault> {
        let kind = kind_of(&request.name)?;
        check_kind_of_settings(request, kind)?;
        let count = request.addresses.len();
        if !(1..=ADDRESSES_LIMIT_COUNT).contains(&count) {
            let reason = format!("there must be 1 to {ADDRESSES_LIMIT_COUNT} addresses");
            return Err(Fault::invalid("Addresses", reason, &count.to_string()));
        }
        let addresses = request.addresses.iter().map(|text| address(text)).collect::<Result<_, _>>()?;
        let protocol = match kind {
            "kafka" => kafka(request)?,
            "nats" => nats(request)?,
            "rabbitmq" => rabbitmq(request)?,
            _ => Protocol::Grpc,
        };
        Ok(Self { addresses, protocol })
    }
}

fn check_kind_of_settings(request: &Request, kind: &str) -> Result<(), Fault> {
    let mechanism = if request.sasl_mechanism == 0 { "" } else { request.sasl_mechanism().as_str_name() };
    let settings = [
        ("kafka", "Topic", request.topic.as_str()),
        ("kafka", "Key", request.key.as_str()),
        ("kafka", "SaslMechanism", mechanism.trim_start_matches("KAFKA_SASL_MECHANISM_")),
        ("kafka", "SaslExtensions", request.sasl_extensions.as_str()),
        ("nats", "Subject", request.subject.as_str()),
        ("nats", "Stream", request.stream.as_str()),
        ("nats", "TlsFirst", if request.tls_first { "true" } else { "" }),
        ("rabbitmq", "VirtualHost", request.virtual_host.as_str()),
        ("rabbitmq", "Exchange", request.exchange.as_str()),
        ("rabbitmq", "RoutingKey", request.routing_key.as_str()),
    ];
    match settings.into_iter().find(|(owner, _, value)| !value.is_empty() && *owner != kind) {
        Some((owner, field, value)) => {
            Err(Fault::invalid(field, format!("only `{owner}/` destinations have this setting"), value))
        }
        None => Ok(()),
    }
}

fn address(text: &str) -> Result<Address, Fault> {
    // A URL may contain a password, which must not be repeated.
    let shown = text.rsplit('@').next().unwrap_or_default();
    let reason =
        "each must be `host:port` without a scheme or login, such as `broker.example.com:9092` or `[::1]:9092`";
    text.parse().map_err(|_| Fault::invalid("Addresses", reason, shown))
}

fn kafka(request: &Request) -> Result<Protocol, Fault> {
    let topic = request.topic.clone();
    let is_plain = topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    if !is_plain || topic.len() > TOPIC_LIMIT_CHARS || matches!(topic.as_str(), "" | "." | "..") {
        let reason = format!("it must have 1 to {TOPIC_LIMIT_CHARS} characters from `.-_A-Za-z0-9`");
        return Err(Fault::invalid("Topic", reason, &topic));
    }
    let key = KeyTemplate::parse("Key", if request.key.is_empty() { KAFKA_DEFAULT_KEY } else { &request.key })?;
    let sasl_extensions = sasl_extensions(&request.sasl_extensions)?;
    Ok(Protocol::Kafka { topic, key, sasl_mechanism: request.sasl_mechanism(), sasl_extensions })
}

/// Parses the form that librdkafka's `sasl.oauthbearer.extensions` has, in which `\,` is a comma within a value.
fn sasl_extensions(text: &str) -> Result<Vec<String>, Fault> {
    let invalid = |reason: String| Fault::invalid("SaslExtensions", reason, text);
    if text.len() > EXTENSIONS_LIMIT_BYTES || !text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        return Err(invalid(format!("it must have at most {EXTENSIONS_LIMIT_BYTES} printable ASCII characters")));
    }
    let (mut names, mut all) = (Vec::new(), Vec::new());
    let escaped = text.replace(r"\,", "\0");
    for pair in escaped.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').map_or((pair, ""), |(name, value)| (name.trim(), value.trim()));
        // RFC 7628 section 3.1 allows only letters, and `auth` holds the token.
        let is_name = !name.is_empty() && name != "auth" && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        if !is_name || value.is_empty() || names.contains(&name) {
            let reason = "it must be `NAME=VALUE,NAME=VALUE`, with different names of only letters, and not `auth`";
            return Err(invalid(reason.to_owned()));
        }
        names.push(name);
        all.push(format!("{name}={}", value.replace('\0', ",")));
    }
    Ok(all)
}

fn nats(request: &Request) -> Result<Protocol, Fault> {
    let is_token =
        |token: &str| !token.is_empty() && !token.contains(|it: char| it.is_whitespace() || "*>".contains(it));
    if request.subject.is_empty() {
        return Err(Fault::invalid("Subject", "a `nats/` destination needs a subject, such as `orders.new`", ""));
    }
    let subject = KeyTemplate::parse("Subject", &request.subject)?;
    let example = subject.example();
    // Subjects that begin with `$` are the server's own API, and `_INBOX` is for replies.
    if !example.split('.').all(is_token) || example.starts_with('$') || example.starts_with("_INBOX") {
        let reason = "it must be words joined by dots, without white space or wildcards, and not begin with `$` or \
                      `_INBOX`";
        return Err(Fault::invalid("Subject", reason, &request.subject));
    }
    let stream = Some(short_name("Stream", &request.stream)?).filter(|stream| !stream.is_empty());
    if stream.as_ref().is_some_and(|stream| !is_token(stream) || stream.contains(['.', '/', '\\'])) {
        return Err(Fault::invalid("Stream", r"it must not contain white space or any of `.*>/\`", &request.stream));
    }
    if request.tls_first && request.plaintext {
        return Err(Fault::invalid("TlsFirst", "it cannot be combined with Plaintext", "true"));
    }
    Ok(Protocol::Nats { subject, stream, tls_first: request.tls_first })
}

fn rabbitmq(request: &Request) -> Result<Protocol, Fault> {
    if request.exchange.is_empty() && request.routing_key.is_empty() {
        return Err(Fault::invalid("RoutingKey", "without an exchange, it must name a queue", ""));
    }
    let virtual_host = if request.virtual_host.is_empty() { "/" } else { &request.virtual_host };
    Ok(Protocol::RabbitMq {
        virtual_host: short_name("VirtualHost", virtual_host)?,
        exchange: short_name("Exchange", &request.exchange)?,
        routing_key: KeyTemplate::parse("RoutingKey", &request.routing_key)?,
    })
}

fn short_name(field: &str, text: &str) -> Result<String, Fault> {
    if text.len() > NAME_LIMIT_BYTES || text.chars().any(char::is_control) {
        let reason = format!("it must have at most {NAME_LIMIT_BYTES} bytes, and no control characters");
        return Err(Fault::invalid(field, reason, text));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sasl_extensions_are_pairs_that_cannot_change_the_token() {
        assert_eq!(sasl_extensions(r"a=1, bC = x=y\,z,").unwrap(), ["a=1", "bC=x=y,z"]);
        assert!(sasl_extensions("").unwrap().is_empty());
        for text in ["a", "a=", "=1", "a_b=1", "a=1,a=2", "auth=Bearer x", "a=1\u{1}auth=x", &"a".repeat(1_025)] {
            assert!(sasl_extensions(text).is_err(), "{text}");
        }
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        let of =
            |name: &str| Request { name: name.to_owned(), addresses: vec!["h:1".to_owned()], ..Request::default() };
        let topic = |topic: &str| Request { topic: topic.to_owned(), ..of("kafka/a") };
        let subject = |subject: &str| Request { subject: subject.to_owned(), ..of("nats/a") };
        let at = |address: &str, count| Request { addresses: vec![address.to_owned(); count], ..of("grpc/a") };
        for (request, field) in [
            (of("grpc/a"), None),
            (of("a"), Some("Name")),
            (of("smtp/a"), Some("Name")),
            (of("grpc/a/b"), Some("Name")),
            (at("[::1]:1", 16), None),
            (at("h:1", 17), Some("Addresses")),
            (at("h:1", 0), Some("Addresses")),
            (at("h", 1), Some("Addresses")),
            (at("amqp://u:s3cret@h:1", 1), Some("Addresses")),
            (Request { topic: "t".to_owned(), ..of("grpc/a") }, Some("Topic")),
            (topic("a.b-c_1"), None),
            (topic(""), Some("Topic")),
            (topic("a b"), Some("Topic")),
            (topic(&"t".repeat(250)), Some("Topic")),
            (Request { key: "<a>".to_owned(), ..topic("t") }, Some("Key")),
            (subject("a.<$.detail.b>"), None),
            (subject("$.source"), None),
            (subject(""), Some("Subject")),
            (subject("a..b"), Some("Subject")),
            (subject("a.>"), Some("Subject")),
            (subject("a b"), Some("Subject")),
            (subject("$JS.API.STREAM.DELETE.a"), Some("Subject")),
            (subject("_INBOX.a"), Some("Subject")),
            (Request { stream: "a.b".to_owned(), ..subject("a") }, Some("Stream")),
            (Request { tls_first: true, plaintext: true, ..subject("a") }, Some("TlsFirst")),
            (of("rabbitmq/a"), Some("RoutingKey")),
            (Request { exchange: "e".to_owned(), ..of("rabbitmq/a") }, None),
            (Request { exchange: "e".repeat(256), ..of("rabbitmq/a") }, Some("Exchange")),
        ] {
            let error = ServiceSettings::of(&request).err();
            assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
            match (&error, field) {
                (None, None) => {}
                (Some(Fault::Invalid { field: found, .. }), Some(field)) if found.ends_with(field) => {}
                _ => panic!("{request:?}: {error:?}"),
            }
        }
    }
}
