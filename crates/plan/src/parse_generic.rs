//! Reads the resources of a generic type from a file.

use std::path::{Path, PathBuf};

use bascule_cli_io::explain::chain;
use bascule_cli_io::inputs::yaml::{self, Node, Value};
use bascule_cli_io::inputs::{self, Problem};
use bascule_cli_io::limits::DOCUMENT_MAX_BYTES;

use crate::catalog::VALIDATOR;
use crate::catalog::pipes::FILTER_CRITERIA;
use crate::catalog::schemas::SCHEMA;
use crate::generic::Definition;
use crate::parse::check_pattern;
use crate::pins::{PINNED_SCHEMA, SCHEMA_VERSION, VersionContent};
use crate::resource_type::ResourceType;
use crate::secret::SecretReference;
use crate::values::PatternText;

/// Reads a type's section of a document. Paths are relative to `folder`.
///
/// # Errors
/// Fails on the first unknown key, missing key or invalid value.
pub fn section(kind: &'static ResourceType, document: &Node, folder: &Path) -> Result<Vec<Definition>, Problem> {
    let Some(section) = document.get(kind.section()) else { return Ok(Vec::new()) };
    let Value::List(items) = &section.value else { return Err(section.expected("a list")) };
    items.iter().map(|item| resource(kind, item, folder)).collect()
}

fn resource(kind: &'static ResourceType, item: &Node, folder: &Path) -> Result<Definition, Problem> {
    let members = kind.members();
    let documents = members.iter().filter(|it| kind.documents.contains(&it.field));
    let documents: Vec<(&str, String)> = documents.map(|it| (it.name, format!("{}File", it.name))).collect();
    let mut keys: Vec<&str> = members.iter().map(|it| it.name).collect();
    keys.extend(documents.iter().map(|(_, file_key)| file_key.as_str()));
    keys.extend((*kind == VALIDATOR).then_some(PINNED_SCHEMA));
    item.check_keys(&keys)?;
    let mut pin = None;
    let (mut entries, mut files, mut secrets) = (Vec::new(), Vec::new(), Vec::new());
    for entry in item.children().iter().filter(|it| !it.is_null()) {
        let text = |key: &str, text| Node { line: entry.line, key: key.to_owned(), value: Value::Text(text) };
        if let Some((key, _)) = documents.iter().find(|(_, file_key)| *file_key == entry.key) {
            if item.get(key).is_some() {
                return Err(Problem::new(entry.line, format!("`{}` cannot be combined with `{key}`", entry.key)));
            }
            let (path, content) = document_file(entry, folder)?;
            entries.push(text(key, content));
            files.push(path);
        } else if entry.key == PINNED_SCHEMA {
            let schema = pinned_schema(item, entry, folder)?;
            pin = Some(VersionContent::of(&schema));
            files.extend(schema.files);
        } else if let Some(member) = members.iter().find(|it| it.is_secret && it.name == entry.key) {
            secrets.push((member.name, secret_reference(entry, folder)?));
        } else if documents.iter().map(|it| it.0).chain(["EventPattern", "Policy"]).any(|key| key == entry.key) {
            // These can also be written as YAML mappings.
            entries.push(text(&entry.key, entry.read::<PatternText>()?.0));
        } else if entry.key == FILTER_CRITERIA {
            entries.push(with_pattern_texts(entry)?);
        } else {
            entries.push(entry.clone());
        }
    }
    let settings = Node { line: item.line, key: item.key.clone(), value: Value::Map(entries) };
    let is_given = |key: &str| item.get(key).or(settings.get(key)).is_some();
    if let Some(missing) = members.iter().find(|it| kind.is_required(it) && !is_given(it.name)) {
        return Err(Problem::missing_key(item.line, missing.name));
    }
    // An update would take an empty list for "unchanged", and so never reach what the file says.
    let mut required = members.iter().filter(|it| kind.is_required(it)).filter_map(|it| item.get(it.name));
    if let Some(empty) = required.find(|it| matches!(&it.value, Value::List(items) if items.is_empty())) {
        return Err(Problem::new(empty.line, format!("`{}` is empty", empty.key)).with_hint("give at least one"));
    }
    (kind.check)(item)?;
    item.get("EventPattern").into_iter().try_for_each(check_pattern)?;
    let mut definition = Definition::new(kind, kind.operations.create.empty().decode_json(&settings)?, None);
    (definition.secrets, definition.files, definition.pin) = (secrets, files, pin);
    Ok(definition)
}

/// Turns each `Pattern` below this node that is written as a YAML mapping into JSON text.
fn with_pattern_texts(node: &Node) -> Result<Node, Problem> {
    let children = || node.children().iter().map(with_pattern_texts).collect::<Result<Vec<_>, _>>();
    let value = match &node.value {
        Value::Map(_) if node.key == "Pattern" => Value::Text(node.read::<PatternText>()?.0),
        Value::Map(_) => Value::Map(children()?),
        Value::List(_) => Value::List(children()?),
        scalar => scalar.clone(),
    };
    Ok(Node { line: node.line, key: node.key.clone(), value })
}

/// Reads a validator's pinned version as a schema without a name, so that it has the same forms as one.
fn pinned_schema(validator: &Node, entry: &Node, folder: &Path) -> Result<Definition, Problem> {
    if validator.get(SCHEMA_VERSION).is_some() {
        return Err(Problem::new(entry.line, format!("`{PINNED_SCHEMA}` cannot be combined with `{SCHEMA_VERSION}`")));
    }
    entry.check_keys(&["Type", "Content", "ContentFile"])?;
    let unnamed = |key: &str| Node { line: entry.line, key: key.to_owned(), value: Value::Text("-".to_owned()) };
    let entries = [entry.children(), &["RegistryName", "SchemaName"].map(unnamed)].concat();
    resource(&SCHEMA, &Node { line: entry.line, key: entry.key.clone(), value: Value::Map(entries) }, folder)
}

fn document_file(entry: &Node, folder: &Path) -> Result<(PathBuf, String), Problem> {
    let path = folder.join(inputs::expand_home(entry.read::<String>()?));
    match inputs::text("file", &path, DOCUMENT_MAX_BYTES) {
        Ok(content) => {
            let located =
                |it: Problem| format!("`{}`: line {} of `{}`: {}", entry.key, it.line, path.display(), it.text);
            let content = yaml::mapping_as_json(content).map_err(|it| Problem::new(entry.line, located(it)))?;
            Ok((path, content))
        }
        Err(error) => Err(Problem::new(entry.line, format!("`{}`: {}", entry.key, chain(&error)))
            .with_hint("the path is relative to the folder of this file")),
    }
}

/// The error does not come from the parser, which could quote a secret that was written here by mistake.
fn secret_reference(entry: &Node, folder: &Path) -> Result<SecretReference, Problem> {
    let mut reference: SecretReference = entry.read().map_err(|_| {
        Problem::new(entry.line, format!("`{}` must refer to a secret, not hold it", entry.key))
            .with_hint("write `{Env: VARIABLE}` or `{File: PATH}`")
    })?;
    reference.resolve_path(folder);
    Ok(reference)
}
