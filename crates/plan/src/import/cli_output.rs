//! Recognizes the output of the AWS CLI, and merges what several commands say about one resource.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Map, Value, json};

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::Node;

use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::resource::{
    ARCHIVE, AwsResource, BUS, CONNECTION, DESTINATION, MANAGED_POLICY, MAPPING, PIPE, QUEUE, ROLE, ROLE_POLICY, RULE,
    SCHEDULE, SourceLine, bus_name, last_segment, name_property,
};
use crate::import::sources::SourceDocument;

/// Keys of responses that hold a list of resources.
const LISTS: [&str; 16] = [
    "EventBuses",
    "Rules",
    "Connections",
    "ApiDestinations",
    "Archives",
    "Replays",
    "Endpoints",
    "EventSources",
    "Pipes",
    "EventSourceMappings",
    "QueueUrls",
    "Roles",
    "RoleDetailList",
    "UserDetailList",
    "GroupDetailList",
    "Policies",
];

/// A key that identifies the type, the type, and the key with the name. The first match counts.
const SIGNATURES: [(&str, &str, &str); 17] = [
    ("ArchiveName", ARCHIVE, "ArchiveName"),
    ("ReplayName", "replay", "ReplayName"),
    ("RoutingConfig", "AWS::Events::Endpoint", "Name"),
    ("FlexibleTimeWindow", SCHEDULE, "Name"),
    ("DesiredState", PIPE, "Name"),
    ("UUID", MAPPING, "UUID"),
    ("UserName", "AWS::IAM::User", "UserName"),
    ("GroupName", "AWS::IAM::Group", "GroupName"),
    ("EventPattern", RULE, "Name"),
    ("ScheduleExpression", RULE, "Name"),
    ("InvocationEndpoint", DESTINATION, "Name"),
    ("ConnectionArn", CONNECTION, "Name"),
    ("QueueArn", QUEUE, "QueueArn"),
    ("AssumeRolePolicyDocument", ROLE, "RoleName"),
    ("RoleName", ROLE_POLICY, "PolicyName"),
    ("DefaultVersionId", MANAGED_POLICY, "PolicyName"),
    ("CreatedBy", "partner event source", "Name"),
];

/// A response that does not name the resource it describes.
struct FragmentType {
    key: &'static str,
    owners: &'static [&'static str],
    /// What a file name may have before or after the resource's name. The last is suggested in errors.
    words: &'static [&'static str],
}

static FRAGMENTS: [FragmentType; 4] = [
    FragmentType { key: "Targets", owners: &[RULE], words: &["list-targets-by-rule", "list-targets", "targets"] },
    FragmentType {
        key: "Tags",
        owners: &[BUS, RULE, QUEUE, ROLE],
        words: &["list-tags-for-resource", "list-queue-tags", "tags"],
    },
    FragmentType { key: "AttachedPolicies", owners: &[ROLE], words: &["list-attached-role-policies", "attached"] },
    FragmentType { key: "PolicyVersion", owners: &[MANAGED_POLICY], words: &["get-policy-version", "version"] },
];

