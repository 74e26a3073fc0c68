//! A gRPC client that uses an earlier release's API descriptors and, like that release's clients, ignores newer fields.
//!
//! Requests and responses use protobuf's JSON mapping with the original field names.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::Context;
use bytes::{Buf, BufMut};
use prost_reflect::prost::Message;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, MethodDescriptor,
    ReflectMessage, Value as Field,
};
use serde_json::{Map, Value, json};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Status};

use crate::Outcome;

const TIMESTAMP: &str = "google.protobuf.Timestamp";
/// Maximum pages per listing. More indicates a pagination loop.
const PAGES_LIMIT: usize = 1_000;

/// A client driven by API descriptors.
#[derive(Debug, Clone)]
pub struct DescriptorClient {
    methods: BTreeMap<String, MethodDescriptor>,
    channel: Channel,
    session_token: Option<String>,
}

impl DescriptorClient {
    /// Connects using `context`. `contract` is an encoded `FileDescriptorSet`.
    ///
    /// # Errors
    /// Fails if the descriptors are invalid or the connection cannot be established.
    pub async fn connect(context: &Context, contract: &[u8]) -> Outcome<Self> {
        let pool = DescriptorPool::decode(contract)?;
        let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
        let methods = methods.map(|method| (method.name().to_owned(), method)).collect();
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&context.ca))
            .identity(Identity::from_pem(&context.cert, &context.key));
        let channel = Endpoint::from_shared(context.endpoint.clone())?.tls_config(tls)?.connect().await?;
        Ok(Self { methods, channel, session_token: None })
    }

    /// Returns a clone that sends a role's session token, or uses only the certificate if `token` is `None`.
    #[must_use]
    pub fn with_session_token(&self, token: Option<&str>) -> Self {
        Self { session_token: token.map(str::to_owned), ..self.clone() }
    }

    /// Calls the operation of this name.
    ///
    /// # Errors
    /// Fails if the request does not fit the descriptors or the call is rejected.
    pub async fn call(&self, operation: &str, request: Value) -> Outcome<Value> {
        let method = self.methods.get(operation).with_context(|| format!("there is no operation `{operation}`"))?;
        let path = format!("/{}/{operation}", method.parent_service().full_name());
        let mut request = Request::new(message(&method.input(), &request)?.encode_to_vec());
        request.set_timeout(std::time::Duration::from_secs(20));
        if let Some(token) = &self.session_token {
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
        }
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await?;
        let answer = client.unary(request, PathAndQuery::try_from(path)?, PassthroughCodec).await;
        let answer = answer.with_context(|| operation.to_owned())?.into_inner();
        Ok(written_message(&DynamicMessage::decode(method.output(), answer.as_slice())?))
    }

    /// Every item of a list, page after page.
    ///
    /// # Errors
    /// As [`DescriptorClient::call`].
    pub async fn all(&self, operation: &str, request: Value) -> Outcome<Vec<Value>> {
        let (mut request, mut items) = (request, Vec::new());
        for _ in 0..PAGES_LIMIT {
            let answer = self.call(operation, request.clone()).await?;
            for (name, value) in answer.as_object().context("an answer that is no message")? {
                match value {
                    Value::Array(more) => items.extend(more.iter().cloned()),
                    _ => ensure!(name == "next_page_token", "`{operation}` answers `{name}`, which is no list"),
                }
            }
            match answer.get("next_page_token") {
                Some(token) => request["page_token"] = token.clone(),
                None => return Ok(items),
            }
        }
        bail!("`{operation}` has more than {PAGES_LIMIT} pages")
    }
}

/// Converts a JSON object to a message of the given type.
fn message(kind: &MessageDescriptor, object: &Value) -> Outcome<DynamicMessage> {
    let mut made = DynamicMessage::new(kind.clone());
    for (name, value) in object.as_object().context("a message is written as an object")? {
        let problem = || format!("`{name}` of `{}` cannot be {value}", kind.full_name());
        let field = kind.get_field_by_name(name).with_context(problem)?;
        let value = match value {
            Value::Array(items) if field.cardinality() == Cardinality::Repeated => {
                Field::List(items.iter().map(|item| read(&field, item)).collect::<Outcome<_>>()?)
            }
            one => read(&field, one)?,
        };
        made.try_set_field(&field, value).with_context(problem)?;
    }
    Ok(made)
}

