//! What a client needs to handle messages whose types it knows only at run time: their JSON form and their parts.

use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use serde::de::{Deserializer, Error as _};

use super::{Fields, is_same};
use crate::json::{self, ContractMessage, Member, Object, PlainTexts, Style};

impl Fields {
    /// The members of the message's JSON form, set or not, in their order.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.0.as_ref().map(|message| json::members_of(&message.descriptor())).unwrap_or_default()
    }

    /// Encodes the message as JSON, without its secrets.
    #[must_use]
    pub fn to_json(&self, style: Style) -> Object {
        self.0.as_ref().map(|message| json::encode_dynamic(message, style)).unwrap_or_default()
    }

    /// Reads another message of this type.
    ///
    /// # Errors
    /// Fails like [`json::decode`].
    pub fn decode_json<'de, D: Deserializer<'de>>(&self, from: D) -> Result<Self, D::Error> {
        let of = self.0.as_ref().ok_or_else(|| D::Error::custom("unknown message"))?.descriptor();
        let message = json::decode_dynamic(of, from, &mut PlainTexts).map_err(|error| error.source)?;
        Ok(Self(Some(message)))
    }

    /// Returns a message of another type with those of the values for which it has a field of the same name.
    #[must_use]
    pub fn converted<M: ContractMessage>(&self) -> M {
        let mut other = Self::of(&M::default());
        other.take(self);
        other.message()
    }

    /// The messages in a field, repeated or not.
    #[must_use]
    pub fn messages_in(&self, name: &str) -> Vec<Self> {
        let values = match self.get(name) {
            Some(Value::List(values)) => values,
            other => Vec::from_iter(other),
        };
        values.iter().filter_map(Value::as_message).map(|message| Self(Some(message.clone()))).collect()
    }

    /// Copies one field from `other`. If it is unset there, an optional field here is set to its zero value.
    pub fn copy_field(&mut self, other: &Self, name: &str) {
        let (Some(own), Some(field), Some(there)) = (self.field(name), other.field(name), &other.0) else { return };
        if is_same(&own, &field) {
            self.set(name, there.get_field(&field).into_owned());
        }
    }

    /// Unsets the fields that have the same value in `other`.
    pub fn clear_equal(&mut self, other: &Self) {
        for (field, value) in other.0.iter().flat_map(DynamicMessage::fields) {
            if self.get(field.name()).as_ref() == Some(value) {
                self.clear(&[field.name()]);
            }
        }
    }

    /// Whether the field is set here, to another value than it has in `old`.
    #[must_use]
    pub fn changes(&self, old: &Self, name: &str) -> bool {
        self.get(name).is_some_and(|new| old.value_or_zero(name) != Some(new))
    }

    /// Like [`Fields::changes`], but not if a limit rises, a limit becomes 0 for none, or a flag is turned off.
    #[must_use]
    pub fn tightens(&self, old: &Self, name: &str) -> bool {
        let number = |value: Option<Value>| value.and_then(|it| it.as_u64().or(it.as_u32().map(u64::from)));
        match (number(self.get(name)), number(old.value_or_zero(name))) {
            (Some(new), Some(old)) => new != 0 && (old == 0 || new < old),
            _ => self.changes(old, name) && self.get(name) != Some(Value::Bool(false)),
        }
    }

    fn value_or_zero(&self, name: &str) -> Option<Value> {
        Some(self.0.as_ref()?.get_field(&self.field(name)?).into_owned())
    }

    /// Makes a write request idempotent, and a dry run if `validate_only`.
    pub fn set_write_options(&mut self, request_id: String, validate_only: bool) {
        self.set_text("request_id", request_id);
        self.set("validate_only", Value::Bool(validate_only));
    }

    /// Says whether a read may be answered from stale data.
    pub fn set_allow_stale(&mut self, allow_stale: bool) {
        self.set("allow_stale", Value::Bool(allow_stale));
    }

    /// Selects a page of a list.
    pub fn set_page(&mut self, size: u32, token: String) {
        self.set("page_size", Value::U32(size));
        self.set_text("page_token", token);
    }

    /// The control index of a write's response.
    #[must_use]
    pub fn control_index(&self) -> u64 {
        self.get("control_index").and_then(|value| value.as_u64()).unwrap_or_default()
    }
}
