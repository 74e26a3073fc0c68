//! The resources of the generic types, in the form that folders compare and export.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::ser::{Serialize, SerializeMap, Serializer};

use bascule_api::fields::Fields;
use bascule_api::json::{Style, Times, Value};
use bascule_api::v1::CreateValidatorRequest;
use bascule_cli_io::error::Error;
use bascule_cli_io::limits::EXPORT_FILE_DOCUMENTS_MAX_BYTES;
use bascule_cli_io::output::yaml::Verbatim;
use bascule_model::arn::Scope;

use crate::catalog::pipes::{FILTER_CRITERIA, PIPE};
use crate::pins::{PINNED_SCHEMA, VersionContent};
use crate::references::Named;
use crate::resource::compact;
use crate::resource_type::ResourceType;
use crate::secret::{SecretReference, Secrets};

/// Expands the name of a bus to its ARN, if the account and region are known.
pub fn bus_arn(bus: String, home: Option<&Scope>) -> String {
    match home.filter(|_| !bus.is_empty() && !bus.starts_with("arn:")) {
        Some(home) => format!("arn:{}:events:{}:{}:event-bus/{bus}", home.partition(), home.region(), home.account()),
        None => bus,
    }
}

fn member<'a>(value: Option<&'a Value>, key: &str) -> Option<&'a Value> {
    if let Some(Value::Object(members)) = value { members.get(key) } else { None }
}

/// The patterns of a pipe's filters.
fn filter_patterns(criteria: &Value) -> Vec<&str> {
    let Some(Value::List(filters)) = member(Some(criteria), "Filters") else { return Vec::new() };
    let patterns = filters.iter().map(|filter| member(Some(filter), "Pattern"));
    patterns.map(|it| if let Some(Value::Text(text)) = it { text.as_str() } else { "" }).collect()
}

/// One resource.
#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    /// Its type.
    pub kind: &'static ResourceType,
    /// Its name; `PARENT/NAME` for a child.
    pub name: String,
    /// Where its secrets are found, by key.
    pub secrets: Vec<(&'static str, SecretReference)>,
    /// The files from which its documents were read.
    pub files: Vec<PathBuf>,
    /// For a validator, the version that it pins, unless that is given by its number.
    pub pin: Option<VersionContent>,
    /// For a schema, the versions that validators pin and the cluster lacks. They are added before the newest one.
    pub older_versions: Vec<VersionContent>,
    fields: Vec<(&'static str, Value)>,
    /// The keys of the type's documents.
    documents: Vec<&'static str>,
}

impl Definition {
    /// Builds a definition from a create request, without its defaults and secrets.
    pub fn new(kind: &'static ResourceType, request: Fields, home: Option<&Scope>) -> Self {
        let mut request = (kind.normalize)(request, home);
        if let Some(defaults) = kind.defaults {
            request.clear_equal(&defaults());
        }
        request.set_text("event_bus_arn", bus_arn(request.text("event_bus_arn"), home));
        for field in kind.documents {
            request.set_text(field, request.text(field).trim().to_owned());
        }
        let [full, sparse] =
            [true, false].map(|all| request.to_json(Style { times: Times::Text, zeros: all, empty: all }));
        let members = kind.members();
        let fields = members.iter().filter(|it| !it.is_secret).filter_map(|it| {
            let value = match kind.is_required(it) {
                // The encoder omits empty strings, but a file without a required key cannot be read back.
                true => full.get(it.name).cloned().unwrap_or_else(|| Value::Text(String::new())),
                false => sparse.get(it.name)?.clone(),
            };
            Some((it.name, value))
        });
        let documents = members.iter().filter(|it| kind.documents.contains(&it.field)).map(|it| it.name).collect();
        let name = kind.name_in(&request);
        let (secrets, files, pin, older_versions) = Default::default();
        Self { kind, name, secrets, files, pin, older_versions, fields: fields.collect(), documents }
    }

    /// A validator that names its schema's version by this number; 0 means the newest.
    ///
    /// # Errors
    /// Fails like [`Self::request`].
    pub fn with_version(&self, schema_version: u32) -> Result<Self, Error> {
        let request = CreateValidatorRequest { schema_version, ..self.request(&Secrets::default())?.message() };
        Ok(Self::new(self.kind, Fields::of(&request), None))
    }

    /// A schema with another type and content.
    #[must_use]
    pub fn with_content(&self, version: &VersionContent) -> Self {
        let mut it = self.clone();
        for (key, value) in &mut it.fields {
            match *key {
                "Type" => *value = Value::Text(version.language.clone()),
                "Content" => *value = Value::Text(version.text.clone()),
                _ => {}
            }
        }
        it
    }

    /// The definition without what cannot differ from the cluster: secrets, and white space in JSON.
    pub fn comparable(&self) -> Self {
        let mut it =
            Self { secrets: Vec::new(), files: Vec::new(), pin: None, older_versions: Vec::new(), ..self.clone() };
        for (key, value) in &mut it.fields {
            if let Value::Text(text) = value
                && (*key == "Policy" || self.documents.contains(key))
            {
                *text = compact(text);
            }
            if *key == FILTER_CRITERIA {
                *value = Value::List(filter_patterns(value).into_iter().map(|it| Value::Text(compact(it))).collect());
            }
        }
        it
    }

    /// The resource that contains this one.
    pub fn parent(&self) -> Option<Named> {
        Some((self.kind.parent?.0.title, self.name.rsplit_once('/')?.0.to_owned()))
    }

    /// The ARNs that this resource refers to.
    pub fn references(&self) -> impl Iterator<Item = &str> {
        let single = self.fields.iter().filter_map(|(key, value)| match value {
            Value::Text(arn) if key.ends_with("Arn") => Some(arn.as_str()),
            _ => None,
        });
        let target = self.field("Target");
        let of_target =
            [member(target, "Arn"), member(target, "RoleArn"), member(member(target, "DeadLetterConfig"), "Arn")];
        let of_target = of_target.into_iter().filter_map(|it| match it {
            Some(Value::Text(arn)) => Some(arn.as_str()),
            _ => None,
        });
        let of_pipe = ["Source", "Enrichment", "Target"].map(|key| self.text(key));
        let of_pipe = of_pipe.into_iter().filter(move |it| *self.kind == PIPE && it.starts_with("arn:"));
        single.chain(self.texts("Buses")).chain(of_target).chain(of_pipe)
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

    /// Converts the definition back to a create request, with the type's defaults and those secrets that were found.
    ///
    /// # Errors
    /// Fails if a required value is empty.
    pub fn request(&self, secrets: &Secrets) -> Result<Fields, Error> {
        let found = self.secrets.iter().filter_map(|(key, it)| Some((*key, Value::Text(secrets.get(it)?.value))));
        let all: BTreeMap<&str, Value> = self.fields.iter().cloned().chain(found).collect();
        let empty = self.kind.operations.create.empty();
        let given = serde_json::to_value(all).and_then(|value| empty.decode_json(value));
        let given =
            given.map_err(|error| Error::Argument { flag: "DIR", problem: format!("`{}`: {error}", self.name) })?;
        let mut request = self.kind.defaults.map_or(empty, |defaults| defaults());
        request.take(&given);
        Ok(request)
    }
}

impl Serialize for Definition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(Some(self.fields.len() + self.secrets.len() + self.pin.iter().len()))?;
        for (key, value) in &self.fields {
            match value {
                Value::Text(text) if self.documents.contains(key) => map.serialize_entry(key, &Verbatim(text))?,
                Value::Object(_) if *key == FILTER_CRITERIA => {
                    let filters =
                        filter_patterns(value).into_iter().map(|it| BTreeMap::from([("Pattern", Verbatim(it))]));
                    map.serialize_entry(key, &BTreeMap::from([("Filters", Vec::from_iter(filters))]))?;
                }
                _ => map.serialize_entry(key, value)?,
            }
        }
        for (key, reference) in &self.secrets {
            map.serialize_entry(key, reference)?;
        }
        if let Some(pin) = &self.pin {
            map.serialize_entry(PINNED_SCHEMA, pin)?;
        }
        map.end()
    }
}

