//! Infers a schema from events. It holds their source, their detail type and the names of their fields, but no values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::Format;

/// Deeper values are not described.
const SHAPE_LIMIT_DEPTH: usize = 12;
/// An object with more different keys is described as a map.
const OBJECT_LIMIT_KEYS: usize = 100;
/// A longer key is taken for data.
const KEY_LIMIT_BYTES: usize = 64;
/// Keeps a schema's text below the limit of 100,000 characters.
const SHAPE_LIMIT_BYTES: usize = 90_000;
/// Longest source or detail type.
const NAME_LIMIT_CHARS: usize = 256;

const SOURCE: &str = "x-amazon-events-source";
const DETAIL_TYPE: &str = "x-amazon-events-detail-type";
const UNDESCRIBED: &str = "Too large or too deeply nested to describe.";

/// Why no shape can be inferred from a text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InferError {
    /// The parser refused it.
    #[error("it is not JSON with at most 127 levels: see line {line}, column {column}")]
    NotJson {
        /// The line, from 1.
        line: usize,
        /// The column, from 1.
        column: usize,
    },
    /// It lacks a part of an event.
    #[error(
        "an event needs `source` and `detail-type`, of at most {NAME_LIMIT_CHARS} characters, and an object `detail`"
    )]
    NotAnEvent,
    /// It is a whole event, or no object.
    #[error("it must be a JSON object without an envelope, like the first; give only whole events, or only details")]
    NotADetail,
}

/// What some events have in common. Merging only ever widens it, so it stops changing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shape {
    /// `None` if the events differ in it.
    source: Option<String>,
    detail_type: Option<String>,
    detail: Node,
}

impl Shape {
    /// The shape of one event.
    ///
    /// # Errors
    /// Fails if the text is not an event with its envelope.
    pub fn of(event: &str) -> Result<Self, InferError> {
        let event = parse(event)?;
        let text =
            |name: &str| event[name].as_str().filter(|it| it.chars().count() <= NAME_LIMIT_CHARS).map(str::to_owned);
        let (source, detail_type) = (text("source"), text("detail-type"));
        if source.is_none() || detail_type.is_none() || !event["detail"].is_object() {
            return Err(InferError::NotAnEvent);
        }
        let mut detail = Node::of(&event["detail"], SHAPE_LIMIT_DEPTH);
        detail.fit();
        Ok(Self { source, detail_type, detail })
    }

    /// The shape of a JSON object that has no envelope.
    ///
    /// # Errors
    /// Fails if the text is no object, or looks like a whole event.
    pub fn of_detail(detail: &str) -> Result<Self, InferError> {
        let has_envelope =
            |it: &Value| it.get("detail-type").is_some() || it.get("source").and(it.get("detail")).is_some();
        let value = Some(parse(detail)?).filter(|it| it.is_object() && !has_envelope(it));
        let mut detail = Node::of(&value.ok_or(InferError::NotADetail)?, SHAPE_LIMIT_DEPTH);
        detail.fit();
        Ok(Self { source: None, detail_type: None, detail })
    }

    /// Writes a schema of the detail alone.
    #[must_use]
    pub fn to_detail_schema(&self, format: Format) -> String {
        let mut detail = self.detail.to_schema(format);
        let Some(draft) = draft_of(format) else { return openapi("Event", &json!({"Event": detail})) };
        detail["$schema"] = json!(draft);
        detail.to_string()
    }

    /// Widens the shape so that it covers `other` too.
    pub fn merge(&mut self, other: Self) {
        self.source.take_if(|source| Some(&*source) != other.source.as_ref());
        self.detail_type.take_if(|detail_type| Some(&*detail_type) != other.detail_type.as_ref());
        self.detail.merge(other.detail);
        self.detail.fit();
    }

    /// The source and the detail type, if all events had the same.
    #[must_use]
    pub fn event_type(&self) -> Option<(&str, &str)> {
        self.source.as_deref().zip(self.detail_type.as_deref())
    }

    /// Writes a schema of the whole event.
    #[must_use]
    pub fn to_schema(&self, format: Format) -> String {
        let text = json!({"type": "string"});
        let mut event = json!({
            "type": "object",
            "required": ["detail", "detail-type", "source"],
            "properties": {
                "account": text, "detail-type": text, "id": text, "region": text, "source": text, "version": text,
                "resources": {"type": "array", "items": text},
                "time": {"type": "string", "format": "date-time"},
            },
        });
        for (keyword, value) in [(SOURCE, &self.source), (DETAIL_TYPE, &self.detail_type)] {
            if let Some(value) = value {
                event[keyword] = json!(value);
            }
        }
        let detail = self.detail.to_schema(format);
        let Some(draft) = draft_of(format) else {
            event["properties"]["detail"] = json!({"$ref": "#/components/schemas/Detail"});
            let title = self.detail_type.as_deref().unwrap_or("Event");
            return openapi(title, &json!({"AWSEvent": event, "Detail": detail}));
        };
        event["$schema"] = json!(draft);
        event["properties"]["detail"] = detail;
        event.to_string()
    }

