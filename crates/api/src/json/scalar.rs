//! Reads scalar values and checks them against a field's type.

use std::fmt;

use bascule_model::time::Millis;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{Kind, Value as Field};
use serde::de::{Deserializer, Error, Visitor};

use super::names;
use crate::limits::JSON_FOUND_MAX_CHARS;

/// A scalar value from a document.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum JsonScalar {
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(String),
}

impl fmt::Display for JsonScalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(value) => write!(f, "`{value}`"),
            Self::Unsigned(number) => write!(f, "`{number}`"),
            Self::Signed(number) => write!(f, "`{number}`"),
            Self::Float(number) => write!(f, "`{number}`"),
            Self::Text(text) => {
                let begin: String = text.chars().take(JSON_FOUND_MAX_CHARS).collect();
                let more = if begin.len() < text.len() { "…" } else { "" };
                write!(f, "\"{}{more}\"", begin.escape_debug())
            }
        }
    }
}

/// Reads a value for a field of this kind.
pub(super) fn read<'de, D: Deserializer<'de>>(kind: &Kind, from: D) -> Result<Field, D::Error> {
    let allowed = AllowedValues(kind);
    let single = ScalarVisitor(&allowed);
    let found = match kind {
        Kind::Bool => from.deserialize_bool(single),
        // Read YAML's unquoted `OFF` or `007` as a string where a string is expected.
        Kind::Enum(_) | Kind::String | Kind::Bytes => from.deserialize_string(single),
        _ => from.deserialize_any(single),
    }?;
    convert(kind, &found).ok_or_else(|| refused(&found, &allowed))
}

/// Converts a scalar to the field's type, if it fits.
fn convert(kind: &Kind, found: &JsonScalar) -> Option<Field> {
    let signed = || match found {
        JsonScalar::Unsigned(number) => i64::try_from(*number).ok(),
        JsonScalar::Signed(number) => Some(*number),
        _ => None,
    };
    match (kind, found) {
        (Kind::Bool, JsonScalar::Bool(value)) => Some(Field::Bool(*value)),
        (Kind::Bytes, JsonScalar::Text(text)) => STANDARD.decode(text).ok().map(|bytes| Field::Bytes(bytes.into())),
        (Kind::String, JsonScalar::Text(text)) => Some(Field::String(text.clone())),
        (Kind::Uint32 | Kind::Fixed32, JsonScalar::Unsigned(number)) => u32::try_from(*number).ok().map(Field::U32),
        (Kind::Uint64 | Kind::Fixed64, JsonScalar::Unsigned(number)) => Some(Field::U64(*number)),
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, _) => signed()?.try_into().ok().map(Field::I32),
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, _) => signed().map(Field::I64),
        (Kind::Double, JsonScalar::Float(number)) => number.is_finite().then_some(Field::F64(*number)),
        (Kind::Double, _) => signed().map(|number| Field::F64(number as f64)),
        (Kind::Enum(of), JsonScalar::Text(text)) => {
            names::values(of).iter().find(|(_, name)| name == text).map(|(number, _)| Field::EnumNumber(*number))
        }
        _ => None,
    }
}

/// Reads a time: RFC 3339 text, or seconds since 1970 like in AWS's JSON protocols.
pub(super) fn read_time<'de, D: Deserializer<'de>>(from: D) -> Result<Millis, D::Error> {
    let allowed = "a time such as 2026-11-23T09:30:00Z, or seconds since 1970";
    let found = from.deserialize_any(ScalarVisitor(&allowed))?;
    let time = match &found {
        JsonScalar::Text(text) => Millis::parse(text).ok(),
        JsonScalar::Unsigned(seconds) => seconds.checked_mul(1_000).map(Millis),
        // The range covers all four-digit years and keeps the cast lossless.
        JsonScalar::Float(seconds) if (0.0..1e12).contains(seconds) => Some(Millis((seconds * 1_000.0).round() as u64)),
        _ => None,
    };
    time.ok_or_else(|| refused(&found, &allowed))
}

fn refused<E: Error>(found: &JsonScalar, allowed: &dyn fmt::Display) -> E {
    E::custom(format_args!("{found} is not allowed, expected {allowed}"))
}

/// Describes the values that a field type accepts.
struct AllowedValues<'a>(&'a Kind);

impl fmt::Display for AllowedValues<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = |f: &mut fmt::Formatter<'_>, from: i64, to: u64| write!(f, "a whole number from {from} to {to}");
        match self.0 {
            Kind::Bool => f.write_str("true or false"),
            Kind::Uint32 | Kind::Fixed32 => range(f, 0, u64::from(u32::MAX)),
            Kind::Uint64 | Kind::Fixed64 => range(f, 0, u64::MAX),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                range(f, i64::from(i32::MIN), i32::MAX.unsigned_abs().into())
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => range(f, i64::MIN, i64::MAX.unsigned_abs()),
            Kind::Enum(of) => {
                let names: Vec<&str> = names::values(of).iter().map(|(_, name)| name.as_str()).collect();
                write!(f, "{}", names.join(" or "))
            }
            Kind::Double => f.write_str("a number"),
            Kind::Bytes => f.write_str("Base64 text"),
            _ => f.write_str("text"),
        }
    }
}

/// A visitor that accepts any scalar, and otherwise reports the allowed values.
struct ScalarVisitor<'a>(&'a dyn fmt::Display);

impl Visitor<'_> for ScalarVisitor<'_> {
    type Value = JsonScalar;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<JsonScalar, E> {
        Ok(JsonScalar::Bool(value))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<JsonScalar, E> {
        Ok(JsonScalar::Unsigned(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<JsonScalar, E> {
        Ok(u64::try_from(number).map_or(JsonScalar::Signed(number), JsonScalar::Unsigned))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<JsonScalar, E> {
        Ok(JsonScalar::Float(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<JsonScalar, E> {
        Ok(JsonScalar::Text(text.to_owned()))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<JsonScalar, E> {
        Ok(JsonScalar::Text(text))
    }
}
