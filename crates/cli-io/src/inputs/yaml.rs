//! Parses YAML 1.2 into a tree. Each node keeps its line number for error messages.
//!
//! In: YAML text.
//! Out: one tree per document, or a problem with its line.
//! Never: reads a file.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use crate::inputs::{Problem, invisible};
use crate::limits::{YAML_MAX_DEPTH, YAML_TREE_MAX_BYTES};

mod deserialize;

/// A value and its position.
#[derive(Debug, Clone)]
pub struct Node {
    /// The line of the node's key, or of its value if there is no key.
    pub line: u64,
    /// Its key in the enclosing mapping, or empty.
    pub key: String,
    /// The value.
    pub value: Value,
}

/// A YAML value, with aliases and merge keys expanded.
#[derive(Debug, Clone)]
pub enum Value {
    /// Empty, `~` or `null`.
    Null,
    /// An unquoted scalar: text, a number or a boolean.
    Plain(String),
    /// A scalar that is always text.
    Text(String),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping. Its keys are unique.
    Map(Vec<Node>),
}

impl Node {
    /// The items of a list or the entries of a mapping.
    pub fn children(&self) -> &[Self] {
        match &self.value {
            Value::List(nodes) | Value::Map(nodes) => nodes,
            _ => &[],
        }
    }

    /// The entry with this key, unless it is absent or empty.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.children().iter().find(|node| node.key == key && !node.is_null())
    }

    /// The items of the list with this key.
    pub fn items(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::children)
    }

    /// Whether the value is empty, `~` or `null`.
    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Checks that this is a mapping with no other keys than `allowed`.
    ///
    /// # Errors
    /// The first other key.
    pub fn check_keys(&self, allowed: &[&str]) -> Result<(), Problem> {
        let Value::Map(entries) = &self.value else {
            return Err(self.expected("a mapping").with_hint(format!("its keys are `{}`", allowed.join("`, `"))));
        };
        let unknown = entries.iter().find(|entry| !allowed.contains(&entry.key.as_str()));
        unknown.map_or(Ok(()), |entry| Err(Problem::unknown_key(entry.line, &entry.key, allowed)))
    }

    /// Converts the value. An empty value counts as an absent key.
    ///
    /// # Errors
    /// Fails on the first invalid value, giving its line and key.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        T::deserialize(self).map_err(|problem| self.locate(problem))
    }
}

/// Parses all documents of a file, and leaves out empty ones.
///
/// # Errors
/// Fails on invalid syntax, an unknown tag, a duplicate key, or a tree that is too large.
pub fn documents(text: &str) -> Result<Vec<Node>, Problem> {
    parse(text, tagged)
}

/// Converts a YAML mapping to JSON. Any other text is returned unchanged, so that its reader can explain what is wrong.
///
/// # Errors
/// Fails if the text starts like a mapping but is invalid, or has several documents.
pub fn mapping_as_json(text: String) -> Result<String, Problem> {
    if text.trim_start().starts_with(['{', '[', '"']) || !text.contains(':') {
        return Ok(text);
    }
    match &documents(&text)?[..] {
        [only @ Node { value: Value::Map(_), .. }] => Ok(only.read::<serde_json::Value>()?.to_string()),
        [_, second, ..] => Err(Problem::new(second.line, "a second YAML document starts here; give only one")),
        _ => Ok(text),
    }
}

/// Like [`documents`], and expands CloudFormation's tags: `!Sub x` becomes `{Fn::Sub: x}`.
///
/// # Errors
/// As [`documents`].
pub fn template_documents(text: &str) -> Result<Vec<Node>, Problem> {
    parse(text, |node, tag| {
        let name = tag.map(Tag::original).unwrap_or_default();
        let key = match name.strip_prefix('!') {
            Some(name @ ("Ref" | "Condition")) => name.to_owned(),
            Some(name) if !name.starts_with('!') => format!("Fn::{name}"),
            _ => return tagged(node, tag),
        };
        Ok(Node { line: node.line, key: String::new(), value: Value::Map(vec![Node { key, ..node }]) })
    })
}

type ApplyTag = fn(Node, Option<&Tag>) -> Result<Node, Problem>;

fn parse(text: &str, apply_tag: ApplyTag) -> Result<Vec<Node>, Problem> {
    let parser = Parser::new_from_str(text.trim_end_matches('\u{1a}'));
    let mut builder =
        Builder { parser, apply_tag, anchors: BTreeMap::new(), used_bytes: 0, text_lines: BTreeMap::new() };
    let documents = builder.nodes(0);
    builder.check_spaces(text, documents.as_ref().err().map_or(u64::MAX, |problem| problem.line))?;
    let mut documents = documents?;
    documents.retain(|node| !node.is_null());
    Ok(documents)
}

