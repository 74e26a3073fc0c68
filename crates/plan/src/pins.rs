//! Translates between the number of a schema's version and its content. A number means something only in one cluster.
//!
//! In: validators that pin a version, and the cluster's versions.
//! Out: for an export, each pinned version's content. For a plan, its number, or else the versions to add.
//! Never: lets a plan start whose validators would lack their version.

use std::collections::BTreeMap;

use serde::ser::{Serialize, SerializeMap, Serializer};

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::v1::{DescribeSchemaRequest, ListSchemaVersionsRequest, Warning};
use bascule_cli_io::client::{ApiClient, all_pages, required_field};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::yaml::Verbatim;
use bascule_model::arn::Scope;
use bascule_model::limits::RESOURCE_VERSIONS_LIMIT_COUNT;

use crate::catalog::VALIDATOR;
use crate::catalog::schemas::SCHEMA;
use crate::generic::Definition;
use crate::resource::compact;
use crate::resource_type::warning;
use crate::{Setup, references};

/// The key of a validator's pinned content. `apply` pins the version that has this type and content, apart from white
/// space, which needs `schemas:ListSchemaVersions`.
///
/// If there is no such version, `apply` adds it, and then adds the schema's own content again, so that this stays the
/// newest. The pinned version need not be compatible with the others. While it is added, validators that follow the
/// newest version use it for a moment, and the plan says so.
pub const PINNED_SCHEMA: &str = "PinnedSchema";
/// The key of its number in the cluster that the folder is applied to. `plan` warns of it in a new validator. If the
/// schema will have no such version, `plan` and `apply` stop before any change. They cannot foresee the number of a new
/// version after the newest one was deleted.
pub const SCHEMA_VERSION: &str = "SchemaVersion";
/// What a plan calls the change of a schema that gains versions for its validators.
pub const VERSIONS: &str = "Versions";

/// What a version of a schema consists of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionContent {
    /// The `Type`, as files spell it.
    pub language: String,
    /// The `Content`.
    pub text: String,
}

impl VersionContent {
    /// The version that a schema's definition holds.
    pub fn of(schema: &Definition) -> Self {
        Self { language: schema.text("Type").to_owned(), text: schema.text("Content").to_owned() }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.language == other.language && compact(&self.text) == compact(&other.text)
    }
}

impl Serialize for VersionContent {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(Some(2))?;
        map.serialize_entry("Type", &self.language)?;
        map.serialize_entry("Content", &Verbatim(&self.text))?;
        map.end()
    }
}

/// The `REGISTRY/NAME` of a validator's schema, if it is in the same account.
pub fn own_schema(validator: &Definition, home: Option<&Scope>) -> Option<String> {
    references::named(home, validator.text("SchemaArn")).filter(|it| it.0 == SCHEMA.title).map(|it| it.1)
}

/// The number that a validator pins; 0 if it has none.
pub fn number(validator: &Definition) -> u32 {
    u32::try_from(validator.number(SCHEMA_VERSION)).unwrap_or(u32::MAX)
}

/// Reads the versions of schemas, each at most once.
pub struct Versions<'a> {
    client: &'a ApiClient,
    read: BTreeMap<(String, u32), VersionContent>,
}

impl<'a> Versions<'a> {
    /// Starts with nothing read.
    pub fn new(client: &'a ApiClient) -> Self {
        Self { client, read: BTreeMap::new() }
    }

    /// The content of one version.
    ///
    /// # Errors
    /// Fails if the call fails.
    pub async fn content(&mut self, schema: &str, schema_version: u32) -> Result<VersionContent, Error> {
        let key = (schema.to_owned(), schema_version);
        if let Some(known) = self.read.get(&key) {
            return Ok(known.clone());
        }
        let (registry_name, name) = split(schema);
        let request = DescribeSchemaRequest { registry_name, name, schema_version, allow_stale: false };
        let shown = required_field(self.client.read(request).await?.schema, "DescribeSchema", "schema")?;
        let content =
            VersionContent::of(&Definition::new(&SCHEMA, SCHEMA.operations.create.request(&Fields::of(&shown)), None));
        self.read.insert(key, content.clone());
        Ok(content)
    }

    /// The numbers of a schema's versions, oldest first. There are none if it does not exist.
    async fn numbers(&self, schema: &str) -> Result<Vec<u32>, Error> {
        let client = self.client;
        let listed = all_pages(|page_token| {
            let (registry_name, name) = split(schema);
            let page = client.read(ListSchemaVersionsRequest { registry_name, name, page_token, ..Default::default() });
            async move { page.await.map(|page| (page.schema_versions, page.next_page_token)) }
        });
        match listed.await {
            Err(error) if error.reason() == Some(Reason::ResourceNotFound) => Ok(Vec::new()),
            listed => Ok(listed?.iter().map(|it| it.schema_version).collect()),
        }
    }

