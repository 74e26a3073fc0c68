//! Handles stored messages that builds of different versions share: lists their fields, and keeps unknown ones.

use std::collections::BTreeSet;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};

use super::Fields;

/// An update would lose stored fields that this build does not know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownFields {
    /// The changed field that contains them or may exclude them. Empty if the stored message cannot be read.
    pub field: String,
}

impl Fields {
    /// Returns this message with the fields of `stored`, its earlier version, that this build does not know.
    ///
    /// # Errors
    /// Fails if a changed field contains unknown fields, or belongs to a oneof that an unknown field may belong to.
    pub fn with_unknown_of(&self, stored: &[u8]) -> Result<Self, UnknownFields> {
        let unreadable = || UnknownFields { field: String::new() };
        let new = self.0.as_ref().ok_or_else(unreadable)?;
        let mut whole = DynamicMessage::decode(new.descriptor(), stored).map_err(|_| unreadable())?;
        let old = whole.clone();
        for field in new.descriptor().fields() {
            let value_in =
                |message: &DynamicMessage| message.has_field(&field).then(|| message.get_field(&field).into_owned());
            let (before, after) = (value_in(&old), value_in(new));
            if before.as_ref().map(known_part) == after.as_ref().map(known_part) {
                continue;
            }
            let is_choice = field.containing_oneof().is_some() && !field.field_descriptor_proto().proto3_optional();
            if before.as_ref().is_some_and(has_unknown) || (is_choice && old.unknown_fields().next().is_some()) {
                return Err(UnknownFields { field: field.name().to_owned() });
            }
            match after {
                Some(value) => whole.try_set_field(&field, value).map_err(|_| unreadable())?,
                None => whole.clear_field(&field),
            }
        }
        Ok(Self(Some(whole)))
    }

    /// Returns the fields and enum values that are set, in the form of [`declared_paths`].
    #[must_use]
    pub fn set_paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        self.0.iter().for_each(|message| add_set_fields(message, "", &mut paths));
        paths
    }
}

/// Returns a copy without unknown fields.
fn known_part(value: &Value) -> Value {
    match value {
        Value::Message(message) => {
            let mut known = DynamicMessage::new(message.descriptor());
            message.fields().for_each(|(field, value)| known.set_field(&field, known_part(value)));
            Value::Message(known)
        }
        Value::List(items) => Value::List(items.iter().map(known_part).collect()),
        Value::Map(entries) => {
            Value::Map(entries.iter().map(|(key, value)| (key.clone(), known_part(value))).collect())
        }
        other => other.clone(),
    }
}

fn has_unknown(value: &Value) -> bool {
    match value {
        Value::Message(message) => {
            message.unknown_fields().next().is_some() || message.fields().any(|(_, value)| has_unknown(value))
        }
        Value::List(items) => items.iter().any(has_unknown),
        Value::Map(entries) => entries.values().any(has_unknown),
        _ => false,
    }
}

