//! Converts the attributes of a message between the API's form and the stored one.

use std::collections::BTreeMap;

use bascule_api::status::Refusal;
use bascule_api::v1::MessageAttribute;
use bascule_ingress::errors;
use bascule_statemachine::codec::payload;

use crate::limits::{MESSAGE_ATTRIBUTE_NAME_LIMIT_BYTES, MESSAGE_ATTRIBUTES_LIMIT_COUNT};

/// Validates attributes, and returns their stored form.
pub fn from_api(given: BTreeMap<String, MessageAttribute>) -> Result<Vec<payload::MessageAttribute>, Refusal> {
    if given.len() > MESSAGE_ATTRIBUTES_LIMIT_COUNT {
        let reason = format!("the limit is {MESSAGE_ATTRIBUTES_LIMIT_COUNT} attributes");
        return Err(errors::field("MessageAttributes", reason, &given.len().to_string()));
    }
    given.into_iter().map(check_attribute).collect()
}

fn check_attribute((name, attribute): (String, MessageAttribute)) -> Result<payload::MessageAttribute, Refusal> {
    let invalid = |reason: &str| Err(errors::field("MessageAttributes", reason, &name));
    let MessageAttribute { data_type, string_value: text, binary_value: binary } = attribute;
    if name.len().max(data_type.len()) > MESSAGE_ATTRIBUTE_NAME_LIMIT_BYTES {
        return invalid(&format!("name and type are limited to {MESSAGE_ATTRIBUTE_NAME_LIMIT_BYTES} bytes each"));
    }
    let is_word =
        |word: &str| !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || matches!(it, '_' | '-'));
    if !name.split('.').all(is_word) {
        return invalid("a name consists of letters, digits, `_` and `-`, with single dots in between");
    }
    if ["aws.", "amazon."].iter().any(|prefix| name.to_ascii_lowercase().starts_with(prefix)) {
        return invalid("names that start with `AWS.` or `Amazon.` are reserved");
    }
    let value = match data_type.split('.').next() {
        Some("Number") if !text.parse().is_ok_and(f64::is_finite) => return invalid("the value is not a number"),
        Some("String" | "Number") if !text.is_empty() && binary.is_empty() => text.into(),
        Some("Binary") if text.is_empty() && !binary.is_empty() => binary.into(),
        Some("String" | "Number" | "Binary") => return invalid("it needs one non-empty value that matches its type"),
        _ => return invalid("the type must be `String`, `Number` or `Binary`"),
    };
    Ok(payload::MessageAttribute { name, data_type, value })
}

/// Returns stored attributes by their names.
pub fn to_api(stored: Vec<payload::MessageAttribute>) -> BTreeMap<String, MessageAttribute> {
    let to_api = |payload::MessageAttribute { name, data_type, value }| {
        let mut attribute = MessageAttribute { data_type, ..MessageAttribute::default() };
        if attribute.data_type.starts_with("Binary") {
            attribute.binary_value = value.into();
        } else {
            attribute.string_value = String::from_utf8_lossy(&value).into_owned();
        }
        (name, attribute)
    };
    stored.into_iter().map(to_api).collect()
}