    /// Reads back what [`Shape::to_schema`] wrote as OpenAPI. Returns `None` for any other schema.
    #[must_use]
    pub fn from_openapi(content: &str) -> Option<Self> {
        let document: Value = serde_json::from_str(content).ok()?;
        let schemas = &document["components"]["schemas"];
        let text = |keyword: &str| schemas["AWSEvent"][keyword].as_str().map(str::to_owned);
        let shape =
            Self { source: text(SOURCE), detail_type: text(DETAIL_TYPE), detail: Node::read(&schemas["Detail"]) };
        let written: Value = serde_json::from_str(&shape.to_schema(Format::OpenApi3)).ok()?;
        (written == document).then_some(shape)
    }
}

fn parse(text: &str) -> Result<Value, InferError> {
    serde_json::from_str(text).map_err(|error| InferError::NotJson { line: error.line(), column: error.column() })
}

/// The value of `$schema`, which OpenAPI does not have.
const fn draft_of(format: Format) -> Option<&'static str> {
    match format {
        Format::Draft4 => Some("http://json-schema.org/draft-04/schema#"),
        Format::Draft2020 => Some("https://json-schema.org/draft/2020-12/schema"),
        Format::OpenApi3 => None,
    }
}

fn openapi(title: &str, schemas: &Value) -> String {
    let info = json!({"version": "1.0.0", "title": title});
    json!({"openapi": "3.0.0", "info": info, "paths": {}, "components": {"schemas": schemas}}).to_string()
}

/// The values that were seen at one place. The default has seen no value, like the items of an empty array.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Node {
    /// Any value is possible. The other fields are then empty.
    is_any: bool,
    /// Names of types other than arrays and objects.
    scalars: BTreeSet<&'static str>,
    items: Option<Box<Node>>,
    object: Option<Object>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Object {
    /// Each field, and whether every object had it.
    Fields(BTreeMap<String, (Node, bool)>),
    /// The keys are data. This describes the values.
    Map(Box<Node>),
}

/// Whether a key looks like an id, a date, an address or a path.
fn is_data(key: &str) -> bool {
    key.len() > KEY_LIMIT_BYTES
        || !key.chars().any(char::is_alphabetic)
        || key.bytes().filter(u8::is_ascii_digit).count() > 4
        || key.trim_start_matches('@').chars().any(|it| it.is_control() || "@/\\\"".contains(it))
}

impl Object {
    fn of(fields: BTreeMap<String, (Node, bool)>) -> Self {
        let is_map = fields.len() > OBJECT_LIMIT_KEYS || fields.keys().any(|key| is_data(key));
        if is_map { Self::Map(Self::Fields(fields).into_values()) } else { Self::Fields(fields) }
    }

    fn into_values(self) -> Box<Node> {
        match self {
            Self::Map(values) => values,
            Self::Fields(fields) => Box::new(fields.into_values().map(|(node, _)| node).collect()),
        }
    }

    fn merged(self, other: Self) -> Self {
        match (self, other) {
            (Self::Fields(mut fields), Self::Fields(mut others)) => {
                for (name, (node, is_required)) in &mut fields {
                    let (other, is_in_all) = others.remove(name).unwrap_or_default();
                    node.merge(other);
                    *is_required &= is_in_all;
                }
                fields.extend(others.into_iter().map(|(name, (node, _))| (name, (node, false))));
                Self::of(fields)
            }
            (one, other) => Self::Map(Box::new([*one.into_values(), *other.into_values()].into_iter().collect())),
        }
    }
}

impl FromIterator<Self> for Node {
    fn from_iter<I: IntoIterator<Item = Self>>(nodes: I) -> Self {
        let mut all = Self::default();
        nodes.into_iter().for_each(|node| all.merge(node));
        all
    }
}

impl Node {
    fn any() -> Self {
        Self { is_any: true, ..Self::default() }
    }

    fn scalar(name: &'static str) -> Self {
        Self { scalars: BTreeSet::from([name]), ..Self::default() }
    }

    fn of(value: &Value, levels: usize) -> Self {
        match value {
            Value::Null => Self::scalar("null"),
            Value::Bool(_) => Self::scalar("boolean"),
            Value::String(_) => Self::scalar("string"),
            Value::Number(number) => Self::scalar(if number.is_f64() { "number" } else { "integer" }),
            _ if levels == 0 => Self::any(),
            Value::Array(items) => {
                let items = items.iter().map(|item| Self::of(item, levels - 1)).collect();
                Self { items: Some(Box::new(items)), ..Self::default() }
            }
            Value::Object(fields) => {
                let fields = fields.iter().map(|(name, value)| (name.clone(), (Self::of(value, levels - 1), true)));
                Self { object: Some(Object::of(fields.collect())), ..Self::default() }
            }
        }
    }

