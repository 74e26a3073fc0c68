//! Decodes messages directly from any serde format, so that errors keep their line numbers.

use std::borrow::Cow;
use std::fmt;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Field};
use serde::de::{Deserialize, Deserializer, Error as _};

use super::names::{self, JsonField, JsonMembers};
use super::visit::{ListSeed, MapSeed, ObjectSeed};
use super::{ContractMessage, scalar};
use crate::limits::{JSON_ERROR_MAX_CHARS, JSON_VALUES_MAX_COUNT};
use crate::time::timestamp;

/// Customizes how strings and secrets are read, for formats that allow other representations.
pub trait ReadText {
    /// Reads the text of the member `name`.
    ///
    /// # Errors
    /// Fails if the value is not an acceptable string.
    fn text<'de, D: Deserializer<'de>>(&mut self, _name: &str, from: D) -> Result<String, D::Error> {
        let text = scalar::read(&Kind::String, from)?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Reads the secret in the member `name`, or resolves a reference to it.
    ///
    /// # Errors
    /// Fails if the secret cannot be read. Errors never contain the secret.
    fn secret<'de, D: Deserializer<'de>>(&mut self, _name: &str, from: D) -> Result<String, D::Error> {
        String::deserialize(from).map_err(|_| D::Error::custom("a secret must be a string"))
    }
}

/// Reads strings and secrets as literal values.
#[derive(Debug, Clone, Copy, Default)]
pub struct PlainTexts;

impl ReadText for PlainTexts {}

/// A decoding error and its location in the document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error<E> {
    /// The member, for example `Targets[0].RetryPolicy.MaximumRetryAttempts`; empty for the whole document.
    pub path: String,
    /// The parser's error, with a line number if available.
    pub source: E,
}

impl<E: fmt::Display> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.source.to_string();
        let end = text.char_indices().nth(JSON_ERROR_MAX_CHARS).map(|(at, _)| at);
        let (text, more) = end.map_or((text.as_str(), ""), |at| (&text[..at], "…"));
        match self.path.as_str() {
            "" => write!(f, "{text}{more}"),
            path => write!(f, "`{path}`: {text}{more}"),
        }
    }
}

impl<E: std::error::Error + 'static> std::error::Error for Error<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// Reads a message.
///
/// # Errors
/// Fails on unknown or duplicate members, invalid values, or more than [`JSON_VALUES_MAX_COUNT`] values.
pub fn decode<'de, M: ContractMessage, D: Deserializer<'de>>(from: D) -> Result<M, Error<D::Error>> {
    decode_with(from, &mut PlainTexts)
}

/// Like [`decode`], but reads strings through `texts`.
///
/// # Errors
/// Fails like [`decode`], or if `texts` fails.
pub fn decode_with<'de, M, D, T>(from: D, texts: &mut T) -> Result<M, Error<D::Error>>
where
    M: ContractMessage,
    D: Deserializer<'de>,
    T: ReadText,
{
    let whole = |source| Error { path: String::new(), source };
    let name = M::full_name();
    let descriptor = names::message(&name);
    let descriptor = descriptor.ok_or_else(|| whole(D::Error::custom(format_args!("unknown message {name}"))))?;
    let message = decode_dynamic(descriptor, from, texts)?;
    message.transcode_to().map_err(|error| whole(D::Error::custom(error)))
}

/// Like [`decode_with`], for a message type known only at run time.
///
/// # Errors
/// Fails like [`decode_with`].
pub fn decode_dynamic<'de, D: Deserializer<'de>, T: ReadText>(
    descriptor: MessageDescriptor,
    from: D,
    texts: &mut T,
) -> Result<DynamicMessage, Error<D::Error>> {
    let mut reader = MessageDecoder { texts, path: Vec::new(), values_left: JSON_VALUES_MAX_COUNT };
    let read = reader.message(descriptor, from);
    read.map_err(|source| Error { path: reader.path_string(), source })
}

/// A segment of the path to a value.
pub(super) enum JsonPathSegment {
    Member(Cow<'static, str>),
    Item(usize),
}

/// The decoder's current path and remaining value budget.
pub(super) struct MessageDecoder<'t, T> {
    texts: &'t mut T,
    /// Segments are popped only on success, so after an error this is the error's path.
    path: Vec<JsonPathSegment>,
    values_left: usize,
}