/// Resources by type and name.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Definitions {
    by_noun: BTreeMap<&'static str, BTreeMap<String, Definition>>,
    /// The types that an export was not allowed to read.
    pub omitted: Vec<&'static ResourceType>,
}

impl Definitions {
    /// Adds or replaces a resource.
    pub fn insert(&mut self, it: Definition) {
        self.by_noun.entry(it.kind.noun).or_default().insert(it.name.clone(), it);
    }

    /// Fills in what the cluster would, so that the name of a bus in place of its ARN does not count as a change.
    pub fn complete(&mut self, home: Option<&Scope>) {
        for it in self.by_noun.values_mut().flat_map(BTreeMap::values_mut) {
            if let Ok(request) = it.request(&Secrets::default()) {
                it.fields = Definition::new(it.kind, request, home).fields;
            }
        }
    }

    /// Divides the resources of one type into files that are small enough to be read back.
    pub fn in_files(&self, kind: &ResourceType) -> Vec<Vec<&Definition>> {
        let (mut parts, mut total_bytes) = (BTreeMap::<usize, Vec<&Definition>>::new(), 0);
        for it in self.of(kind) {
            total_bytes += it.documents.iter().map(|key| it.text(key).len()).sum::<usize>();
            total_bytes += it.pin.as_ref().map_or(0, |pin| pin.text.len());
            parts.entry(total_bytes / EXPORT_FILE_DOCUMENTS_MAX_BYTES).or_default().push(it);
        }
        parts.into_values().collect()
    }

    /// The resource with the same type and name as `other`.
    pub fn find(&self, other: &Definition) -> Option<&Definition> {
        self.by_noun.get(other.kind.noun)?.get(&other.name)
    }

    /// The resource with this name, of the type with this title.
    pub fn named(&self, title: &str, name: &str) -> Option<&Definition> {
        self.by_noun.values().filter_map(|all| all.get(name)).find(|it| it.kind.title == title)
    }

    /// The number of resources of one type.
    pub fn count(&self, kind: &ResourceType) -> usize {
        self.by_noun.get(kind.noun).map_or(0, BTreeMap::len)
    }

    /// The resources of one type, in name order.
    pub fn of(&self, kind: &ResourceType) -> impl Iterator<Item = &Definition> {
        self.by_noun.get(kind.noun).into_iter().flat_map(BTreeMap::values)
    }
}
