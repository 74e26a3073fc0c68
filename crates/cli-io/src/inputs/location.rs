//! Finds the line and column of an error in a policy or another JSON document that a command has read.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::cause::Cause;
use bascule_policy::limits::DOCUMENT_LIMIT_BYTES;
use bascule_policy::{DocumentKind, InvalidPolicy, Policy};
use serde_json::value::RawValue;

use crate::error::Error;
use crate::inputs::yaml::{Node, Value};
use crate::inputs::{invisible, json, pattern};

/// What a document holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// A policy of any kind.
    Policy,
    /// An event pattern.
    Pattern,
    /// Other JSON.
    Json,
}

impl Content {
    /// What the value of a flag holds, if it must be JSON.
    pub fn of_flag(flag: &str) -> Option<Self> {
        match flag {
            "--policy" => Some(Self::Policy),
            "--pattern" => Some(Self::Pattern),
            "--content" | "--detail" | "--event" | "--input" | "--jwks" => Some(Self::Json),
            _ => None,
        }
    }
}

/// A document that was read from a file or from stdin.
pub struct ReadDocument {
    /// What it holds.
    pub content: Content,
    /// The file.
    pub path: PathBuf,
    /// The text.
    pub text: String,
}

impl ReadDocument {
    /// The place of the mistake, if the refusal is about this document.
    fn place(&self, refusal: &Refusal, is_only_policy: bool) -> Option<String> {
        let text = self.text.as_str();
        match (self.content, refusal.reason) {
            (Content::Policy, Reason::PolicyInvalid) if is_only_policy || is_cause(text, &refusal.message) => {
                let path = refusal.metadata.get("place")?;
                let offset = match path.strip_prefix("byte ") {
                    Some(offset) => offset.parse().ok()?,
                    None => offset_of(text, path, refusal.metadata.get("value").map_or("", String::as_str))?,
                };
                Some(invisible::place(text, offset))
            }
            (Content::Pattern, Reason::EventPatternInvalid) => pattern::error_position(text),
            // A schedule's input can be any text, so the refusal must be about JSON.
            (Content::Json, reason)
                if reason == Reason::EntryDetailMalformed
                    || matches!(refusal.cause, Some(Cause::NotJson | Cause::SchemaNotJson)) =>
            {
                json::syntax_error(text).map(|error| format!("the {error}"))
            }
            _ => None,
        }
    }
}

/// Adds file, line and column to the cluster's refusal of one of the documents.
pub fn locate(error: Error, documents: &[ReadDocument]) -> Error {
    let is_only_policy = documents.iter().filter(|it| it.content == Content::Policy).count() == 1;
    let of = |it: &ReadDocument| {
        let place = it.place(error.refusal()?, is_only_policy)?;
        Some(format!("{place} of `{}`", it.path.display()))
    };
    match documents.iter().find_map(of) {
        Some(location) => Error::Located { location, source: Box::new(error) },
        None => error,
    }
}

/// Whether a policy has the mistake that the message describes. Only these kinds come several to a command.
fn is_cause(text: &str, message: &str) -> bool {
    [DocumentKind::Identity, DocumentKind::Resource, DocumentKind::Trust, DocumentKind::Scp, DocumentKind::Rcp]
        .into_iter()
        .filter_map(|kind| Policy::parse_within(kind, "", text, DOCUMENT_LIMIT_BYTES).err())
        .any(|why| why.to_string() == message)
}

/// The path of a mistake in a policy, and the member there that is wrong or missing.
fn path_of(why: &InvalidPolicy) -> Option<(&str, &str)> {
    match why {
        InvalidPolicy::Json { .. } | InvalidPolicy::TooDeep { .. } | InvalidPolicy::TooLarge { .. } => None,
        InvalidPolicy::Repeated { path, element }
        | InvalidPolicy::Unknown { path, element, .. }
        | InvalidPolicy::Value { path, found: element, .. } => Some((path.as_str(), element.as_str())),
        InvalidPolicy::Missing { path, element } | InvalidPolicy::Misplaced { path, element, .. } => {
            Some((path.as_str(), *element))
        }
    }
}

