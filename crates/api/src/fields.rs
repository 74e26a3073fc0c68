//! Reads and sets protobuf fields by name, for code that is generic over resource types.
//!
//! In: API messages.
//! Out: other API messages, with the matching fields copied.
//! Never: copies between fields of different types, or fails on a missing field, which counts as unset.

mod reflection;
mod versions;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

use crate::json::{self, ContractMessage};
use crate::v1::Secret;

pub use versions::{UnknownFields, declared_paths};

/// Encodes a message deterministically.
#[must_use]
pub fn encode<M: ContractMessage>(message: &M) -> Vec<u8> {
    message.encode_to_vec()
}

/// Decodes a message.
///
/// # Errors
/// Fails if the bytes are not a valid `M`.
pub fn decode<M: ContractMessage>(bytes: &[u8]) -> Result<M, prost::DecodeError> {
    M::decode(bytes)
}

/// A message whose fields are accessed by name.
#[derive(Debug, Clone, PartialEq)]
pub struct Fields(Option<DynamicMessage>);

impl Fields {
    /// Converts from a typed message.
    #[must_use]
    pub fn of<M: ContractMessage>(message: &M) -> Self {
        Self::of_encoded(&M::full_name(), &message.encode_to_vec())
    }

    /// Decodes a message, given its full name.
    #[must_use]
    pub fn of_encoded(name: &str, bytes: &[u8]) -> Self {
        Self(json::descriptor(name).and_then(|of| DynamicMessage::decode(of, bytes).ok()))
    }

    /// Converts to a typed message.
    #[must_use]
    pub fn message<M: ContractMessage>(&self) -> M {
        M::decode(self.encode().as_slice()).unwrap_or_default()
    }

    /// Decodes the fields of an encoded `M`.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid `M`.
    pub fn read<M: ContractMessage>(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        decode::<M>(bytes).map(|message| Self::of(&message))
    }

    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.0.as_ref().map(prost::Message::encode_to_vec).unwrap_or_default()
    }

    /// Returns a string field; empty if unset.
    #[must_use]
    pub fn text(&self, name: &str) -> String {
        self.get(name).and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Returns a boolean field; `false` if unset.
    #[must_use]
    pub fn flag(&self, name: &str) -> bool {
        self.get(name).and_then(|value| value.as_bool()).unwrap_or_default()
    }

    /// Returns a numeric field; zero if unset.
    #[must_use]
    pub fn number(&self, name: &str) -> u32 {
        self.get(name).and_then(|value| value.as_u32()).unwrap_or_default()
    }

    /// Returns a string map field, sorted by key; empty if unset.
    #[must_use]
    pub fn texts(&self, name: &str) -> Vec<(String, String)> {
        let value = self.get(name);
        let map = value.as_ref().and_then(Value::as_map);
        let text = |(key, value): (&MapKey, &Value)| Some((key.as_str()?.to_owned(), value.as_str()?.to_owned()));
        let mut texts: Vec<(String, String)> = map.into_iter().flatten().filter_map(text).collect();
        texts.sort_unstable();
        texts
    }

    /// Whether the message has such a field, set or not.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.field(name).is_some()
    }

    /// Whether the field holds one message, and not a list or a scalar.
    #[must_use]
    pub fn is_single_message(&self, name: &str) -> bool {
        self.field(name).is_some_and(|field| field.kind().as_message().is_some() && !field.is_list() && !field.is_map())
    }

    /// Sets a string, if the message has such a field.
    pub fn set_text(&mut self, name: &str, text: String) {
        self.set(name, Value::String(text));
    }

    /// Sets a string map, if the message has such a field.
    pub fn set_texts<'a>(&mut self, name: &str, texts: impl IntoIterator<Item = (&'a String, &'a String)>) {
        let texts = texts.into_iter();
        let entries = texts.map(|(key, value)| (MapKey::String(key.clone()), Value::String(value.clone())));
        self.set(name, Value::Map(entries.collect()));
    }

    /// Sets a number, if the message has such a field.
    pub fn set_number(&mut self, name: &str, number: u64) {
        self.set(name, Value::U64(number));
    }

    /// Returns the name and value of each field of the type `Secret` that is set.
    #[must_use]
    pub fn secrets(&self) -> Vec<(String, String)> {
        let secrets = self.0.iter().flat_map(DynamicMessage::fields).filter_map(|(field, value)| {
            let secret = value.as_message().filter(|it| it.descriptor().full_name() == "bascule.v1.Secret")?;
            Some((field.name().to_owned(), Self(Some(secret.clone())).text("value")))
        });
        secrets.collect()
    }

    /// Sets a secret, if the message has such a field.
    pub fn set_secret(&mut self, name: &str, value: &str) {
        self.put(name, &Secret { value: value.to_owned() });
    }

    /// Calls `visit` for each text that is set, also in nested messages, with the full name of its field.
    pub fn visit_texts(&mut self, visit: &mut dyn FnMut(&str, &mut String)) {
        fn walk(name: &str, value: &mut Value, visit: &mut dyn FnMut(&str, &mut String)) {
            match value {
                Value::String(text) => visit(name, text),
                Value::List(items) => items.iter_mut().for_each(|item| walk(name, item, visit)),
                Value::Message(it) => it.fields_mut().for_each(|(field, value)| walk(field.full_name(), value, visit)),
                _ => {}
            }
        }
        for (field, value) in self.0.iter_mut().flat_map(DynamicMessage::fields_mut) {
            walk(field.full_name(), value, visit);
        }
    }

    fn set(&mut self, name: &str, value: Value) {
        let (Some(field), Some(message)) = (self.field(name), &mut self.0) else { return };
        // Ignore a value of the wrong type.
        let _ = message.try_set_field(&field, value);
    }

    /// Whether the field is set. An optional field counts as set even if its value is empty.
    #[must_use]
    pub fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Unsets fields.
    pub fn clear(&mut self, names: &[&str]) {
        if let Some(message) = &mut self.0 {
            names.iter().for_each(|name| message.clear_field_by_name(name));
        }
    }

    /// Copies every set field of `other` that has the same name and type in this message.
    pub fn take(&mut self, other: &Self) {
        let (Some(here), Some(there)) = (&mut self.0, &other.0) else { return };
        let own = here.descriptor();
        for (field, value) in there.fields() {
            if let Some(same) = own.get_field_by_name(field.name()).filter(|same| is_same(same, &field)) {
                let _ = here.try_set_field(&same, value.clone());
            }
        }
    }

    /// Puts a message into the field of this name.
    pub fn put<M: ContractMessage>(&mut self, name: &str, message: &M) {
        if let Self(Some(message)) = Self::of(message) {
            self.set(name, Value::Message(message));
        }
    }

    /// Stores `messages` in the first field of their type. A non-repeated field gets the last message.
    pub fn hold(&mut self, messages: Vec<Self>) {
        let messages: Vec<DynamicMessage> = messages.into_iter().filter_map(|fields| fields.0).collect();
        let (Some(here), Some(of)) = (&mut self.0, messages.first().map(ReflectMessage::descriptor)) else { return };
        let holds = |field: &FieldDescriptor| matches!(field.kind(), Kind::Message(held) if held == of);
        let Some(field) = here.descriptor().fields().find(holds) else { return };
        let mut values: Vec<Value> = messages.into_iter().map(Value::Message).collect();
        let value = if field.is_list() { Some(Value::List(values)) } else { values.pop() };
        if let Some(value) = value {
            let _ = here.try_set_field(&field, value);
        }
    }

    fn get(&self, name: &str) -> Option<Value> {
        let (field, message) = (self.field(name)?, self.0.as_ref()?);
        message.has_field(&field).then(|| message.get_field(&field).into_owned())
    }

    fn field(&self, name: &str) -> Option<FieldDescriptor> {
        self.0.as_ref().map(ReflectMessage::descriptor).and_then(|of: MessageDescriptor| of.get_field_by_name(name))
    }
}

