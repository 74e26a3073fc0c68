//! Output for managed policies, control policies and policy lint results.

use bascule_api::iam::v1::{ControlPolicy, Policy};
use bascule_api::v1::PolicyWarning;
use bascule_policy::{Invalid, Kind};

use crate::output::record::Record;
use crate::output::{Part, View, document, policy_warning};

/// Converts a managed policy to a record.
pub fn record(policy: &Policy) -> Record {
    // Attachments of built-in policies are not counted, so showing 0 would mislead.
    let uncounted: &[&str] = if policy.shipped { &["AttachmentCount", "PermissionsBoundaryUsageCount"] } else { &[] };
    Record::of(policy).without(uncounted)
}

/// A policy with its documents.
pub fn one(policy: &Policy) -> View {
    let mut parts = vec![Part::Fields(record(policy).without(&["PolicyDocument", "Versions"]).flat())];
    if policy.versions.is_empty() && !policy.policy_document.is_empty() {
        parts.push(document::below("default version:", &policy.policy_document));
    }
    for version in &policy.versions {
        let in_force = if version.is_default_version { ", default" } else { "" };
        parts.push(document::below(&format!("version `{}`{in_force}:", version.version_id), &version.document));
    }
    View::new(parts, record(policy))
}

/// A list of policies.
pub fn list(policies: &[Policy]) -> View {
    let columns = [
        ("NAME", "PolicyName"),
        ("SHIPPED", "Shipped"),
        ("VERSION", "DefaultVersionId"),
        ("ATTACHED", "AttachmentCount"),
        ("ARN", "Arn"),
    ];
    let more = [
        ("LIMITS", "PermissionsBoundaryUsageCount"),
        ("DESCRIPTION", "Description"),
        ("CREATED", "CreationTime"),
        ("CHANGED", "LastModifiedTime"),
    ];
    View::list("Policies", policies.iter().map(record).collect(), &columns, &more, "no policies")
}

/// Converts a control policy to a record.
pub fn control(policy: &ControlPolicy) -> Record {
    let uncounted: &[&str] = if policy.shipped { &["AttachmentCount"] } else { &[] };
    Record::of(policy).without(uncounted)
}

/// A control policy with its document.
pub fn one_control(policy: &ControlPolicy) -> View {
    let mut parts = vec![Part::Fields(control(policy).without(&["Content"]).flat())];
    if !policy.content.is_empty() {
        parts.push(document::below("document:", &policy.content));
    }
    View::new(parts, control(policy))
}

/// A list of control policies.
pub fn controls(policies: &[ControlPolicy]) -> View {
    let columns =
        [("NAME", "Name"), ("TYPE", "Type"), ("SHIPPED", "Shipped"), ("ATTACHED", "AttachmentCount"), ("ARN", "Arn")];
    let more = [("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("CHANGED", "LastModifiedTime")];
    View::list("Policies", policies.iter().map(control).collect(), &columns, &more, "no control policies")
}

/// Shows a resource policy. `thing` names the resource, such as "bus `orders`".
pub fn of_resource(thing: &str, policy: &str) -> View {
    match policy.is_empty() {
        true => View::line(format!("{thing} has no policy"), Record::new()),
        false => View::new(vec![document::alone(policy)], Record::new().text("Policy", policy)),
    }
}

/// Shows the lint result for a valid policy, with any warnings.
pub fn sound(name: &str, kind: Kind, statements: usize, warnings: &[PolicyWarning]) -> View {
    let count = if statements == 1 { "1 statement".to_owned() } else { format!("{statements} statements") };
    let json = Record::new()
        .flag("Result", true)
        .text("Kind", kind.word())
        .number("StatementCount", u64::try_from(statements).unwrap_or(u64::MAX));
    if warnings.is_empty() {
        return View::line(format!("`{name}` is valid: {} policy, {count}", kind.word()), json);
    }
    let head = format!("`{name}` is a valid {} policy with {count}, but parts of it have no effect:", kind.word());
    let lines = std::iter::once(head).chain(warnings.iter().map(policy_warning::line)).map(Part::Line);
    View::new(lines.collect(), policy_warning::added(json, warnings))
}

/// Shows the lint result for an invalid policy.
pub fn refused(name: &str, kind: Kind, text: &str, why: &Invalid) -> View {
    let (place, value, limit) = match why {
        Invalid::Json { at, reason } => {
            let found = text.get(*at..).and_then(|rest| rest.chars().next());
            let found = found.map_or_else(|| "the end".to_owned(), String::from);
            (spot(text, *at), found, (*reason).to_owned())
        }
        Invalid::Deep { at, limit } => (spot(text, *at), String::new(), format!("{limit} levels")),
        Invalid::Large { found, unit, limit, .. } => {
            (String::new(), format!("{found} {unit}"), format!("{limit} {unit}"))
        }
        Invalid::Repeated { path, element } => (path.clone(), element.clone(), "once".to_owned()),
        Invalid::Unknown { path, element, known } => (path.clone(), element.clone(), format!("one of {known}")),
        Invalid::Missing { path, element } => (path.clone(), String::new(), format!("`{element}` is required")),
        Invalid::Misplaced { path, element, place } => {
            (path.clone(), (*element).to_owned(), format!("not allowed in {place}"))
        }
        Invalid::Value { path, found, reason } => (path.clone(), found.clone(), reason.clone()),
    };
    let place = if place.is_empty() { "the document".to_owned() } else { place };
    let fields = Record::new().text("Place", &place).text("Value", &value).text("Limit", &limit);
    let message = why.to_string();
    let head = format!("`{name}` is not a valid {} policy: {message}", kind.word());
    let json = Record::new().flag("Result", false).text("Kind", kind.word()).text("Message", &message);
    let json = json.text("Place", &place).text("Value", &value).text("Limit", &limit);
    View::new(vec![Part::Line(head), Part::Fields(fields.flat())], json)
}

/// Converts a byte offset to a 1-based line and column.
fn spot(text: &str, at: usize) -> String {
    let before = &text.as_bytes()[..at.min(text.len())];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let begin = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
    format!("line {line}, column {} (byte {at})", String::from_utf8_lossy(&before[begin..]).chars().count() + 1)
}