    /// The number of the newest version with this content.
    ///
    /// # Errors
    /// Fails if a call fails.
    pub async fn find(&mut self, schema: &str, wanted: &VersionContent) -> Result<Option<u32>, Error> {
        for number in self.numbers(schema).await?.into_iter().rev() {
            if self.content(schema, number).await?.is_same(wanted) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }
}

fn split(schema: &str) -> (String, String) {
    let (registry, name) = schema.split_once('/').unwrap_or_default();
    (registry.to_owned(), name.to_owned())
}

/// The error for a validator whose version the cluster will not have.
pub fn unavailable(validator: &Definition, problem: &str) -> Error {
    let message = format!("validator `{}`: {problem}", validator.name);
    Error::EntryFailed { code: "SCHEMA_VERSION_NOT_FOUND".to_owned(), cause: None, message }
}

/// Warns of each new validator that names a version by its number, as older exports do. Call this before [`resolve`].
pub fn numbered_anew(wanted: &Setup, live: &Setup, home: Option<&Scope>) -> Vec<Warning> {
    let new = wanted.generic.of(&VALIDATOR).filter(|it| number(it) > 0 && live.generic.find(it).is_none());
    let warn = |it: &Definition| {
        let advice = match own_schema(it, home) {
            Some(_) => format!("give the content as `{PINNED_SCHEMA}` to be sure"),
            None => "check that with `bascule schema describe`".to_owned(),
        };
        let problem = format!("version {} may have other content here than in another cluster", number(it));
        warning("VERSION_BY_NUMBER", format!("validator `{}`: {problem}; {advice}", it.name))
    };
    new.map(warn).collect()
}

/// Gives each pinned content the number that it has in the cluster. If it has none, its schema is to gain that version,
/// and the validator keeps its pin until `apply` knows the number. `wanted` must come from [`references::resolve`].
///
/// # Errors
/// Fails if a call fails, or if a validator's version neither exists nor can be added.
pub async fn resolve(wanted: &mut Setup, live: &Setup, client: &ApiClient, home: Option<&Scope>) -> Result<(), Error> {
    let mut versions = Versions::new(client);
    let (pinned, numbered): (Vec<_>, Vec<_>) = wanted.generic.of(&VALIDATOR).cloned().partition(|it| it.pin.is_some());
    let present = |it: &Definition| {
        live.generic.find(it).filter(|there| there.text("SchemaArn") == it.text("SchemaArn")).map_or(0, number)
    };
    for validator in &pinned {
        let (Some(pin), Some(name)) = (&validator.pin, own_schema(validator, home)) else {
            let problem = format!("`{PINNED_SCHEMA}` needs the `SchemaArn` of a schema in this account and region");
            return Err(unavailable(validator, &format!("{problem}; for another one, give `{SCHEMA_VERSION}`")));
        };
        // Several versions can have the same content, and the validator then keeps the one that it has.
        let found = match present(validator) {
            present @ 1.. if versions.content(&name, present).await?.is_same(pin) => Some(present),
            _ => versions.find(&name, pin).await?,
        };
        if let Some(found) = found {
            wanted.generic.insert(validator.with_version(found)?);
            continue;
        }
        let Some(mut schema) = defined(wanted, &name).cloned() else {
            let problem =
                format!("schema `{name}` has no version with its `{PINNED_SCHEMA}`; add the schema to the folder");
            return Err(unavailable(validator, &problem));
        };
        if !pin.is_same(&VersionContent::of(&schema)) && !schema.older_versions.iter().any(|it| it.is_same(pin)) {
            schema.older_versions.push(pin.clone());
        }
        let count = versions.numbers(&name).await?.len() + added_count(&schema, live);
        if count > RESOURCE_VERSIONS_LIMIT_COUNT as usize {
            let problem =
                format!("schema `{name}` would have `{count}` versions, the limit is {RESOURCE_VERSIONS_LIMIT_COUNT}");
            return Err(unavailable(validator, &problem));
        }
        wanted.generic.insert(schema);
    }
    for validator in numbered.iter().filter(|it| ![0, present(it)].contains(&number(it))) {
        let Some(name) = own_schema(validator, home) else { continue };
        let numbers = match versions.numbers(&name).await {
            // A number needs no right to list versions. The cluster checks it at its step.
            Err(error) if error.reason() == Some(Reason::AccessDenied) => continue,
            numbers => numbers?,
        };
        let added = defined(wanted, &name).map_or(0, |schema| added_count(schema, live));
        let (pinned, newest) = (number(validator), numbers.last().map_or(0, |it| *it as usize) + added);
        if newest > 0 && pinned as usize != newest && !numbers.contains(&pinned) {
            let problem = format!(
                "`{SCHEMA_VERSION}` is {pinned}, but schema `{name}` will have no such version in this cluster, where its \
                 newest will be {newest}. Give the version's content as `{PINNED_SCHEMA}`, as `bascule export` does"
            );
            return Err(unavailable(validator, &problem));
        }
    }
    Ok(())
}

/// The schema, if the folder defines it and does not only refer to it.
fn defined<'a>(wanted: &'a Setup, name: &str) -> Option<&'a Definition> {
    wanted.generic.named(SCHEMA.title, name).filter(|_| !wanted.referred.contains(&(SCHEMA.title, name.to_owned())))
}

/// How many versions a plan adds to a schema. After older ones, the newest content must be added again.
fn added_count(schema: &Definition, live: &Setup) -> usize {
    let is_stored =
        live.generic.find(schema).is_some_and(|it| VersionContent::of(it).is_same(&VersionContent::of(schema)));
    if is_stored && schema.older_versions.is_empty() { 0 } else { schema.older_versions.len() + 1 }
}
