//! Extracts objects, lists and strings from a policy's JSON, and reports type errors with their location.

use crate::error::Invalid;
use crate::json::Node;
use crate::path::Path;

/// Members of an object.
pub type Members = [(String, Node)];

/// Rejects an object with duplicate keys.
pub fn once(members: &Members, path: &Path<'_>) -> Result<(), Invalid> {
    let mut names: Vec<&str> = members.iter().map(|(name, _)| &**name).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(path.repeats(pair[0])),
        None => Ok(()),
    }
}

pub fn object<'n>(node: &'n Node, path: &Path<'_>) -> Result<&'n Members, Invalid> {
    match node {
        Node::Object(members) => Ok(members),
        other => Err(path.refuses(other.word(), "it must be an object")),
    }
}

pub fn string<'n>(node: &'n Node, path: &Path<'_>) -> Result<&'n str, Invalid> {
    match node {
        Node::Text(text) => Ok(text),
        other => Err(path.refuses(other.word(), "it must be a string")),
    }
}

/// Parses each item of an array, or a single value as a one-item array.
pub fn items<T>(
    node: &Node,
    path: &Path<'_>,
    mut read: impl FnMut(&Node, &Path<'_>) -> Result<T, Invalid>,
) -> Result<Box<[T]>, Invalid> {
    match node {
        Node::List(items) if items.is_empty() => Err(path.refuses("[]", "it must have a value")),
        Node::List(items) => items.iter().enumerate().map(|(at, item)| read(item, &path.item(at))).collect(),
        single => Ok(Box::new([read(single, path)?])),
    }
}

pub fn member<'n>(members: &'n Members, name: &str) -> Option<&'n Node> {
    members.iter().find(|(own, _)| own == name).map(|(_, node)| node)
}