/// The type of a field's values, also for a map.
fn value_kind(field: &FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

fn add_set_fields(message: &DynamicMessage, prefix: &str, paths: &mut BTreeSet<String>) {
    for (field, value) in message.fields() {
        let path = format!("{prefix}{}", field.name());
        add_value(value, &value_kind(&field), &path, paths);
        paths.insert(path);
    }
}

fn add_value(value: &Value, kind: &Kind, path: &str, paths: &mut BTreeSet<String>) {
    match (value, kind) {
        (Value::Message(message), _) => add_set_fields(message, &format!("{path}."), paths),
        (Value::List(items), _) => items.iter().for_each(|item| add_value(item, kind, path, paths)),
        (Value::Map(entries), _) => entries.values().for_each(|item| add_value(item, kind, path, paths)),
        (Value::EnumNumber(number), Kind::Enum(values)) => {
            let name = values.get_value(*number).map_or_else(|| number.to_string(), |value| value.name().to_owned());
            paths.insert(format!("{path}={name}"));
        }
        _ => {}
    }
}

/// Lists all fields of a message as `field` or `outer.inner`, and their enum values as `field=VALUE`. A message is not
/// listed again inside itself.
#[must_use]
pub fn declared_paths(message: &MessageDescriptor) -> BTreeSet<String> {
    declared_within(message, &[])
}

fn declared_within(message: &MessageDescriptor, outer: &[&MessageDescriptor]) -> BTreeSet<String> {
    let (mut paths, outer) = (BTreeSet::new(), [outer, &[message]].concat());
    for field in message.fields() {
        let name = field.name();
        match value_kind(&field) {
            Kind::Message(inner) if !outer.contains(&&inner) => {
                paths.extend(declared_within(&inner, &outer).iter().map(|path| format!("{name}.{path}")));
            }
            Kind::Enum(values) => paths.extend(values.values().map(|value| format!("{name}={}", value.name()))),
            _ => {}
        }
        paths.insert(name.to_owned());
    }
    paths
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::json;
    use crate::v1::{CreateEventBusRequest, DeadLetterConfig, LogConfig, LogLevel};

    /// Field 1000, a varint.
    const UNKNOWN: [u8; 3] = [0xc0, 0x3e, 1];

    fn bus(description: &str, dead_letter: Option<&str>) -> CreateEventBusRequest {
        let dead_letter_config = dead_letter.map(|arn| DeadLetterConfig { arn: arn.to_owned() });
        CreateEventBusRequest { description: description.to_owned(), dead_letter_config, ..Default::default() }
    }

    /// Encodes a bus as a newer build would, with an unknown field of its own and one in its dead-letter settings.
    fn newer(description: &str) -> Vec<u8> {
        let of = json::descriptor("bascule.v1.CreateEventBusRequest").unwrap();
        let inner = [&DeadLetterConfig { arn: "a".to_owned() }.encode_to_vec()[..], &UNKNOWN].concat();
        let mut bytes = bus(description, None).encode_to_vec();
        prost::encoding::bytes::encode(
            of.get_field_by_name("dead_letter_config").unwrap().number(),
            &inner,
            &mut bytes,
        );
        bytes.extend(UNKNOWN);
        DynamicMessage::decode(of, bytes.as_slice()).unwrap().encode_to_vec()
    }

    #[test]
    fn an_update_keeps_unknown_fields_or_is_refused() {
        let refused = |field: &str| Err(UnknownFields { field: field.to_owned() });
        for (stored, update, expected) in [
            (newer("old"), bus("new", Some("a")), Ok(newer("new"))),
            (newer("old"), bus("", Some("a")), Ok(newer(""))),
            (newer("old"), bus("old", Some("b")), refused("dead_letter_config")),
            (newer("old"), bus("old", None), refused("dead_letter_config")),
            (bus("old", Some("a")).encode_to_vec(), bus("", Some("b")), Ok(bus("", Some("b")).encode_to_vec())),
            (vec![0xff], bus("new", None), refused("")),
        ] {
            let found = Fields::of(&update).with_unknown_of(&stored).map(|fields| fields.encode());
            assert_eq!(found, expected, "{update:?}");
        }
    }

    #[test]
    fn paths_name_nested_fields_and_enum_values() {
        let log_config = Some(LogConfig { level: LogLevel::Info.into(), ..LogConfig::default() });
        let set = Fields::of(&CreateEventBusRequest { log_config, ..bus("d", None) }).set_paths();
        assert_eq!(
            Vec::from_iter(&set),
            ["description", "log_config", "log_config.level", "log_config.level=LOG_LEVEL_INFO"]
        );
        let declared = declared_paths(&json::descriptor("bascule.v1.CreateEventBusRequest").unwrap());
        assert!(declared.is_superset(&set) && declared.contains("dead_letter_config.arn"), "{declared:?}");
    }
}
