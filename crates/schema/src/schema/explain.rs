//! Finds the place and the rule that make an event invalid, and words the violation.

use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind as Kind;
use referencing::unescape_segment;
use serde_json::Value;

use super::formats::FORMAT;
use super::graph::{Graph, Subschema};
use super::json::{self, Json};
use super::meter::Meter;
use super::units::{APPLY, SEARCH};
use crate::Violation;

/// Walks from unit to unit along the first error of each. If the steps run out, it reports how far it got.
pub(super) fn explain<'a>(graph: &Graph, meter: &'a Meter<'a>, mut value: &'a Json<'a>, path: &str) -> Violation {
    let (mut number, mut path) = (meter.units.root, path.to_owned());
    loop {
        let unit = &meter.units.all[number];
        // An error copies parts of its subschema, and the library validates again at each level.
        let is_paid = meter.spend(unit.cost.bytes) && meter.pay(number, value, u64::from(unit.cost.levels) + 1);
        let error = is_paid.then(|| unit.validator.validate(meter.node(value)).err()).flatten();
        let Some(error) = error.filter(|_| meter.stop().is_none()) else {
            return violation(&path, &graph.subschemas[unit.subschema].pointer, "does not fit the schema");
        };
        if let Some(segment) = error.instance_path().as_str().strip_prefix('/') {
            value = descend(value, &unescape_segment(segment), &mut path).unwrap_or(value);
        }
        match error.kind() {
            Kind::Custom { keyword, message } if keyword == APPLY => number = message.parse().unwrap_or(number),
            _ => return word(&error, rule(graph, unit.subschema, error.schema_path().as_str()), value, path),
        }
    }
}

pub(super) fn violation(path: &str, rule: &str, message: &str) -> Violation {
    Violation::new(if path.is_empty() { "event" } else { path }, rule, message)
}

fn descend<'a>(value: &'a Json<'a>, key: &str, path: &mut String) -> Option<&'a Json<'a>> {
    match value {
        Json::Array(elements) => {
            *path += &format!("[{key}]");
            elements.get(key.parse::<usize>().ok()?)
        }
        Json::Object(members) => {
            push_name(path, key);
            json::member(members, key)
        }
        _ => None,
    }
}

fn push_name(path: &mut String, name: &str) {
    if !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_$@:".contains(c)) {
        *path += if path.is_empty() { "" } else { "." };
        *path += name;
    } else {
        *path += &format!("[{}]", Value::from(name));
    }
}

/// Translates a pointer into a unit to the subschema and keyword that its author wrote.
fn rule<'a>(graph: &'a Graph, start: usize, pointer: &'a str) -> (&'a Subschema, &'a str) {
    let (mut subschema, mut segments) = (&graph.subschemas[start], pointer.split('/').skip(1).peekable());
    while let Some(keyword) = segments.next() {
        let key = segments.peek().map(|key| unescape_segment(key));
        let mut combined = subschema.children.iter().filter(|child| !child.descends && child.keyword == keyword);
        let child = combined.find(|child| match &child.key {
            Some(own) => key.as_deref() == Some(own),
            None => key.is_some() || keyword != "not",
        });
        let Some(child) = child else {
            return match keyword {
                SEARCH => (subschema, "pattern"),
                FORMAT => (subschema, "format"),
                _ => (subschema, keyword),
            };
        };
        segments.next_if(|_| child.key.is_some());
        subschema = &graph.subschemas[child.index];
    }
    (subschema, "")
}

fn word(
    error: &ValidationError<'_>,
    (subschema, keyword): (&Subschema, &str),
    value: &Json<'_>,
    mut path: String,
) -> Violation {
    let written = &subschema.body[keyword];
    let message = match error.kind() {
        Kind::Required { property } => {
            push_name(&mut path, property.as_str().unwrap_or_default());
            "is required but missing".to_owned()
        }
        Kind::UnevaluatedProperties { unexpected } => {
            unexpected.iter().take(1).for_each(|name| push_name(&mut path, name));
            "is not allowed by `unevaluatedProperties`".to_owned()
        }
        Kind::Type { .. } => {
            let names: Vec<&str> =
                written.as_array().into_iter().flatten().chain([written]).filter_map(Value::as_str).collect();
            format!("must be of type {}, not {}", names.join(" or "), value.json_type())
        }
        Kind::FalseSchema => "is not allowed".to_owned(),
        Kind::Enum { .. } => format!("must be one of {written}"),
        Kind::Constant { .. } => format!("must be {written}"),
        Kind::Minimum { limit } => format!("must be at least {limit}"),
        Kind::Maximum { limit } => format!("must be at most {limit}"),
        Kind::ExclusiveMinimum { limit } => format!("must be greater than {limit}"),
        Kind::ExclusiveMaximum { limit } => format!("must be less than {limit}"),
        Kind::MultipleOf { .. } => format!("must be a multiple of {written}"),
        Kind::MinLength { limit } => format!("must have a length of at least {limit}"),
        Kind::MaxLength { limit } => format!("must have a length of at most {limit}"),
        Kind::MinItems { limit } | Kind::MinProperties { limit } => {
            format!("has too few entries: the minimum is {limit}")
        }
        Kind::MaxItems { limit } | Kind::MaxProperties { limit } => {
            format!("has too many entries: the maximum is {limit}")
        }
        Kind::UniqueItems => "must not have equal items".to_owned(),
        Kind::Custom { .. } if keyword == "format" => format!("must have the format {written}"),
        Kind::Custom { .. } => format!("must match the pattern {written}"),
        Kind::AnyOf { .. } | Kind::OneOfNotValid { .. } => "fits none of the alternatives".to_owned(),
        Kind::OneOfMultipleValid { .. } => "must fit exactly one of the alternatives, but fits several".to_owned(),
        Kind::Not { .. } => "fits a schema that it must not fit".to_owned(),
        Kind::PropertyNames { .. } => "has a property whose name is not allowed".to_owned(),
        Kind::Contains | Kind::MinContains { .. } => "has too few items that fit `contains`".to_owned(),
        Kind::MaxContains { .. } => "has too many items that fit `contains`".to_owned(),
        _ => format!("does not fit `{keyword}`"),
    };
    let rule = if keyword.is_empty() { subschema.pointer.clone() } else { format!("{}/{keyword}", subschema.pointer) };
    violation(&path, &rule, &message)
}
