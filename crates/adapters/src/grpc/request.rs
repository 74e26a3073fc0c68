//! Builds the metadata and the body of a call (<https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>).

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message as _;

use bascule_api::receiver::{DeliverEventsRequest, ReceiverEvent};
use bascule_model::connection::{Auth, Connection, ParameterLocation};
use bascule_targets::adapter::{Message, printable};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

pub(super) const PATH: &str = "/bascule.v1.Receiver/DeliverEvents";

/// Headers that gRPC or HTTP/2 define, in addition to those that begin with `grpc-`.
const RESERVED: [&str; 9] = [
    "connection",
    "content-length",
    "content-type",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The metadata of every call: the connection's headers and its login, unless that is a bearer token.
pub(super) fn metadata(connection: &Connection, timeout: Duration) -> Result<HeaderMap, AttemptOutcome> {
    let mut metadata = HeaderMap::new();
    metadata.insert("user-agent", HeaderValue::from_static("bascule"));
    for parameter in connection.parameters.iter().filter(|parameter| parameter.place == ParameterLocation::Header) {
        set(&mut metadata, &parameter.name, parameter.value.reveal())?;
    }
    match &connection.auth {
        Auth::ApiKey { header, value } => set(&mut metadata, header, value.reveal())?,
        Auth::Basic { user, password } => {
            let encoded = BASE64_STANDARD.encode(format!("{user}:{}", password.reveal()));
            set(&mut metadata, "authorization", &format!("Basic {encoded}"))?;
        }
        Auth::Oauth { .. } | Auth::RoleToken { .. } | Auth::Token { .. } | Auth::None => {}
        Auth::Signing { .. } | Auth::Aws(_) | Auth::Nkey { .. } => {
            let login = connection.auth.kind().word();
            return Err(misconfigured(&format!("a gRPC service cannot use a login of the type {login}")));
        }
    }
    metadata.insert("content-type", HeaderValue::from_static("application/grpc"));
    metadata.insert("te", HeaderValue::from_static("trailers"));
    if let Ok(value) = HeaderValue::from_str(&format!("{}m", timeout.as_millis())) {
        metadata.insert("grpc-timeout", value);
    }
    Ok(metadata)
}

/// Sets metadata that may be secret.
pub(super) fn set(metadata: &mut HeaderMap, name: &str, value: &str) -> Result<(), AttemptOutcome> {
    let is_free = |name: &HeaderName| !name.as_str().starts_with("grpc-") && !RESERVED.contains(&name.as_str());
    let (Some(key), Ok(mut value)) =
        (HeaderName::from_bytes(name.as_bytes()).ok().filter(is_free), HeaderValue::from_bytes(value.as_bytes()))
    else {
        let name = printable(name.as_bytes());
        return Err(misconfigured(&format!("the header `{name}` is reserved by gRPC, or contains invalid characters")));
    };
    value.set_sensitive(true);
    metadata.insert(key, value);
    Ok(())
}

/// Retried like a failed login, so that correcting the connection saves the events.
fn misconfigured(problem: &str) -> AttemptOutcome {
    AttemptOutcome::failed(DeadLetterCode::InvalidParameter, format!("{problem}. Correct the connection"))
}

/// One uncompressed message after its length.
pub(super) fn body(batch: &[Message]) -> Bytes {
    let event = |message: &Message| ReceiverEvent {
        delivery_id: message.delivery.to_string(),
        body: message.body.clone(),
        trace_header: message.trace_header.clone().unwrap_or_default(),
        ordering_key: message.order.as_ref().map(|order| order.key.clone()).unwrap_or_default(),
        sequence_number: message.order.as_ref().map_or(0, |order| order.sequence),
        traceparent: message.trace.as_ref().map(|context| context.traceparent()).unwrap_or_default(),
        tracestate: message.trace.as_ref().map(|context| context.state.clone()).unwrap_or_default(),
    };
    let message = DeliverEventsRequest { events: batch.iter().map(event).collect() }.encode_to_vec();
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    Bytes::from([[0].as_slice(), length.as_slice(), message.as_slice()].concat())
}

#[cfg(test)]
mod tests {
    use bascule_model::connection::{ConnectionTls, Parameter, Secret};
    use bascule_model::name::ConnectionName;

    use super::*;

    #[test]
    fn logins_become_metadata_that_cannot_change_the_protocol() {
        let secret = |text: &str| Secret::new(text.to_owned());
        let key = |header: &str, value: &str| Auth::ApiKey { header: header.to_owned(), value: secret(value) };
        let basic = Auth::Basic { user: "me".to_owned(), password: secret("hunter2") };
        for (auth, expected) in [
            (key("X-Key", "hunter2"), Ok(("x-key", "hunter2"))),
            (basic, Ok(("authorization", "Basic bWU6aHVudGVyMg=="))),
            (Auth::None, Ok(("tenant", "a"))),
            (Auth::None, Ok(("grpc-timeout", "1500m"))),
            (key("Grpc-Encoding", "hunter2"), Err("`Grpc-Encoding` is reserved")),
            (key("te", "hunter2"), Err("`te` is reserved")),
            (key("x-key", "hunter2\n"), Err("invalid characters")),
            (Auth::Signing { secrets: vec![secret("hunter2")] }, Err("type SIGNING_SECRET")),
        ] {
            let place = ParameterLocation::Header;
            let connection = Connection {
                name: ConnectionName::parse("c").unwrap(),
                description: String::new(),
                auth,
                parameters: vec![Parameter { place, name: "Tenant".to_owned(), value: secret("a"), hidden: false }],
                tls: ConnectionTls::default(),
            };
            let found = metadata(&connection, Duration::from_millis(1_500));
            let shown = format!("{found:?}");
            assert!(!shown.contains("hunter2"), "{shown}");
            match expected {
                Ok((name, value)) => assert_eq!(found.unwrap()[name], value),
                Err(text) => assert!(shown.starts_with("Err(Failed") && shown.contains(text), "{shown}"),
            }
        }
    }
}
