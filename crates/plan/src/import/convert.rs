//! Maps AWS resources to the folder format, and reports every property that has no equivalent.
//!
//! In: resources with CloudFormation's types and property names.
//! Out: a setup with the cluster's ARNs.
//! Never: copies a connection's secret, or drops a `Deny` statement from a policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Map, Value, json};

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::{self, Node};
use bascule_model::arn::Arn;
use bascule_model::name::{BusName, ConnectionName, DestinationName, QueueName, RuleName};

use crate::catalog::DISCOVERER;
use crate::catalog::schemas::SCHEMA;
use crate::document::ResourceFile;
use crate::import::ImportOptions;
use crate::import::relocation::Relocation;
use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::resource::{
    self, AwsResource, Converted, Obstacle, Properties, SourceLine, bus_name, check_resolved, invalid, last_segment,
    name_property, to_list, to_text, unsupported,
};
use crate::message::FileMessage;
use crate::resource::FileResource;
use crate::{Setup, parse, secret};

mod connections;
mod events;
mod log_settings;
mod mappings;
mod outside;
mod pipes;
mod policies;
mod queues;
mod roles;
mod schedules;
mod schemas;

type Conversion = fn(&mut Converter<'_>, &mut Properties) -> Converted<()>;

/// The supported types, each after those that it refers to.
const CONVERSIONS: [(&str, Conversion); 26] = [
    (resource::ROLE, roles::role),
    (resource::ROLE_POLICY, roles::inline_policy),
    (resource::INLINE_POLICY, roles::inline_policy),
    (resource::MANAGED_POLICY, roles::managed_policy),
    (resource::QUEUE, queues::queue),
    (resource::QUEUE_POLICY, queues::queue_policy),
    (resource::QUEUE_INLINE_POLICY, queues::queue_policy),
    (resource::CONNECTION, connections::connection),
    (resource::DESTINATION, connections::destination),
    (resource::LOG_GROUP, events::log_group),
    (resource::BUS, events::bus),
    (resource::BUS_POLICY, events::bus_policy),
    (resource::RULE, events::rule),
    (resource::ARCHIVE, events::archive),
    (resource::REGISTRY, schemas::registry),
    (resource::REGISTRY_POLICY, schemas::registry_policy),
    (resource::SCHEMA, schemas::schema),
    (resource::DISCOVERER, schemas::discoverer),
    (resource::SCHEDULE_GROUP, schedules::group),
    (resource::SCHEDULE, schedules::schedule),
    (resource::LOG_POLICY, log_settings::policy),
    (resource::LOG_SOURCE, log_settings::source),
    (resource::LOG_DESTINATION, log_settings::destination),
    (resource::LOG_DELIVERY, log_settings::delivery),
    (resource::PIPE, pipes::pipe),
    (resource::MAPPING, mappings::mapping),
];

/// Members of responses that AWS sets itself.
const STATUS_MEMBERS: [&str; 23] = [
    "Arn",
    "ApiDestinationArn",
    "ApiDestinationState",
    "AttachmentCount",
    "CreateDate",
    "CreatedBy",
    "CreatedTimestamp",
    "CreationTime",
    "CurrentState",
    "DefaultVersionId",
    "InstanceProfileList",
    "IsAttachable",
    "LastAuthorizedTime",
    "LastModifiedTime",
    "LastModifiedTimestamp",
    "PermissionsBoundaryUsageCount",
    "PolicyId",
    "ResponseMetadata",
    "RoleId",
    "RoleLastUsed",
    "SecretArn",
    "StateReason",
    "UpdateDate",
];

/// The keys of the folder format that hold JSON, in which text, numbers and booleans differ.
const JSON_KEYS: [&str; 6] =
    ["AssumeRolePolicyDocument", "Content", "EventPattern", "Pattern", "Policy", "PolicyDocument"];

/// Whether resources of this type are converted.
pub fn is_supported(kind: &str) -> bool {
    CONVERSIONS.iter().any(|(supported, _)| *supported == kind)
}

/// Whether a member is status rather than configuration.
pub fn is_status(key: &str) -> bool {
    STATUS_MEMBERS.contains(&key) || key.starts_with("Approximate")
}

struct Converter<'a> {
    setup: Setup,
    relocation: &'a Relocation,
    report: &'a mut ImportReport,
    /// Type and name of each resource in the input.
    defined: BTreeMap<(String, String), SourceLine>,
    /// Those of them that were left out. Whatever depends on them is left out too.
    skipped: BTreeSet<(String, String)>,
    /// The resource that is being converted, for the report.
    subject: String,
    origin: SourceLine,
}

