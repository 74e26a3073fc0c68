//! Implements `plan`, `apply` and `export` for the resource types defined with `commands!`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bascule_api::json::{self, ContractMessage, Style, Times, Value};
use bascule_api::v1::Warning;
use serde::{Serialize, Serializer};

use crate::client::{ApiClient, Pending};
use crate::error::Error;
use crate::folder::parse::check_pattern;
use crate::folder::plan::StepAction;
use crate::folder::values::PatternText;
use crate::inputs::Problem;
use crate::inputs::yaml::{self, Node};
use crate::verbs::WriteArgs;

/// What folders need to know about a resource type.
#[derive(Debug)]
pub struct ResourceType {
    /// Its name in plans.
    pub noun: &'static str,
    /// The plural, which also names the exported file.
    pub plural: &'static str,
    /// Its name in warnings.
    pub title: &'static str,
    /// Its top-level key in a file.
    pub section: &'static str,
    /// The resource type in an ARN: the part before `/NAME`.
    pub arn_type: &'static str,
    /// Whether a folder that defines none of them leaves them alone, so that they are neither listed nor pruned.
    pub is_optional: bool,
    /// Its fields in file order, by protobuf name.
    pub fields: &'static [(&'static str, Presence)],
    /// Returns a field's key in a file.
    pub key: fn(&str) -> Option<&'static str>,
    /// Reads one resource from a file.
    pub parse: fn(&Node) -> Result<Definition, Problem>,
    /// Lists the resources in the cluster.
    pub list: for<'a> fn(&'a ApiClient) -> Pending<'a, Vec<Definition>>,
    /// Creates, updates or deletes one resource.
    pub write: Write,
}

type Write = for<'a> fn(&'a ApiClient, StepAction, &'a Definition, &'a WriteArgs) -> Pending<'a, Vec<Warning>>;

/// Whether a file must have a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The field must be set.
    Required,
    /// The field must be set, and cannot be changed.
    Immutable,
    /// The field has a default, which is never exported.
    Optional,
}

impl PartialEq for ResourceType {
    fn eq(&self, other: &Self) -> bool {
        self.section == other.section
    }
}

impl ResourceType {
    fn keys(&self) -> impl Iterator<Item = (&'static str, Presence)> {
        self.fields.iter().filter_map(|(field, presence)| Some(((self.key)(field)?, *presence)))
    }

    /// The name of its exported file.
    pub fn file_name(&self) -> PathBuf {
        format!("{}.yaml", self.plural.replace(' ', "-")).into()
    }

    /// Whether an update can change the field with this key.
    pub fn can_change(&self, key: &str) -> bool {
        !self.keys().any(|(other, presence)| other == key && presence == Presence::Immutable)
    }

    /// Reads this type's section of a document.
    ///
    /// # Errors
    /// Fails on the first unknown key, missing key or invalid value.
    pub fn read(&self, document: &Node) -> Result<Vec<Definition>, Problem> {
        let Some(section) = document.get(self.section) else { return Ok(Vec::new()) };
        let yaml::Value::List(items) = &section.value else { return Err(section.expected("a list")) };
        let keys: Vec<_> = self.keys().map(|(key, _)| key).collect();
        let read = |item: &Node| {
            item.check_keys(&keys)?;
            match self.keys().find(|(key, presence)| *presence != Presence::Optional && item.get(key).is_none()) {
                Some((key, _)) => Err(Problem::missing_key(item.line, key)),
                None => (self.parse)(item),
            }
        };
        items.iter().map(read).collect()
    }

    /// Builds a definition from a create request whose default values have been cleared.
    pub fn definition(&'static self, name: &str, request: &impl ContractMessage) -> Definition {
        let encode = |all| json::encode(request, Style { times: Times::Text, zeros: all, empty: all });
        let (full, sparse) = (encode(true), encode(false));
        let fields = self.keys().filter_map(|(key, presence)| {
            let value = match presence {
                // The encoder omits empty strings, but a file without a required key cannot be read back.
                Presence::Required | Presence::Immutable => {
                    full.get(key).cloned().unwrap_or_else(|| Value::Text(String::new()))
                }
                Presence::Optional => sparse.get(key)?.clone(),
            };
            Some((key, value))
        });
        Definition { kind: self, name: name.to_owned(), fields: fields.collect() }
    }
}