/// The byte offset of the mistake in a policy. One that is too large has none.
pub fn policy_offset(text: &str, why: &InvalidPolicy) -> Option<usize> {
    match why {
        InvalidPolicy::Json { at, .. } | InvalidPolicy::TooDeep { at, .. } => Some(*at),
        _ => path_of(why).and_then(|(path, member)| offset_of(text, path, member)),
    }
}

/// The message for an invalid policy, with the line and column.
pub fn policy_message(text: &str, why: &InvalidPolicy) -> String {
    match policy_offset(text, why) {
        Some(offset) => format!("{why}; see {}", invisible::place(text, offset)),
        None => why.to_string(),
    }
}

/// The line of the mistake in a policy that is written as a YAML mapping.
pub fn policy_line<'a>(policy: &'a Node, why: &InvalidPolicy) -> u64 {
    let children = |node: &'a Node| -> Vec<(String, &'a Node)> {
        match &node.value {
            Value::List(items) => numbered(items.iter().collect()),
            _ => node.children().iter().map(|entry| (entry.key.clone(), entry)).collect(),
        }
    };
    path_of(why).map_or(policy, |(path, member)| follow(policy, path, member, children)).line
}

fn offset_of<'a>(text: &'a str, path: &str, member: &str) -> Option<usize> {
    let children = |value: &'a RawValue| -> Vec<(String, &'a RawValue)> {
        let members = serde_json::from_str::<BTreeMap<String, &RawValue>>(value.get()).map(Vec::from_iter);
        members.unwrap_or_else(|_| numbered(serde_json::from_str(value.get()).unwrap_or_default()))
    };
    // A raw value is a slice of the text.
    let found = follow(serde_json::from_str::<&RawValue>(text).ok()?, path, member, children);
    found.get().as_ptr().addr().checked_sub(text.as_ptr().addr())
}

fn numbered<T>(items: Vec<T>) -> Vec<(String, T)> {
    items.into_iter().enumerate().map(|(index, item)| (format!("[{index}]"), item)).collect()
}

/// Follows a path such as `Statement[0].Action` as far as it exists, and then goes to `member` if that exists.
fn follow<T: Copy>(mut value: T, mut path: &str, member: &str, children: impl Fn(T) -> Vec<(String, T)>) -> T {
    loop {
        let all = children(value);
        // A condition key can contain dots, so the path cannot be split at them.
        let steps = all.iter().filter_map(|(key, child)| Some((path.strip_prefix(key.as_str())?, *child)));
        let steps =
            steps.filter(|(rest, _)| rest.len() < path.len() && (rest.is_empty() || rest.starts_with(['.', '['])));
        match steps.min_by_key(|(rest, _)| rest.len()) {
            Some((rest, child)) => (value, path) = (child, rest.trim_start_matches('.')),
            None => return all.iter().find(|(key, _)| key == member).map_or(value, |(_, child)| *child),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_errors_have_a_line_and_column() {
        for (statement, expected) in [
            (r#""Resource":"*",}"#, "see line 3, column 16"),
            ("\"Resource\":\u{a0}\"*\"}", "see the no-break space (U+00A0) at line 3, column 12"),
            (r#""Resource":["*","x"]}"#, "see line 3, column 17"),
            (r#""Resorce":"*"}"#, "see line 3, column 11"),
            (r#""Sid":"a"}"#, "see line 2, column 1"),
            (r#""Resource":"*","Condition":{"Bool":{"a:b":"true","a:b.c":"x"}}}"#, "see line 3, column 58"),
        ] {
            let text = format!("{{\"Statement\":[\n{{\"Effect\":\"Allow\",\"Action\":\"*\",\n{statement}]}}");
            let message = policy_message(&text, &Policy::parse(DocumentKind::Identity, "", &text).unwrap_err());
            assert!(message.ends_with(expected), "{statement}: {message}");
        }
    }
}