/// Converts all resources.
pub fn setup(
    mut resources: Vec<AwsResource>,
    options: &ImportOptions,
    relocation: &Relocation,
    report: &mut ImportReport,
) -> Result<Setup, Error> {
    let mut defined = BTreeMap::new();
    for resource in &resources {
        if let Some(other) = identity(resource).and_then(|key| defined.insert(key, resource.origin.clone())) {
            let (id, path) = (&resource.id, other.path.display());
            return Err(resource
                .origin
                .error(format!("`{id}` has the same name as the resource in `{path}` line {}", other.line)));
        }
    }
    let (setup, skipped, subject, origin) = Default::default();
    let mut converter = Converter { setup, relocation, report, defined, skipped, subject, origin };
    resources.sort_by_key(|resource| CONVERSIONS.iter().position(|(kind, _)| *kind == resource.kind));
    for resource in resources {
        let key = identity(&resource);
        match converter.resource(resource) {
            Ok(()) => {}
            Err(Obstacle::Unsupported(reason)) => {
                converter.skip(reason);
                converter.skipped.extend(key);
            }
            Err(Obstacle::Invalid(reason)) => {
                return Err(converter.origin.error(format!("`{}`: {reason}", converter.subject)));
            }
        }
    }
    if let Err(Obstacle::Unsupported(reason) | Obstacle::Invalid(reason)) =
        outside::add_connections(&mut converter, options)
    {
        return Err(converter.origin.error(format!("`{}`: {reason}", converter.subject)));
    }
    roles::note_roles_without_policies(&mut converter);
    let mut setup = converter.setup;
    setup.buses = setup.buses.into_iter().map(|(name, bus)| (name, bus.normalized())).collect();
    // In an imported file, a bus without settings counts as a reference unless it says otherwise. Every account has a
    // default bus, so listing it defines nothing.
    for bus in setup.buses.values_mut().filter(|bus| !bus.has_settings()) {
        bus.reference_only.get_or_insert(bus.name == BusName::DEFAULT);
    }
    setup.roles.iter_mut().flatten().for_each(|(_, role)| role.normalise());
    setup.policies.iter_mut().flatten().for_each(|(_, policy)| policy.normalise());
    secret::assign_variable_names(&mut setup.connections);
    Ok(setup)
}

fn identity(resource: &AwsResource) -> Option<(String, String)> {
    let mut name = to_text("Name", &resource.properties[name_property(&resource.kind)?]).ok()?;
    if resource.kind == resource::RULE {
        let bus = resource
            .properties
            .get("EventBusName")
            .filter(|it| !it.is_null())
            .map_or(Some("default"), Value::as_str)?;
        name = format!("{}/{name}", bus_name(bus));
    }
    if resource.kind == resource::SCHEDULE {
        name = format!("{}/{name}", resource.properties["GroupName"].as_str().map_or("default", last_segment));
    }
    if resource.kind == resource::SCHEMA {
        name = format!("{}/{name}", last_segment(resource.properties["RegistryName"].as_str()?));
    }
    Some((resource.kind.clone(), name))
}

/// The type and name of what an ARN refers to, if Bascule has that type.
fn referenced(arn: &Arn) -> Option<(&'static str, &str)> {
    match (arn.service(), arn.resource().split_once(['/', ':'])) {
        ("sqs", None) => Some((resource::QUEUE, arn.resource())),
        ("events", Some(("event-bus", name))) => Some((resource::BUS, name)),
        ("events", Some(("connection", name))) => Some((resource::CONNECTION, name)),
        ("events", Some(("api-destination", name))) => Some((resource::DESTINATION, name)),
        ("logs", Some(("log-group", name))) => Some((resource::LOG_GROUP, name.trim_end_matches(":*"))),
        ("logs", Some(("delivery-source", name))) => Some((resource::LOG_SOURCE, name)),
        ("logs", Some(("delivery-destination", name))) => Some((resource::LOG_DESTINATION, name)),
        ("iam", Some(("role", path))) => Some((resource::ROLE, last_segment(path))),
        ("iam", Some(("policy", path))) => Some((resource::MANAGED_POLICY, last_segment(path))),
        _ => None,
    }
}

