//! Parses resource files, reporting errors with a line number and a suggested key.

use std::path::Path;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::{self, Node, Value};
use bascule_cli_io::inputs::{Problem, invisible, location, pattern};
use bascule_model::text::position;
use bascule_pattern::Pattern;
use bascule_policy::limits::DOCUMENT_LIMIT_BYTES;
use bascule_policy::{DocumentKind, InvalidPolicy, Policy};

use crate::catalog::RESOURCE_TYPES;
use crate::document::ResourceFile;
use crate::message::FileMessage;
use crate::parse_generic;
use crate::resource::{FileResource, StringKind};
use crate::values::PatternText;

/// All top-level keys of a file.
pub fn sections() -> Vec<&'static str> {
    let mut keys = vec!["EventBus", "Queues", "Connections"];
    keys.extend(RESOURCE_TYPES.iter().map(|kind| kind.section()));
    keys.extend([
        "Quotas",
        "Organization",
        "ControlPolicies",
        "OrganizationalUnits",
        "Accounts",
        "Policies",
        "Roles",
        "Users",
    ]);
    keys
}

/// Parses the text of the file at `path` into one or more documents separated by `---`. File references are relative to
/// the file's folder.
///
/// # Errors
/// Fails with [`Error::Folder`], which never quotes a value that could be a secret.
pub fn documents(path: &Path, text: &str) -> Result<Vec<(ResourceFile, Node)>, Error> {
    let read = |node: Node| Ok((document(&node, path.parent().unwrap_or(Path::new("")), text)?, node));
    yaml::documents(text).and_then(|nodes| nodes.into_iter().map(read).collect()).map_err(|problem: Problem| {
        let hint = problem.hint.unwrap_or_else(|| "run `bascule export DIR` to see valid files".to_owned());
        Error::Folder { path: path.to_owned(), line: problem.line, problem: problem.text, hint }
    })
}

/// Reads one document. `file` is the text that it was parsed from, if any.
///
/// # Errors
/// Fails on the first unknown key, missing key or invalid value.
pub fn document(node: &Node, folder: &Path, file: &str) -> Result<ResourceFile, Problem> {
    node.check_keys(&sections())?;
    let built_in = node.children().iter().filter(|entry| RESOURCE_TYPES.iter().all(|kind| kind.section() != entry.key));
    let mut document: ResourceFile =
        Node { line: node.line, key: String::new(), value: Value::Map(built_in.cloned().collect()) }.read()?;
    for kind in RESOURCE_TYPES {
        document.generic.extend(parse_generic::section(kind, node, folder)?);
    }
    for (connection, node) in document.connections.iter_mut().zip(node.items("Connections")) {
        *connection = connection.clone().normalized();
        connection.check().map_err(|problem| Problem::new(node.line, problem))?;
        for (_, reference) in connection.secrets_mut() {
            reference.resolve_path(folder);
        }
    }
    if let Some(bus) = document.event_bus.as_ref().filter(|bus| bus.reference_only == Some(true) && bus.has_settings())
    {
        let problem = format!("bus `{}`: with `ReferenceOnly`, a bus can only have `Rules` and `Policy`", bus.name);
        let hint = "remove its other settings, or remove `ReferenceOnly` and give all of them";
        return Err(Problem::new(line_of(node, &bus.name), problem).with_hint(hint));
    }
    for policy in policies(&mut document) {
        if let Err(invalid) = Policy::parse_within(policy.kind, "", &policy.text, DOCUMENT_LIMIT_BYTES) {
            return Err(policy_problem(node, file, &policy, &invalid));
        }
    }
    let rules = node.get("EventBus").into_iter().flat_map(|bus| bus.items("Rules"));
    rules.filter_map(|rule| rule.get("EventPattern")).try_for_each(check_pattern)?;
    Ok(document)
}