    fn merge(&mut self, other: Self) {
        if self.is_any || other.is_any {
            *self = Self::any();
            return;
        }
        self.scalars.extend(other.scalars);
        if self.scalars.contains("number") {
            self.scalars.remove("integer");
        }
        if let Some(items) = other.items {
            self.items.get_or_insert_default().merge(*items);
        }
        self.object = match (self.object.take(), other.object) {
            (Some(one), Some(other)) => Some(one.merged(other)),
            (one, other) => one.or(other),
        };
    }

    fn children(&mut self) -> Vec<&mut Self> {
        let mut children = Vec::from_iter(self.items.as_deref_mut());
        match &mut self.object {
            Some(Object::Fields(fields)) => children.extend(fields.values_mut().map(|(node, _)| node)),
            Some(Object::Map(values)) => children.push(values),
            None => {}
        }
        children
    }

    /// At least the length of its schema in any format.
    fn size(&self) -> usize {
        let object = match &self.object {
            Some(Object::Fields(fields)) => fields.iter().map(|(name, it)| 2 * name.len() + 7 + it.0.size()).sum(),
            Some(Object::Map(values)) => values.size(),
            None => 0,
        };
        let containers =
            usize::from(self.is_any) + usize::from(self.items.is_some()) + usize::from(self.object.is_some());
        12 + 20 * self.scalars.len() + 50 * containers + self.items.as_ref().map_or(0, |items| items.size()) + object
    }

    /// Drops the deepest levels until the schema is short enough.
    fn fit(&mut self) {
        for levels in (1..SHAPE_LIMIT_DEPTH).rev() {
            if self.size() <= SHAPE_LIMIT_BYTES {
                return;
            }
            self.cut(levels);
        }
    }

    fn cut(&mut self, levels: usize) {
        match levels.checked_sub(1) {
            Some(levels) => self.children().into_iter().for_each(|child| child.cut(levels)),
            None if self.items.is_some() || self.object.is_some() => *self = Self::any(),
            None => {}
        }
    }

    fn to_schema(&self, format: Format) -> Value {
        if self.is_any {
            return json!({"description": UNDESCRIBED});
        }
        let is_nullable = format == Format::OpenApi3 && self.scalars.contains("null");
        let scalars = self.scalars.iter().filter(|name| !is_nullable || **name != "null");
        let mut types: Vec<Value> = scalars.map(|name| json!({"type": name})).collect();
        types.extend(self.items.iter().map(|items| json!({"type": "array", "items": items.to_schema(format)})));
        types.extend(self.object.iter().map(|object| match object {
            Object::Map(values) => json!({"type": "object", "additionalProperties": values.to_schema(format)}),
            Object::Fields(fields) => {
                let properties: Map<_, _> =
                    fields.iter().map(|(name, it)| (name.clone(), it.0.to_schema(format))).collect();
                let required: Vec<&String> = fields.iter().filter(|(_, it)| it.1).map(|(name, _)| name).collect();
                match required.is_empty() {
                    true => json!({"type": "object", "properties": properties}),
                    false => json!({"type": "object", "properties": properties, "required": required}),
                }
            }
        }));
        match types.first_mut() {
            Some(first) if is_nullable => first["nullable"] = json!(true),
            None if is_nullable => return json!({"nullable": true, "enum": [null]}),
            _ => {}
        }
        if types.len() > 1 { json!({"anyOf": types}) } else { types.pop().unwrap_or_else(|| json!({})) }
    }

    fn read(schema: &Value) -> Self {
        if schema["description"] == UNDESCRIBED {
            return Self::any();
        }
        let mut node: Self = schema["anyOf"].as_array().into_iter().flatten().map(Self::read).collect();
        node.scalars
            .extend(["boolean", "integer", "number", "string"].into_iter().find(|name| schema["type"] == *name));
        node.scalars.extend((schema["nullable"] == true).then_some("null"));
        if let Some(items) = schema.get("items") {
            node.items = Some(Box::new(Self::read(items)));
        }
        if let Some(values) = schema.get("additionalProperties") {
            node.object = Some(Object::Map(Box::new(Self::read(values))));
        }
        if let Some(fields) = schema["properties"].as_object() {
            let is_required =
                |name: &String| schema["required"].as_array().is_some_and(|all| all.iter().any(|it| it == name));
            let fields = fields.iter().map(|(name, field)| (name.clone(), (Self::read(field), is_required(name))));
            node.object = Some(Object::of(fields.collect()));
        }
        node
    }
}

#[cfg(test)]
mod tests;