/// Like CloudFormation, leaves it to each property whether a scalar is text, a number or a boolean.
fn untyped(key: &str, value: &Value, is_in_json: bool) -> Node {
    let is_in_json = is_in_json || JSON_KEYS.contains(&key);
    let value = match value {
        Value::Null => yaml::Value::Null,
        Value::String(text) if is_in_json => yaml::Value::Text(text.clone()),
        Value::String(text) => yaml::Value::Plain(text.clone()),
        Value::Bool(_) | Value::Number(_) => yaml::Value::Plain(value.to_string()),
        Value::Array(items) => yaml::Value::List(items.iter().map(|it| untyped("", it, is_in_json)).collect()),
        Value::Object(entries) => {
            yaml::Value::Map(entries.iter().map(|(key, it)| untyped(key, it, is_in_json)).collect())
        }
    };
    Node { line: 1, key: key.to_owned(), value }
}

/// Names become parts of ARNs and file names, so they cannot wait for `plan`.
fn check_names(file: &ResourceFile) -> Converted<()> {
    let check = || {
        if let Some(bus) = &file.event_bus {
            BusName::parse(&bus.name)?;
            bus.rules.iter().try_for_each(|it| RuleName::parse(&it.name).map(drop))?;
        }
        file.queues.iter().try_for_each(|it| QueueName::parse(&it.name).map(drop))?;
        file.connections.iter().try_for_each(|it| ConnectionName::parse(&it.name).map(drop))?;
        // The names of these have other rules, and nothing refers to them.
        let others = file.generic.iter().filter(|it| *it.kind != SCHEMA && *it.kind != DISCOVERER);
        let (schedules, others): (Vec<_>, Vec<_>) = others.partition(|it| it.kind.noun == "schedule");
        schedules
            .iter()
            .flat_map(|it| it.name.splitn(2, '/'))
            .try_for_each(|it| DestinationName::parse(it).map(drop))?;
        let mut others = others.into_iter().filter(|it| *it.kind != crate::catalog::log_settings::POLICY);
        others.try_for_each(|it| match *it.kind == crate::catalog::LOG_GROUP {
            true => bascule_model::delivery_log::check_group_name(&it.name),
            false => DestinationName::parse(&it.name).map(drop),
        })
    };
    check().or_else(|fault| invalid(fault.to_string()))
}