/// Returns a resource with its pattern and policy as JSON text. In a file they can also be YAML mappings.
///
/// # Errors
/// Fails if the pattern is invalid, or if either is neither text nor a mapping.
pub fn with_json_texts(node: &Node) -> Result<Node, Problem> {
    node.get("EventPattern").into_iter().try_for_each(check_pattern)?;
    let mut entries = node.children().to_vec();
    for entry in entries.iter_mut().filter(|it| matches!(it.key.as_str(), "EventPattern" | "Policy") && !it.is_null()) {
        entry.value = yaml::Value::Text(entry.read::<PatternText>()?.0);
    }
    Ok(Node { line: node.line, key: node.key.clone(), value: yaml::Value::Map(entries) })
}

/// One resource, in the form that is compared and exported.
#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    /// Its type.
    pub kind: &'static ResourceType,
    /// Its name.
    pub name: String,
    fields: Vec<(&'static str, Value)>,
}

impl Definition {
    /// The ARNs that this resource refers to.
    pub fn references(&self) -> impl Iterator<Item = &str> {
        let single = self.fields.iter().filter_map(|(key, value)| match value {
            Value::Text(arn) if key.ends_with("Arn") => Some(arn.as_str()),
            _ => None,
        });
        single.chain(self.texts("Buses"))
    }

    fn field(&self, key: &str) -> Option<&Value> {
        self.fields.iter().find(|(other, _)| *other == key).map(|(_, value)| value)
    }

    /// The text of the field with this key; empty if it has none.
    pub fn text(&self, key: &str) -> &str {
        if let Some(Value::Text(text)) = self.field(key) { text } else { "" }
    }

    /// The texts in the list with this key.
    pub fn texts(&self, key: &str) -> Vec<&str> {
        let Some(Value::List(all)) = self.field(key) else { return Vec::new() };
        all.iter().filter_map(|it| if let Value::Text(text) = it { Some(text.as_str()) } else { None }).collect()
    }

    /// Whether the field with this key is true.
    pub fn flag(&self, key: &str) -> bool {
        self.field(key) == Some(&Value::Bool(true))
    }

    /// The number in the field with this key; zero if it has none.
    pub fn number(&self, key: &str) -> u64 {
        if let Some(Value::Unsigned(number)) = self.field(key) { *number } else { 0 }
    }

    /// The number of its tags.
    pub fn tag_count(&self) -> usize {
        match self.field("Tags").and_then(|tags| serde_json::to_value(tags).ok()) {
            Some(serde_json::Value::Object(tags)) => tags.len(),
            Some(serde_json::Value::Array(tags)) => tags.len(),
            _ => 0,
        }
    }

    /// Converts the definition back to a create request.
    ///
    /// # Errors
    /// `M` is the request of another type.
    pub fn request<M: ContractMessage>(&self) -> Result<M, Error> {
        let request = serde_json::to_value(self).and_then(|value| json::decode(value).map_err(|error| error.source));
        request.map_err(|error| Error::Argument { flag: "DIR", problem: format!("`{}`: {error}", self.name) })
    }
}

impl Serialize for Definition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.fields.iter().map(|(key, value)| (key, value)))
    }
}

/// Resources by type and name.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Definitions {
    by_section: BTreeMap<&'static str, BTreeMap<String, Definition>>,
    /// The types that an export was not allowed to read.
    pub omitted: Vec<&'static ResourceType>,
}

impl Definitions {
    /// Adds or replaces a resource.
    pub fn insert(&mut self, it: Definition) {
        self.by_section.entry(it.kind.section).or_default().insert(it.name.clone(), it);
    }

    /// The resource with the same type and name as `other`.
    pub fn find(&self, other: &Definition) -> Option<&Definition> {
        self.by_section.get(other.kind.section)?.get(&other.name)
    }

    /// The resource with this name, of the type with this title.
    pub fn named(&self, title: &str, name: &str) -> Option<&Definition> {
        self.by_section.values().filter_map(|all| all.get(name)).find(|it| it.kind.title == title)
    }

    /// The number of resources of one type.
    pub fn count(&self, kind: &ResourceType) -> usize {
        self.by_section.get(kind.section).map_or(0, BTreeMap::len)
    }

    /// The resources of one type, in name order.
    pub fn of(&self, kind: &ResourceType) -> impl Iterator<Item = &Definition> {
        self.by_section.get(kind.section).into_iter().flat_map(BTreeMap::values)
    }
}