/// The type, the bus of a rule or the role of an inline policy, and the name.
type ResourceKey = (&'static str, String, String);

#[derive(Default)]
struct OutputMerger {
    resources: BTreeMap<ResourceKey, AwsResource>,
    /// Fragments that only their file's name can assign, once all resources are known.
    fragments: Vec<(&'static FragmentType, SourceLine, Value)>,
    /// The resource that the previous document of this file described, if it described only one.
    previous: Option<ResourceKey>,
}

/// The resources that the documents describe.
pub fn resources(documents: &[&SourceDocument], report: &mut ImportReport) -> Result<Vec<AwsResource>, Error> {
    let mut merger = OutputMerger::default();
    for file in documents.chunk_by(|one, other| one.path == other.path) {
        merger.previous = None;
        file.iter().try_for_each(|document| merger.document(document, report))?;
    }
    for (fragment, origin, value) in std::mem::take(&mut merger.fragments) {
        let owner = merger.owner(fragment, &origin, &value)?;
        merger.merge(owner, origin, json!({ fragment.key: value[fragment.key] }))?;
    }
    let mut resources = Vec::new();
    for mut resource in merger.resources.into_values() {
        let lacks = |key: &str| resource.properties[key].is_null();
        let mut add = |kind, message: &str| report.add(kind, &resource.origin, &resource.id, message);
        if resource.kind == QUEUE && lacks("Arn") {
            add(DifferenceKind::Skipped, "add the output of `aws sqs get-queue-attributes --attribute-names All`");
            continue;
        }
        if resource.kind == RULE && lacks("Targets") && lacks("ManagedBy") {
            add(
                DifferenceKind::Skipped,
                "its targets are unknown; add the output of `aws events list-targets-by-rule`",
            );
        }
        if let Value::Object(properties) = &mut resource.properties {
            rename_iam_members(properties);
        }
        resources.push(resource);
    }
    Ok(resources)
}

impl OutputMerger {
    fn document(&mut self, document: &SourceDocument, report: &mut ImportReport) -> Result<(), Error> {
        let root = &document.node;
        if root.get("NextToken").or(root.get("Marker")).is_some() {
            let message = "it is one page of a longer list; make sure that the other pages are included";
            report.add(DifferenceKind::Note, &document.origin(root), "file", message);
        }
        let is_list = LISTS.iter().any(|key| root.get(key).is_some());
        let wrapped = ["Attributes", "Role", "Policy"]
            .iter()
            .find_map(|key| root.get(key))
            .filter(|_| root.get("Name").is_none());
        let nodes: Vec<&Node> = match is_list {
            true => LISTS.iter().flat_map(|key| root.items(key)).collect(),
            false => vec![wrapped.unwrap_or(root)],
        };
        for node in nodes {
            let origin = document.origin(node);
            let value = node.read().map_err(|problem| origin.error(problem.text))?;
            if !self.item(origin.clone(), value)? {
                self.previous = None;
                report.add(
                    DifferenceKind::Skipped,
                    &origin,
                    "file",
                    "this is neither a template nor known AWS CLI output",
                );
            }
        }
        self.previous.take_if(|_| is_list);
        Ok(())
    }

    /// Adds a resource or fragment. Returns whether it was recognized.
    fn item(&mut self, origin: SourceLine, mut value: Value) -> Result<bool, Error> {
        if let Some(url) = value.as_str().filter(|url| url.starts_with("https://")) {
            self.merge((QUEUE, String::new(), last_segment(url).to_owned()), origin, json!({}))?;
            return Ok(true);
        }
        if let Some(key) = identify(&mut value) {
            self.previous = Some(key.clone());
            self.merge(key, origin, value)?;
            return Ok(true);
        }
        if value.get("Id").and(value.get("Arn")).is_some() {
            value = json!({"Targets": [value]});
        }
        let Some(fragment) = FRAGMENTS.iter().find(|it| value.get(it.key).is_some()) else { return Ok(false) };
        match self.previous.clone().filter(|key| fragment.owners.contains(&key.0) && value["Rule"].is_null()) {
            Some(owner) => self.merge(owner, origin, json!({ fragment.key: value[fragment.key] }))?,
            None => self.fragments.push((fragment, origin, value)),
        }
        Ok(true)
    }

    fn merge(&mut self, key: ResourceKey, origin: SourceLine, value: Value) -> Result<(), Error> {
        let resource = self.resources.entry(key).or_insert_with_key(|(kind, parent, name)| AwsResource {
            kind: (*kind).to_owned(),
            id: if parent.is_empty() { name.clone() } else { format!("{parent}/{name}") },
            origin: origin.clone(),
            properties: json!({}),
            generated_name: None,
        });
        for (member, new) in value.as_object().into_iter().flatten().filter(|(_, new)| !new.is_null()) {
            match (&mut resource.properties[member], new) {
                (old @ Value::Null, _) => *old = new.clone(),
                (old, _) if old == new || super::convert::is_status(member) && member != "Arn" => {}
                (Value::Array(old), Value::Array(new)) => old.extend(new.iter().cloned()),
                _ => {
                    let (id, other) = (&resource.id, resource.origin.path.display());
                    return Err(
                        origin.error(format!("`{id}` has a different `{member}` in `{other}`; keep one of them"))
                    );
                }
            }
        }
        Ok(())
    }

    /// The one resource that a fragment's `Rule` member or file path names.
    fn owner(&self, fragment: &FragmentType, origin: &SourceLine, value: &Value) -> Result<ResourceKey, Error> {
        let names = names_in_path(&origin.path, fragment.words);
        let matches = |(_, bus, name): &&ResourceKey| match value["Rule"].as_str() {
            Some(rule) => rule == name && bus == bus_name(value["EventBusName"].as_str().unwrap_or("default")),
            None => names.iter().any(|it| it == name || after_word(it, bus) == Some(name)),
        };
        let mut owners: Vec<_> =
            self.resources.keys().filter(|key| fragment.owners.contains(&key.0)).filter(matches).collect();
        let is_bus = |folder: &&std::ffi::OsStr| owners.iter().any(|(_, bus, _)| *folder == bus.as_str());
        if let Some(folder) = origin.path.iter().rev().find(is_bus) {
            owners.retain(|(_, bus, _)| folder == bus.as_str());
        }
        match owners[..] {
            [owner] => Ok(owner.clone()),
            _ => Err(origin.error(format!(
                "cannot tell whose `{}` this file holds: {} resources match its name. Name it `NAME.{}.json` (for a rule, in a folder named \
                 after its bus), or append it to the file that describes the resource",
                fragment.key,
                owners.len(),
                fragment.words.last().unwrap_or(&""),
            ))),
        }
    }
}

const SEPARATORS: [char; 3] = ['.', '-', '_'];

fn after_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    text.strip_prefix(word)?.strip_prefix(SEPARATORS)
}

/// Finds `paid` in `paid.json`, `paid.targets.json`, `targets-paid.json` and `paid/targets.json`.
fn names_in_path<'a>(path: &'a Path, words: &[&str]) -> Vec<&'a str> {
    let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let without = |word: &&str| match stem.strip_suffix(word) {
        Some("") => path.parent()?.file_name()?.to_str(),
        Some(before) => before.strip_suffix(SEPARATORS),
        None => after_word(stem, word),
    };
    words.iter().filter_map(without).chain([stem]).collect()
}

