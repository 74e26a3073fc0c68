//! Refuses secrets in names, tags and descriptions, which anyone who may list resources can read.
//!
//! Fields are found by name, so new operations are covered too. A value that the resource already has is accepted,
//! because updates repeat unchanged values.

use std::collections::BTreeMap;

use bascule_api::fields::Fields;
use bascule_api::status::Refusal;
use bascule_api::v1::PutTargetsRequest;
use bascule_model::secret_scan;
use bascule_permissions::operation::{AnyMessage, Operation};
use bascule_permissions::{NamedResource, ResourceLookup};
use bascule_view::View;

use crate::errors;

/// A field's name in the API, and in errors.
type Field = (&'static str, &'static str);

const FREE_TEXT: &[Field] = &[("description", "Description"), ("reason", "Reason")];
const SESSION_NAMES: &[Field] = &[("role_session_name", "RoleSessionName"), ("source_identity", "SourceIdentity")];
const NAMES: &[Field] = &[
    ("name", "Name"),
    ("account_name", "AccountName"),
    ("log_stream_name", "LogStreamName"),
    ("path", "Path"),
    ("policy_name", "PolicyName"),
    ("role_name", "RoleName"),
    ("statement_id", "StatementId"),
    ("user_name", "UserName"),
    ("zone", "Zone"),
];

/// Refuses the first value with a secret, unless `is_stored` accepts it. The error never contains the value.
pub(crate) fn check(
    operation: Operation,
    request: &dyn AnyMessage,
    is_stored: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    let Some(names) = new_names(operation) else { return Ok(()) };
    let fields = Fields::of_encoded(&request.message_name(), &request.to_bytes());
    let mut values: Vec<_> = names.iter().chain(FREE_TEXT).map(|(name, shown)| (*shown, fields.text(name))).collect();
    values.extend(fields.texts("tags").into_iter().flat_map(|(key, value)| [("Tags.Key", key), ("Tags.Value", value)]));
    if operation == Operation::PutTargets {
        values.extend(fields.message::<PutTargetsRequest>().targets.into_iter().map(|it| ("Targets.Id", it.id)));
    }
    for (field, value) in values {
        let Some(found) = secret_scan::find(&value).filter(|_| !is_stored(&value)) else { continue };
        let reason = format!(
            "{field} seems to contain {} at character {}. Others can read names, tags and descriptions, so nothing \
             was stored. Remove the secret, and replace it if it is real.",
            found.kind,
            value[..found.range.start].chars().count() + 1,
        );
        return Err(errors::field(field, reason, "").with_metadata("secret_kind", found.kind));
    }
    Ok(())
}

/// The fields in which an operation can introduce a name. `None` if it stores no name, tag or description.
fn new_names(operation: Operation) -> Option<&'static [Field]> {
    let starts_with = |verbs: &[&str]| verbs.iter().any(|verb| operation.name().starts_with(verb));
    match operation {
        Operation::PutEvents
        | Operation::StreamEvents
        | Operation::PutPartnerEvents
        | Operation::PutLogEvents
        | Operation::SendMessage
        | Operation::ReceiveMessage
        | Operation::FailMessage
        | Operation::ChangeMessageVisibility => None,
        Operation::AssumeRole => Some(SESSION_NAMES),
        Operation::UpdateOrganizationalUnit => Some(NAMES),
        _ if !operation.changes() || starts_with(&["Delete"]) => None,
        _ if starts_with(&["Create", "Put", "Start"]) => Some(NAMES),
        _ => Some(&[]),
    }
}

/// Whether the resource exists and has `value` as a name, tag or description.
pub(super) fn is_stored(view: &View, resource: &NamedResource, value: &str) -> bool {
    let has = |texts: &[&str], tags: &BTreeMap<String, String>| {
        texts.contains(&value) || tags.iter().any(|(key, tag)| key == value || tag == value)
    };
    let owner = resource.owner;
    match &resource.lookup {
        ResourceLookup::Bus(name) => view.bus(owner, name).is_some_and(|bus| {
            has(&[name, &bus.settings.description], &bus.tags) || bus.document.contains(&format!("\"{value}\""))
        }),
        ResourceLookup::Rule { bus, rule: name } => {
            let rule = view.bus(owner, bus).and_then(|bus| bus.rules.get(name.as_str()));
            rule.is_some_and(|it| has(&[name, &it.settings.description], &it.tags) || it.targets.contains_key(value))
        }
        ResourceLookup::Queue(name) => view.queue(owner, name).is_some_and(|queue| has(&[name], &queue.tags)),
        // The description is part of the encoded settings.
        ResourceLookup::Resource { kind, name } => view
            .resource(kind, owner, name)
            .is_some_and(|it| has(&[name], &it.tags) || String::from_utf8_lossy(&it.spec).contains(value)),
        ResourceLookup::Role { name } => view
            .iam
            .role(owner, name)
            .is_some_and(|it| has(&[name, &it.description], &it.grants.tags) || it.grants.inline.contains_key(value)),
        ResourceLookup::User { name } => view
            .iam
            .user(owner, name)
            .is_some_and(|it| has(&[name, &it.description], &it.grants.tags) || it.grants.inline.contains_key(value)),
        _ => {
            let connection = resource.arn.split_once(":connection/").and_then(|(_, name)| view.connection(owner, name));
            connection.is_some_and(|connection| connection.description == value)
        }
    }
}