impl<T: ReadText> MessageDecoder<'_, T> {
    fn path_string(&self) -> String {
        let mut place = String::new();
        for step in &self.path {
            match step {
                JsonPathSegment::Member(name) if place.is_empty() => place.push_str(name),
                JsonPathSegment::Member(name) => place.extend([".", name]),
                JsonPathSegment::Item(at) => place.push_str(&format!("[{at}]")),
            }
        }
        place
    }

    /// The name of the member that is being read.
    fn name(&self) -> Cow<'static, str> {
        let names = self.path.iter().rev().filter_map(|step| match step {
            JsonPathSegment::Member(name) => Some(name.clone()),
            JsonPathSegment::Item(_) => None,
        });
        names.take(1).next().unwrap_or_default()
    }

    /// Runs `read` with `step` appended to the path.
    pub fn descend<V, E: serde::de::Error>(
        &mut self,
        step: JsonPathSegment,
        read: impl FnOnce(&mut Self) -> Result<V, E>,
    ) -> Result<V, E> {
        self.path.push(step);
        self.values_left = self
            .values_left
            .checked_sub(1)
            .ok_or_else(|| E::custom(format_args!("the document has more than {JSON_VALUES_MAX_COUNT} values")))?;
        let value = read(self)?;
        self.path.pop();
        Ok(value)
    }

    fn message<'de, D: Deserializer<'de>>(
        &mut self,
        of: MessageDescriptor,
        from: D,
    ) -> Result<DynamicMessage, D::Error> {
        let members = names::members(&of).ok_or_else(|| D::Error::custom("this message has no members"))?;
        let mut message = DynamicMessage::new(of);
        from.deserialize_map(ObjectSeed { reader: self, members, into: &mut message })?;
        Ok(message)
    }

    /// Reads the value at the end of a path of fields.
    pub fn field<'de, D: Deserializer<'de>>(
        &mut self,
        members: &JsonMembers,
        place: &JsonField,
        path: &[FieldDescriptor],
        into: &mut DynamicMessage,
        from: D,
    ) -> Result<(), D::Error> {
        let Some((first, rest)) = path.split_first() else { return Ok(()) };
        let others = first.containing_oneof().into_iter().flat_map(|oneof| oneof.fields().collect::<Vec<_>>());
        if let Some(other) = others.filter(|other| other != first).find(|other| into.has_field(other)) {
            let other = members.name_of(&other).unwrap_or_default();
            return Err(D::Error::custom(format_args!("cannot be combined with `{other}`")));
        }
        if !rest.is_empty() {
            let inner = into.get_field_mut(first).as_message_mut();
            let inner = inner.ok_or_else(|| D::Error::custom("this field is not a message"))?;
            return self.field(members, place, rest, inner, from);
        }
        let value = self.value(first, place.as_pairs, from)?;
        into.try_set_field(first, value).map_err(D::Error::custom)
    }

    fn value<'de, D: Deserializer<'de>>(
        &mut self,
        field: &FieldDescriptor,
        as_pairs: bool,
        from: D,
    ) -> Result<Field, D::Error> {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let seed = MapSeed { reader: self, kind: &entry.map_entry_value_field().kind() };
                // Also accept an object, which is more natural in hand-written documents.
                if as_pairs { from.deserialize_any(seed) } else { from.deserialize_map(seed) }
            }
            kind if field.is_list() => from.deserialize_seq(ListSeed { reader: self, kind: &kind }),
            kind => self.single(&kind, from),
        }
    }

    pub fn single<'de, D: Deserializer<'de>>(&mut self, kind: &Kind, from: D) -> Result<Field, D::Error> {
        match kind {
            Kind::String => self.texts.text(&self.name(), from).map(Field::String),
            Kind::Message(message) => match message.full_name() {
                "google.protobuf.Timestamp" => {
                    let mut time = DynamicMessage::new(message.clone());
                    time.transcode_from(&timestamp(scalar::read_time(from)?)).map_err(D::Error::custom)?;
                    Ok(Field::Message(time))
                }
                "bascule.v1.Secret" => {
                    let value = self.texts.secret(&self.name(), from)?;
                    let mut secret = DynamicMessage::new(message.clone());
                    secret.transcode_from(&crate::v1::Secret { value }).map_err(D::Error::custom)?;
                    Ok(Field::Message(secret))
                }
                _ => self.message(message.clone(), from).map(Field::Message),
            },
            kind => scalar::read(kind, from),
        }
    }
}