struct Builder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    apply_tag: ApplyTag,
    anchors: BTreeMap<usize, Node>,
    used_bytes: usize,
    /// The first and last line of each quoted or block scalar that has an invisible character as content.
    text_lines: BTreeMap<u64, u64>,
}

impl Builder<'_> {
    /// Reads nodes up to the end of the current sequence, mapping or file.
    fn nodes(&mut self, depth: usize) -> Result<Vec<Node>, Problem> {
        let mut nodes = Vec::new();
        while let Some(next) = self.parser.next() {
            let (event, span) = next.map_err(|error| {
                let text = format!("invalid YAML at column {}: {}", error.marker().col() + 1, error.info());
                Problem::new(error.marker().line() as u64, text)
            })?;
            let line = span.start.line() as u64;
            self.charge(line, depth, 0)?;
            let value = match &event {
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => break,
                Event::SequenceStart { .. } => Value::List(self.nodes(depth + 1)?),
                Event::MappingStart { .. } => Value::Map(entries(self.nodes(depth + 1)?)?),
                Event::Scalar { value: text, style, tag, .. } => {
                    let is_plain = matches!(style, ScalarStyle::Plain { .. });
                    if !is_plain && text.chars().any(|it| invisible::name(it).is_some()) {
                        self.text_lines.insert(line, span.end.line() as u64);
                    }
                    scalar(text, is_plain, tag.as_deref())
                }
                Event::Alias { anchor_id: anchor, .. } => {
                    let node = self.anchors.get(anchor).cloned();
                    let node =
                        node.ok_or_else(|| Problem::new(line, "an alias cannot refer to a value that contains it"))?;
                    self.charge_copy(&node, depth)?;
                    node.value
                }
                _ => continue,
            };
            let node = (self.apply_tag)(Node { line, key: String::new(), value }, event.tag())?;
            if let Some(anchor) = event.anchor_id() {
                self.charge_copy(&node, depth)?;
                self.anchors.insert(anchor, node.clone());
            }
            nodes.push(node);
        }
        Ok(nodes)
    }

    /// YAML reads a no-break space as a letter, which moves a key to another level or fails on a later line.
    fn check_spaces(&self, text: &str, last_line: u64) -> Result<(), Problem> {
        let is_text = |line: u64| self.text_lines.range(..=line).next_back().is_some_and(|(_, last)| line <= *last);
        for (content, line) in text.lines().zip(1..=last_line) {
            if let Some((column, name)) = invisible::in_yaml_structure(content).filter(|_| !is_text(line)) {
                let problem = Problem::new(line, format!("invalid YAML at column {column}: unexpected {name}"));
                return Err(problem.with_hint("replace it with a normal space, also in the rest of the file"));
            }
        }
        Ok(())
    }

    fn charge(&mut self, line: u64, depth: usize, text_bytes: usize) -> Result<(), Problem> {
        self.used_bytes += size_of::<Node>() + text_bytes;
        if depth > YAML_MAX_DEPTH {
            return Err(Problem::new(line, format!("values are nested more than {YAML_MAX_DEPTH} levels deep")));
        }
        if self.used_bytes > YAML_TREE_MAX_BYTES {
            let problem = Problem::new(line, format!("the file expands to more than {YAML_TREE_MAX_BYTES} bytes"));
            return Err(problem.with_hint("split it, or use fewer aliases"));
        }
        Ok(())
    }

    fn charge_copy(&mut self, node: &Node, depth: usize) -> Result<(), Problem> {
        self.charge(node.line, depth, node.key.len() + node.scalar().map_or(0, str::len))?;
        node.children().iter().try_for_each(|child| self.charge_copy(child, depth + 1))
    }
}

fn scalar(text: &str, is_plain: bool, tag: Option<&Tag>) -> Value {
    let is_text = tag.and_then(Tag::core_suffix).map_or(!is_plain, |tag| tag == "str");
    match text {
        _ if is_text => Value::Text(text.to_owned()),
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        _ => Value::Plain(text.to_owned()),
    }
}

fn tagged(node: Node, tag: Option<&Tag>) -> Result<Node, Problem> {
    let Some(tag) = tag else { return Ok(node) };
    let name = tag.original();
    match name.as_str() {
        "!!str" | "!!int" | "!!float" | "!!bool" | "!!null" | "!!seq" | "!!map" | "!!merge" => Ok(node),
        // References to secrets: `!Env NAME` is short for `{Env: NAME}`.
        "!Env" | "!File" => {
            let (line, entry) = (node.line, Node { key: name[1..].to_owned(), ..node });
            Ok(Node { line, key: String::new(), value: Value::Map(vec![entry]) })
        }
        _ => Err(Problem::new(node.line, format!("the YAML tag `{name}` is not supported")).with_hint(
            "convert CloudFormation templates with `bascule import aws`; put text that starts with `!` in quotes",
        )),
    }
}