/// Recognizes a resource, and moves its ARN and name to the same members as in a template.
fn identify(value: &mut Value) -> Option<ResourceKey> {
    let arn = ["Arn", "QueueArn", "ArchiveArn", "ApiDestinationArn", "ConnectionArn", "EventSourceMappingArn"]
        .iter()
        .find_map(|key| value[key].as_str())
        .map(str::to_owned);
    let (kind, name_key) = match SIGNATURES.iter().find(|(key, ..)| !value[key].is_null()) {
        Some((_, kind, name_key)) => (*kind, *name_key),
        None if arn.as_ref()?.contains(":event-bus/") => (BUS, "Name"),
        None => return None,
    };
    let name = value[name_key].as_str().map(|name| if kind == QUEUE { last_segment(name) } else { name })?.to_owned();
    let bus_in_arn = || Some(arn.as_ref()?.split_once(":rule/")?.1.rsplit_once('/')?.0);
    let parent = match kind {
        RULE => bus_name(value["EventBusName"].as_str().or_else(bus_in_arn).unwrap_or("default")),
        SCHEDULE => value["GroupName"].as_str().unwrap_or("default"),
        ROLE_POLICY => value["RoleName"].as_str()?,
        _ => "",
    }
    .to_owned();
    if let Some(property) = name_property(kind) {
        value[name_key] = Value::Null;
        value[property] = json!(name);
        value["Arn"] = json!(arn);
    }
    if kind == RULE {
        value["EventBusName"] = json!(parent);
    }
    Some((kind, parent, name))
}

/// IAM's responses and CloudFormation have different forms for policies.
fn rename_iam_members(properties: &mut Map<String, Value>) {
    let mut take = |keys: &[&str]| -> Vec<Value> {
        let values = keys.iter().filter_map(|key| properties.remove(*key));
        values.flat_map(|value| value.as_array().cloned().unwrap_or_else(|| vec![value])).collect()
    };
    let attached: Vec<_> =
        take(&["AttachedPolicies", "AttachedManagedPolicies"]).iter().map(|it| it["PolicyArn"].clone()).collect();
    let versions = take(&["PolicyVersion", "PolicyVersionList"]);
    let inline = take(&["RolePolicyList"]);
    properties.extend([("ManagedPolicyArns".to_owned(), json!(attached)), ("Policies".to_owned(), json!(inline))]);
    if let Some(version) = versions.iter().find(|it| it["IsDefaultVersion"] == true) {
        properties.insert("PolicyDocument".to_owned(), version["Document"].clone());
    }
    if let Some(boundary) = properties.get_mut("PermissionsBoundary")
        && let Some(arn) = boundary.get("PermissionsBoundaryArn")
    {
        *boundary = arn.clone();
    }
}
