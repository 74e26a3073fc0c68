//! Converts API messages to JSON values.

use bascule_model::time::Millis;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MapKey, ReflectMessage, Value as Field};

use super::names::{self, JsonMember, JsonMembers};
use super::{ContractMessage, Object, Value};

/// How times are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Times {
    /// As RFC 3339 text in whole seconds: `2026-11-23T09:30:00Z`.
    Text,
    /// As whole seconds since 1970, like AWS's JSON protocols.
    EpochSeconds,
}

/// Encoding options. Unset strings and messages, unspecified enum values and secrets are always omitted. A caller that
/// must output a secret adds it explicitly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Style {
    /// How times are written.
    pub times: Times,
    /// Whether to write 0 and `false` for fields that do not distinguish them from unset.
    pub zeros: bool,
    /// Whether to write empty lists and maps, and messages and optional strings that are set but empty.
    pub empty: bool,
}

impl Style {
    /// For displaying responses: keeps zeros and omits empty values.
    pub const ANSWER: Self = Self { times: Times::Text, zeros: true, empty: false };
    /// The shortest form that decodes to the same message, apart from secrets.
    pub const EXACT: Self = Self { times: Times::Text, zeros: false, empty: true };
}

/// Encodes a message as an object, which never contains `null`.
#[must_use]
pub fn encode<M: ContractMessage>(message: &M, style: Style) -> Object {
    encode_bytes(&M::full_name(), &message.encode_to_vec(), style)
}

fn encode_bytes(name: &str, bytes: &[u8], style: Style) -> Object {
    let Some(descriptor) = names::message(name) else { return Object::default() };
    // Decoding freshly encoded bytes cannot fail.
    let message = DynamicMessage::decode(descriptor, bytes);
    message.map(|message| encode_dynamic(&message, style)).unwrap_or_default()
}

/// Like [`encode`], for a message type known only at run time.
#[must_use]
pub fn encode_dynamic(message: &DynamicMessage, style: Style) -> Object {
    names::members(&message.descriptor()).map(|members| object(members, message, style)).unwrap_or_default()
}

fn object(members: &JsonMembers, message: &DynamicMessage, style: Style) -> Object {
    let mut out = Object::default();
    for (name, member) in &members.0 {
        let value = match member {
            JsonMember::Field(place) if place.is_secret => None,
            JsonMember::Field(place) => {
                let value = field(&place.path, message, Style { zeros: style.zeros && !place.omits_zero, ..style });
                if place.as_pairs { value.map(pairs) } else { value }
            }
            JsonMember::Object(inner) => {
                Some(object(inner, message, style)).filter(|it| !it.is_empty()).map(Value::Object)
            }
        };
        if let Some(value) = value {
            out.push(name.clone(), value);
        }
    }
    out
}

/// Encodes the value at a field path. Returns `None` if the value is omitted.
fn field(path: &[FieldDescriptor], message: &DynamicMessage, style: Style) -> Option<Value> {
    let (first, rest) = path.split_first()?;
    if !rest.is_empty() {
        return message.has_field(first).then(|| field(rest, message.get_field(first).as_message()?, style))?;
    }
    let is_set = message.has_field(first);
    let is_number = !matches!(first.kind(), Kind::Message(_) | Kind::Enum(_) | Kind::String | Kind::Bytes);
    let zero = style.zeros && is_number && !first.supports_presence() && !first.is_list();
    let empty = style.empty && (first.is_list() || first.is_map());
    if !is_set && !zero && !empty {
        return None;
    }
    match (&*message.get_field(first), first.kind()) {
        (Field::List(values), kind) => {
            let values = values.iter().filter_map(|value| single(value, &kind, style)).collect();
            Some(Value::List(values))
        }
        (Field::Map(entries), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let mut entries: Vec<(&MapKey, &Field)> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let mut object = Object::default();
            for (key, value) in entries {
                let value = key.as_str().zip(single(value, &kind, style));
                value.into_iter().for_each(|(key, value)| object.push(key.to_owned(), value));
            }
            Some(Value::Object(object))
        }
        (value, kind) => single(value, &kind, style).filter(|value| style.empty || !is_empty(value)),
    }
}

/// Converts an object to a list of objects with `Key` and `Value` members.
fn pairs(value: Value) -> Value {
    let Value::Object(members) = value else { return value };
    let pair = |(key, value)| {
        let mut pair = Object::default();
        pair.push("Key".to_owned(), Value::Text(key));
        pair.push("Value".to_owned(), value);
        Value::Object(pair)
    };
    Value::List(members.into_iter().map(pair).collect())
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Text(text) => text.is_empty(),
        Value::Object(object) => object.is_empty(),
        _ => false,
    }
}

fn single(value: &Field, kind: &Kind, style: Style) -> Option<Value> {
    Some(match (value, kind) {
        (Field::Bool(value), _) => Value::Bool(*value),
        (Field::U32(number), _) => Value::Unsigned(u64::from(*number)),
        (Field::U64(number), _) => Value::Unsigned(*number),
        (Field::I32(number), _) => Value::Signed(i64::from(*number)),
        (Field::I64(number), _) => Value::Signed(*number),
        (Field::F64(number), _) => Value::of_double(*number)?,
        (Field::Bytes(bytes), _) => Value::Text(STANDARD.encode(bytes)),
        (Field::String(text), _) => Value::Text(text.clone()),
        (Field::EnumNumber(number), Kind::Enum(of)) => Value::Text(name_of(*number, of)?),
        (Field::Message(message), _) => match message.descriptor().full_name() {
            "google.protobuf.Timestamp" => time(message, style.times)?,
            _ => Value::Object(encode_dynamic(message, style)),
        },
        // The API has no fields of other types; a test checks this.
        _ => return None,
    })
}

/// Returns an enum value's name, or `None` if it is unspecified or unknown to this build.
fn name_of(number: i32, of: &EnumDescriptor) -> Option<String> {
    names::values(of).iter().find(|(known, _)| *known == number).map(|(_, name)| name.clone())
}

/// Formats a timestamp. Returns `None` for times before 1970.
fn time(timestamp: &DynamicMessage, times: Times) -> Option<Value> {
    let seconds = timestamp.get_field_by_name("seconds")?.as_i64().and_then(|seconds| u64::try_from(seconds).ok())?;
    Some(match times {
        Times::Text => Value::Text(Millis(seconds.saturating_mul(1_000)).rfc3339_seconds()),
        Times::EpochSeconds => Value::Unsigned(seconds),
    })
}