impl Converter<'_> {
    fn resource(&mut self, resource: AwsResource) -> Converted<()> {
        (self.subject, self.origin) = (resource.id, resource.origin);
        let Some((_, convert)) = CONVERSIONS.iter().find(|(kind, _)| *kind == resource.kind) else {
            return unsupported(match resource::outside_type(&resource.kind) {
                Some(_) => format!("{} stays in AWS, where it can be a target", resource.kind),
                None if matches!(resource.kind.as_str(), "AWS::Lambda::Permission" | "AWS::SNS::TopicPolicy") => {
                    format!("{} stays in AWS; Bascule calls the target with a connection's credentials", resource.kind)
                }
                None => format!("{} is not supported", resource.kind),
            });
        };
        let mut properties = Properties::new("Properties", resource.properties)?;
        convert(self, &mut properties)?;
        self.skip_rest("", properties);
        if let Some(name) = resource.generated_name {
            self.note(format!("the template gives it no name; it is named `{name}`"));
        }
        Ok(())
    }

    fn skip(&mut self, message: impl Into<String>) {
        self.report.add(DifferenceKind::Skipped, &self.origin, &self.subject, message);
    }

    fn note(&mut self, message: impl Into<String>) {
        self.report.add(DifferenceKind::Note, &self.origin, &self.subject, message);
    }

    /// Reports the properties that no conversion took.
    fn skip_rest(&mut self, prefix: &str, rest: Properties) {
        let empty = [Value::Null, json!(""), json!([]), json!({})];
        for (key, _) in rest.0.iter().filter(|(key, value)| !is_status(key) && !empty.contains(value)) {
            let instead = if key.starts_with("Kms") { "; the cluster's own key encrypts the data" } else { "" };
            self.skip(format!("{prefix}the property `{key}` is not supported{instead}"));
        }
    }

    /// Leaves out an unsupported part, and keeps the rest of the resource.
    fn part<T>(&mut self, what: &str, result: Converted<T>) -> Converted<Option<T>> {
        if let Err(Obstacle::Unsupported(reason)) = &result {
            self.skip(format!("{what}: {reason}"));
            return Ok(None);
        }
        result.map(Some)
    }

    /// Adds a document of the folder format. The parser of `plan` checks it, so the result can always be read back.
    fn add(&mut self, document: &Value) -> Converted<()> {
        check_resolved(document)?;
        let file = parse::document(&untyped("", document, false), Path::new(""), "").or_else(|it| invalid(it.text))?;
        check_names(&file)?;
        let ResourceFile { event_bus, queues, connections, generic, roles, policies, .. } = file;
        let setup = &mut self.setup;
        if let Some(bus) = event_bus {
            setup.buses.entry(bus.name.clone()).or_insert_with(|| bus.without_rules()).rules.extend(bus.rules);
        }
        setup.queues.extend(queues.into_iter().map(|it| (it.name.clone(), it.normalized())));
        setup.connections.extend(connections.into_iter().map(|it| (it.name.clone(), it)));
        generic.into_iter().for_each(|it| setup.generic.insert(it));
        for FileMessage(role) in roles.into_iter().flatten() {
            setup.roles.get_or_insert_default().insert(role.name(), role);
        }
        for FileMessage(policy) in policies.into_iter().flatten() {
            setup.policies.get_or_insert_default().insert(policy.name(), policy);
        }
        Ok(())
    }

    /// Returns the ARN by which the cluster reaches a target, in AWS or in itself.
    fn target_arn(&mut self, given: String) -> Converted<String> {
        if self.relocation.is_ambiguous_bus(&given) {
            return unsupported(format!(
                "`{given}` is in another AWS region, which has the name of the cluster's. Add this target by hand, or \
                 give the cluster another region"
            ));
        }
        if self.relocation.stays_in_aws(&given) { Ok(given) } else { self.dependency(&given) }
    }

    /// Rewrites the ARN of something that the current resource needs, and checks that the cluster can have it.
    fn dependency(&mut self, source_arn: &str) -> Converted<String> {
        let text = self.relocation.arn(source_arn);
        let arn = Arn::parse("Arn", &text).ok();
        let Some((arn, (kind, name))) = arn.as_ref().and_then(|arn| Some((arn, referenced(arn)?))) else {
            return match text.starts_with("arn:") {
                true => unsupported(format!("Bascule has no equivalent of `{source_arn}`")),
                false => invalid(format!("expected an ARN, found `{text}`")),
            };
        };
        let (home, key) = (&self.relocation.destination, (kind.to_owned(), name.to_owned()));
        if kind == resource::QUEUE && self.relocation.stays_in_aws(source_arn) {
            return unsupported(queues::NO_FIFO);
        }
        if !["", home.region()].contains(&arn.region()) {
            return unsupported(format!(
                "`{source_arn}` is in another region; if it is the stack's own, give --source-region"
            ));
        }
        if arn.account() != Some(home.account()) {
            self.note(format!(
                "`{text}` is in another account; create that account, or give --source-account if it is the stack's own"
            ));
        } else if self.skipped.contains(&key) {
            return unsupported(format!("it needs `{name}` ({kind}), which was skipped"));
        } else if !self.defined.contains_key(&key) && kind == resource::LOG_GROUP {
            self.note(format!(
                "the log group `{name}` is not in the input; create it, to choose its key and retention"
            ));
        } else if !self.defined.contains_key(&key) && (kind, name) != (resource::BUS, "default") {
            self.note(format!(
                "it needs `{name}` ({kind}), which is not in the input; add it, or create it before `apply`"
            ));
        }
        Ok(text)
    }

    /// Takes `Tags`, a list of pairs or a mapping, without those that AWS adds itself.
    fn tags(&mut self, properties: &mut Properties) -> Converted<Value> {
        let mut tags = Map::new();
        match properties.take("Tags") {
            list @ Value::Array(_) => {
                for tag in to_list(list)? {
                    let mut tag = Properties::new("Tags", tag)?;
                    tags.insert(tag.required("Key")?, tag.0.remove("Value").unwrap_or_else(|| json!("")));
                }
            }
            mapping => tags = Properties::new("Tags", mapping)?.0,
        }
        let mut kept = Map::new();
        for (key, value) in tags.into_iter().filter(|(key, _)| !key.starts_with("aws:")) {
            kept.extend(self.part(&format!("tag `{key}`"), to_text(&key, &value))?.map(|text| (key, json!(text))));
        }
        Ok(Value::Object(kept))
    }
}
