//! Extracts objects, lists and strings from a policy's JSON, and reports type errors with their location.

use crate::error::InvalidPolicy;
use crate::json::JsonNode;
use crate::path::DocumentPath;

/// Members of an object.
pub type ObjectMembers = [(String, JsonNode)];

/// Rejects an object with duplicate keys.
pub fn reject_duplicates(members: &ObjectMembers, path: &DocumentPath<'_>) -> Result<(), InvalidPolicy> {
    let mut names: Vec<&str> = members.iter().map(|(name, _)| &**name).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(path.duplicate(pair[0])),
        None => Ok(()),
    }
}

pub fn object<'n>(node: &'n JsonNode, path: &DocumentPath<'_>) -> Result<&'n ObjectMembers, InvalidPolicy> {
    match node {
        JsonNode::Object(members) => Ok(members),
        other => Err(path.invalid_value(other.type_name(), "it must be an object")),
    }
}

pub fn string<'n>(node: &'n JsonNode, path: &DocumentPath<'_>) -> Result<&'n str, InvalidPolicy> {
    match node {
        JsonNode::Text(text) => Ok(text),
        other => Err(path.invalid_value(other.type_name(), "it must be a string")),
    }
}

/// Parses each item of an array, or a single value as a one-item array.
pub fn items<T>(
    node: &JsonNode,
    path: &DocumentPath<'_>,
    mut read: impl FnMut(&JsonNode, &DocumentPath<'_>) -> Result<T, InvalidPolicy>,
) -> Result<Box<[T]>, InvalidPolicy> {
    match node {
        JsonNode::List(items) if items.is_empty() => Err(path.invalid_value("[]", "it must have a value")),
        JsonNode::List(items) => items.iter().enumerate().map(|(at, item)| read(item, &path.item(at))).collect(),
        single => Ok(Box::new([read(single, path)?])),
    }
}

pub fn member<'n>(members: &'n ObjectMembers, name: &str) -> Option<&'n JsonNode> {
    members.iter().find(|(own, _)| own == name).map(|(_, node)| node)
}