fn read(field: &FieldDescriptor, value: &Value) -> Outcome<Field> {
    let number = || value.as_u64().with_context(|| format!("`{}` is a number", field.name()));
    Ok(match field.kind() {
        Kind::String => Field::String(value.as_str().context("a text")?.to_owned()),
        Kind::Bool => Field::Bool(value.as_bool().context("true or false")?),
        Kind::Uint32 => Field::U32(number()?.try_into()?),
        Kind::Uint64 => Field::U64(number()?),
        Kind::Int32 => Field::I32(number()?.try_into()?),
        Kind::Enum(_) => Field::EnumNumber(number()?.try_into()?),
        Kind::Message(inner) => Field::Message(message(&inner, value)?),
        other => bail!("`{}` is {other:?}, which no test has written yet", field.name()),
    })
}

/// Converts a message to JSON, omitting fields with default values.
fn written_message(message: &DynamicMessage) -> Value {
    if message.descriptor().full_name() == TIMESTAMP {
        let part = |name: &str| message.get_field_by_name(name).map(|part| part.into_owned());
        let seconds = part("seconds").and_then(|part| part.as_i64()).unwrap_or_default();
        let nanos = part("nanos").and_then(|part| part.as_i32()).unwrap_or_default();
        return prost_types::Timestamp { seconds, nanos }.to_string().into();
    }
    let fields = message.fields().map(|(field, value)| (field.name().to_owned(), written(&field.kind(), value)));
    Value::Object(fields.collect::<Map<String, Value>>())
}

fn written(kind: &Kind, value: &Field) -> Value {
    match value {
        Field::Bool(value) => json!(value),
        Field::I32(value) => json!(value),
        Field::U32(value) => json!(value),
        // JSON numbers cannot reliably hold 64-bit integers.
        Field::I64(value) => json!(value.to_string()),
        Field::U64(value) => json!(value.to_string()),
        Field::F32(value) => json!(value),
        Field::F64(value) => json!(value),
        Field::String(value) => json!(value),
        Field::Bytes(value) => {
            json!(base64::Engine::encode(&base64::engine::general_purpose::STANDARD, value))
        }
        Field::EnumNumber(number) => {
            let named = if let Kind::Enum(kind) = kind { kind.get_value(*number) } else { None };
            named.map_or_else(|| json!(number), |value| json!(value.name()))
        }
        Field::Message(message) => written_message(message),
        Field::List(items) => items.iter().map(|item| written(kind, item)).collect(),
        Field::Map(entries) => {
            let kind =
                if let Kind::Message(entry) = kind { entry.map_entry_value_field().kind() } else { kind.clone() };
            Value::Object(entries.iter().map(|(key, value)| (written_key(key), written(&kind, value))).collect())
        }
    }
}

fn written_key(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}

/// A codec that passes encoded messages through unchanged.
#[derive(Debug, Clone, Copy)]
struct PassthroughCodec;

impl Codec for PassthroughCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for PassthroughCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&message);
        Ok(())
    }
}

impl Decoder for PassthroughCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let mut message = vec![0; from.remaining()];
        from.copy_to_slice(&mut message);
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_from_json_and_written_as_json() {
        let pool = DescriptorPool::decode(bascule_api::FILE_DESCRIPTOR_SET).unwrap();
        let check = |kind: &str, value: Value| {
            let kind = pool.get_message_by_name(kind).unwrap();
            let bytes = message(&kind, &value).unwrap().encode_to_vec();
            assert_eq!(written_message(&DynamicMessage::decode(kind, bytes.as_slice()).unwrap()), value);
        };
        check("bascule.v1.ReceiveMessageRequest", json!({"queue_name": "kept", "max_messages": 10}));
        let entry = json!({"source": "a", "detail": "{}", "resources": ["b", "c"]});
        check("bascule.v1.PutEventsRequest", json!({"entries": [entry]}));
        let kind = pool.get_message_by_name("bascule.v1.PutEventsRequestEntry").unwrap();
        let timed = bascule_api::v1::PutEventsRequestEntry {
            time: Some(prost_types::Timestamp { seconds: 1_797_999_946, nanos: 5_000_000 }),
            ..Default::default()
        };
        let timed = DynamicMessage::decode(kind.clone(), timed.encode_to_vec().as_slice()).unwrap();
        assert_eq!(written_message(&timed), json!({"time": "2026-12-23T04:25:46.005Z"}));
        assert!(message(&kind, &json!({"sauce": "a"})).is_err(), "a field that is none");
        assert!(message(&kind, &json!({"source": 1})).is_err(), "a number that should be a text");
    }
}