/// Points at the mistake in a policy, whether it is written as a mapping, as a block of text, or in quotes.
fn policy_problem(document: &Node, file: &str, policy: &EmbeddedPolicy, why: &InvalidPolicy) -> Problem {
    fn find<'a>(node: &'a Node, text: &str) -> Option<&'a Node> {
        let is_policy = node.key.contains("Policy") || node.key == "Content";
        match is_policy && node.read::<PatternText>().is_ok_and(|it| it.0 == text) {
            true => Some(node),
            false => node.children().iter().find_map(|child| find(child, text)),
        }
    }
    let (text, message) = (policy.text.as_str(), format!("{} `{}`: {why}", policy.of, policy.name));
    let Some(node) = find(document, text) else { return Problem::new(line_of(document, &policy.name), message) };
    let Some(offset) = location::policy_offset(text, why).filter(|_| node.scalar().is_some()) else {
        return Problem::new(location::policy_line(node, why), message);
    };
    let lines_before = position(text, offset).0 - 1;
    let lines = (file.lines().nth(node.line as usize + lines_before), text.lines().nth(lines_before));
    let is_block = matches!(lines, (Some(written), Some(read)) if written.trim() == read.trim());
    let line = if is_block { node.line + 1 + lines_before as u64 } else { node.line };
    Problem::new(line, format!("{message} ({} of the policy)", invisible::place(text, offset)))
}

/// Checks a pattern's form. The cluster checks its complexity, because a stored pattern may exceed the current limits.
pub(crate) fn check_pattern(node: &Node) -> Result<(), Problem> {
    let PatternText(text) = node.read()?;
    match (Pattern::parse(&text), pattern::error_position(&text)) {
        (Err(invalid), Some(position)) if !text.is_empty() => {
            let position = if matches!(node.value, Value::Map(_)) {
                String::new()
            } else {
                format!(" ({position} of the pattern)")
            };
            let hint = "each field of a pattern needs a list of the values to match";
            Err(Problem::new(node.line, format!("`{}`: {invalid}{position}", node.key)).with_hint(hint))
        }
        _ => Ok(()),
    }
}

/// The last line that defines a resource with this name. A name such as `bus/rule/target` is followed level by level.
pub fn line_of(document: &Node, name: &str) -> u64 {
    fn find<'a>(node: &'a Node, name: &str) -> Option<(&'a Node, u64)> {
        let is_name =
            |it: &&Node| (it.key.ends_with("Name") || it.key == "Id") && it.read::<String>().is_ok_and(|it| it == name);
        node.children().iter().rev().find_map(|child| match child.children().iter().find(is_name) {
            Some(entry) => Some((child, entry.line)),
            None => find(child, name),
        })
    }
    name.split('/').fold((document, document.line), |found, part| find(found.0, part).unwrap_or(found)).1
}

/// A policy and the resource that it belongs to.
struct EmbeddedPolicy {
    of: &'static str,
    name: String,
    kind: DocumentKind,
    text: String,
}

/// Collects a document's policies for local validation. The cluster can only validate policies of existing resources.
fn policies(document: &mut ResourceFile) -> Vec<EmbeddedPolicy> {
    let mut found = Vec::new();
    let mut of_resource = |of, name: &str, policy: &Option<PatternText>| {
        let text = policy.iter().map(|policy| policy.0.clone()).filter(|text| !text.is_empty());
        found.extend(text.map(|text| EmbeddedPolicy { of, name: name.to_owned(), kind: DocumentKind::Resource, text }));
    };
    if let Some(bus) = &document.event_bus {
        of_resource("policy of bus", &bus.name, &bus.policy);
    }
    for queue in &document.queues {
        of_resource("policy of queue", &queue.name, &queue.policy);
    }
    for connection in &document.connections {
        of_resource("policy of connection", &connection.name, &connection.policy);
    }
    for it in &document.generic {
        of_resource("policy of", &it.name, &Some(PatternText(it.text("Policy").to_owned())));
        of_resource("log policy", &it.name, &Some(PatternText(it.text("PolicyDocument").to_owned())));
    }
    add(&mut document.control_policies, &mut found);
    add(&mut document.policies, &mut found);
    add(&mut document.roles, &mut found);
    add(&mut document.users, &mut found);
    found
}

fn add<M: FileResource>(section: &mut Option<Vec<FileMessage<M>>>, found: &mut Vec<EmbeddedPolicy>) {
    for FileMessage(it) in section.iter_mut().flatten() {
        let name = it.name();
        let texts = it.texts().into_iter().filter_map(|(kind, text)| match kind {
            StringKind::Policy(kind) => {
                Some(EmbeddedPolicy { of: M::KIND, name: name.clone(), kind, text: text.clone() })
            }
            StringKind::Plain => None,
        });
        found.extend(texts);
    }
}