/// Pairs alternating keys and values, and expands `<<`.
fn entries(nodes: Vec<Node>) -> Result<Vec<Node>, Problem> {
    let (mut entries, mut merged, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut nodes = nodes.into_iter();
    while let (Some(Node { line, value: key, .. }), Some(node)) = (nodes.next(), nodes.next()) {
        match key {
            Value::Plain(key) if key == "<<" => match node.value {
                Value::List(maps) => merged.extend(maps),
                _ => merged.push(node),
            },
            Value::Plain(key) | Value::Text(key) => {
                if !seen.insert(key.clone()) {
                    return Err(
                        Problem::new(line, format!("the key `{key}` appears twice")).with_hint("keep one of them")
                    );
                }
                entries.push(Node { line, key, value: node.value });
            }
            _ => return Err(Problem::new(line, "a key must be text").with_hint("fill in placeholders, or add quotes")),
        }
    }
    for node in merged {
        let Value::Map(inherited) = node.value else { return Err(node.expected("a mapping after `<<`")) };
        entries.extend(inherited.into_iter().filter(|entry| seen.insert(entry.key.clone())));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Result<String, Problem> {
        documents(text)?[0].read::<serde_json::Value>().map(|value| value.to_string())
    }

    #[test]
    fn values_follow_yaml_1_2() {
        for (text, expected) in [
            (
                "[NO, y, on, 007, 1_000, 12:30, 2026-01-02, nan, inf]",
                r#"["NO","y","on","007","1_000","12:30","2026-01-02","nan","inf"]"#,
            ),
            (
                "[true, FALSE, ~, 0, -3, 1.5, 1e3, 0x1f, '1', !!str 2]",
                r#"[true,false,null,0,-3,1.5,1000.0,31,"1","2"]"#,
            ),
            ("[&a {x: 1, y: 2}, {x: 3, <<: *a}]", r#"[{"x":1,"y":2},{"x":3,"y":2}]"#),
            ("a: b\u{a0}c,\u{a0}d # e:\u{a0}", "{\"a\":\"b\u{a0}c,\u{a0}d\"}"),
            ("a: ['b,\u{a0}c']", "{\"a\":[\"b,\u{a0}c\"]}"),
            ("a: |\n  \u{a0}b\n  c:\u{a0}\n", "{\"a\":\"\u{a0}b\\nc:\u{a0}\\n\"}"),
            ("---\r\n---\r\na: !Env B\r\n", r#"{"a":{"Env":"B"}}"#),
            ("{\n\t\"a\":\t\"\\ud83d\\ude00\\/\"\n}", r#"{"a":"😀/"}"#),
        ] {
            assert_eq!(json(text).unwrap(), expected);
        }
    }

    #[test]
    fn unsupported_yaml_is_refused() {
        let doubling = (1..20).map(|at| format!("- &a{at} [*a{0}, *a{0}]\n", at - 1));
        let expanding = format!("- &a0 {}\n{}", "x".repeat(100_000), doubling.collect::<String>());
        for (text, expected) in [
            ("a: 1\nb: !Ref c", "line 2: the YAML tag `!Ref`"),
            ("a: !Join [b, c]", "the YAML tag `!Join`"),
            ("a: 1\na: 2", "line 2: the key `a` appears twice"),
            ("a:\n  b:\u{a0}c\n  d: e", "line 2: invalid YAML at column 5: unexpected no-break space (U+00A0)"),
            ("a:\n\u{a0}\u{a0}b: c", "line 2: invalid YAML at column 1: unexpected no-break space"),
            ("a:\n-\u{2003}b", "line 2: invalid YAML at column 2: unexpected Unicode space (U+2003)"),
            ("a: ['b',\u{200b}c]", "line 1: invalid YAML at column 9: unexpected zero-width space"),
            ("a: !Env\u{a0}B", "line 1: invalid YAML at column 8: unexpected no-break space"),
            ("a:\n- b\u{a0}\r\n", "line 2: invalid YAML at column 4: unexpected no-break space"),
            ("a: {{ b }}", "a key must be text"),
            ("&a [*a]", "an alias cannot"),
            (&"- ".repeat(100), "nested more than"),
            (&expanding, "expands to more than"),
        ] {
            let message = json(text).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