fn is_same(one: &FieldDescriptor, other: &FieldDescriptor) -> bool {
    one.kind() == other.kind() && one.is_list() == other.is_list() && one.is_map() == other.is_map()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{
        ApiDestination, CreateApiDestinationRequest, HttpMethod, ListApiDestinationsResponse, TagResourceRequest,
        UpdateApiDestinationRequest, UpdateApiDestinationResponse,
    };

    #[test]
    fn matching_fields_are_copied_between_messages() {
        let created = CreateApiDestinationRequest {
            name: "d".to_owned(),
            description: "old".to_owned(),
            http_method: HttpMethod::Post.into(),
            request_id: "r".to_owned(),
            ..CreateApiDestinationRequest::default()
        };
        let mut fields = Fields::of(&created);
        let update = UpdateApiDestinationRequest {
            description: Some(String::new()),
            invocation_endpoint: Some("https://h".to_owned()),
            ..UpdateApiDestinationRequest::default()
        };
        fields.take(&Fields::of(&update));
        fields.clear(&["request_id", "no_such_field"]);
        let expected = CreateApiDestinationRequest {
            description: String::new(),
            invocation_endpoint: "https://h".to_owned(),
            request_id: String::new(),
            ..created
        };
        assert_eq!(fields.message::<CreateApiDestinationRequest>(), expected);
        let mut shown = Fields::of(&ApiDestination::default());
        shown.take(&fields);
        shown.set_text("arn", "a".to_owned());
        shown.set_number("arn", 7);
        shown.set_text("no_such_field", "a".to_owned());
        let shown_message: ApiDestination = shown.message();
        assert_eq!(
            (&*shown_message.name, &*shown_message.arn, shown_message.http_method()),
            ("d", "a", HttpMethod::Post)
        );
        let mut one = Fields::of(&UpdateApiDestinationResponse::default());
        one.hold(vec![shown.clone()]);
        one.set_number("control_index", 5);
        let one: UpdateApiDestinationResponse = one.message();
        assert_eq!((one.api_destination.as_ref(), one.control_index), (Some(&shown_message), 5));
        let mut all = Fields::of(&ListApiDestinationsResponse::default());
        all.hold(vec![shown.clone(), shown]);
        assert_eq!(all.message::<ListApiDestinationsResponse>().api_destinations.len(), 2);
    }

    #[test]
    fn fields_are_read_by_name() {
        let tags = [("b", "2"), ("a", "1")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let request = TagResourceRequest {
            resource_arn: "x".to_owned(),
            tags: tags.into(),
            validate_only: true,
            ..TagResourceRequest::default()
        };
        let fields = Fields::of(&request);
        assert_eq!((&*fields.text("resource_arn"), &*fields.text("request_id")), ("x", ""));
        assert_eq!((fields.flag("validate_only"), fields.flag("tags"), fields.number("page_size")), (true, false, 0));
        assert_eq!(fields.texts("tags"), [("a".to_owned(), "1".to_owned()), ("b".to_owned(), "2".to_owned())]);
        assert_eq!((fields.has("request_id"), fields.has("page_size")), (true, false));
    }
}
