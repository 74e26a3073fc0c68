//! Explains a mismatch: the first failing field of each alternative, with expected and actual values.

use std::fmt::{self, Display};

use crate::address::{Address, Block};
use crate::ast::{Conjunction, Matcher, Path, Pattern, Range, Text};
use crate::error::TooManyCombinations;
use crate::event::{Event, Leaf, Value};
use crate::limits::{EXPLAINED_TEXT_MAX_CHARS, EXPLAINED_VALUES_MAX_COUNT};
use crate::number::Number;

/// Why an event does not match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The number of alternatives, all of which failed. Greater than one only with `$or`.
    pub alternatives_count: usize,
    /// The first failure of each alternative, in order and without duplicates.
    pub mismatches: Vec<Mismatch>,
}

/// A field that fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// The field's path, its keys joined by `.`.
    pub path: String,
    /// The field's matchers, in pattern syntax.
    pub expected: String,
    /// The event's actual values.
    pub found: ActualValues,
}

/// The content of the event at a field's path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActualValues {
    /// No value.
    Nothing,
    /// Values that no matcher accepts.
    Values(Values),
    /// A value matches, but is in a different array element than the preceding fields.
    OtherElement(Values),
}

/// Some values as JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Values {
    /// The first few values.
    pub shown: Vec<String>,
    /// The number of omitted values.
    pub more_count: usize,
}

/// Explains why `event` does not match `pattern`. Returns `None` if it matches.
///
/// # Errors
/// Fails in the same cases as [`Pattern::matches`].
pub fn explain(pattern: &Pattern, event: &Event) -> Result<Option<Explanation>, TooManyCombinations> {
    let mut mismatches: Vec<Mismatch> = Vec::new();
    for conjunction in &pattern.alternatives {
        let Some(mismatch) = first_mismatch(conjunction, event)? else { return Ok(None) };
        if !mismatches.contains(&mismatch) {
            mismatches.push(mismatch);
        }
    }
    Ok(Some(Explanation { alternatives_count: pattern.alternatives.len(), mismatches }))
}

/// Adds fields in path order and returns the first that makes the match fail. Uses the evaluator, so that matching is
/// defined in one place.
fn first_mismatch(conjunction: &Conjunction, event: &Event) -> Result<Option<Mismatch>, TooManyCombinations> {
    let mut so_far = Pattern { alternatives: vec![Conjunction::new()] };
    for (path, matchers) in conjunction {
        so_far.alternatives[0].insert(path.clone(), matchers.clone());
        if !so_far.matches(event)? {
            return mismatch(path, matchers, event).map(Some);
        }
    }
    Ok(None)
}

pub(crate) fn mismatch(path: &Path, matchers: &[Matcher], event: &Event) -> Result<Mismatch, TooManyCombinations> {
    let alone = Conjunction::from([(path.clone(), matchers.to_vec())]);
    let leaves = event.at(path);
    let found = if leaves.is_empty() {
        ActualValues::Nothing
    } else if (Pattern { alternatives: vec![alone] }).matches(event)? {
        ActualValues::OtherElement(values(leaves))
    } else {
        ActualValues::Values(values(leaves))
    };
    Ok(Mismatch { path: joined(path), expected: list(matchers), found })
}

/// Joins a path's keys with dots.
pub(crate) fn joined(path: &[Text]) -> String {
    let keys: Vec<_> = path.iter().map(|key| String::from_utf8_lossy(key)).collect();
    keys.join(".")
}

pub(crate) fn values(leaves: &[Leaf]) -> Values {
    let shown = leaves.iter().take(EXPLAINED_VALUES_MAX_COUNT).map(|leaf| value(&leaf.value)).collect();
    Values { shown, more_count: leaves.len().saturating_sub(EXPLAINED_VALUES_MAX_COUNT) }
}

impl Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.alternatives_count > 1 {
            write!(f, "none of the {} alternatives matched: ", self.alternatives_count)?;
        }
        for (at, mismatch) in self.mismatches.iter().enumerate() {
            write!(f, "{}{mismatch}", if at == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

impl Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`: expected {}, found {}", self.path, self.expected, self.found)
    }
}

impl Display for ActualValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ActualValues::Nothing => f.write_str("no value"),
            ActualValues::Values(values) => write!(f, "{values}"),
            ActualValues::OtherElement(values) => {
                write!(f, "{values}, but not in the same array element as the preceding fields")
            }
        }
    }
}

impl Display for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown.join(", "))?;
        match self.more_count {
            0 => Ok(()),
            count => write!(f, " and {count} more"),
        }
    }
}

fn value(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Number(value) => number(value),
        Value::String(text) => quoted(text),
    }
}

/// Formats a field's matchers in pattern syntax.
pub(crate) fn list(matchers: &[Matcher]) -> String {
    let each: Vec<String> = matchers.iter().map(matcher).collect();
    format!("[{}]", each.join(","))
}

/// Formats a matcher in pattern syntax, with addresses in canonical notation.
pub(crate) fn matcher(it: &Matcher) -> String {
    match it {
        Matcher::Null => "null".to_owned(),
        Matcher::Boolean(value) => value.to_string(),
        Matcher::Number(value) => number(value),
        Matcher::String(text) => quoted(text),
        Matcher::Address(it) => format!("\"{}\"", address(*it)),
        Matcher::Exists(exists) => format!("{{\"exists\":{exists}}}"),
        Matcher::AnythingBut(others) => format!("{{\"anything-but\":{}}}", anything_but_operand(others)),
        Matcher::Prefix(text) => format!("{{\"prefix\":{}}}", quoted(text)),
        Matcher::Suffix(text) => format!("{{\"suffix\":{}}}", quoted(text)),
        Matcher::EqualsIgnoreCase(text) => format!("{{\"equals-ignore-case\":{}}}", quoted(text)),
        Matcher::PrefixIgnoreCase(text) => format!("{{\"prefix\":{{\"equals-ignore-case\":{}}}}}", quoted(text)),
        Matcher::SuffixIgnoreCase(text) => format!("{{\"suffix\":{{\"equals-ignore-case\":{}}}}}", quoted(text)),
        Matcher::Wildcard(pieces) => format!("{{\"wildcard\":{}}}", quoted(&starred(pieces))),
        Matcher::Cidr(Block { address: it, bits }) => format!("{{\"cidr\":\"{}/{bits}\"}}", address(*it)),
        Matcher::Numeric(range) => format!("{{\"numeric\":[{}]}}", bounds(range)),
    }
}

/// Formats the operand of `anything-but`: a list of values, or an operator with its operands.
fn anything_but_operand(others: &[Matcher]) -> String {
    let operator = |name: &str, texts: Vec<String>| format!("{{\"{name}\":[{}]}}", texts.join(","));
    let texts = |of: fn(&Matcher) -> Option<String>| others.iter().filter_map(of).collect::<Vec<_>>();
    match others.first() {
        Some(Matcher::Prefix(_)) => operator("prefix", texts(operand)),
        Some(Matcher::Suffix(_)) => operator("suffix", texts(operand)),
        Some(Matcher::EqualsIgnoreCase(_)) => operator("equals-ignore-case", texts(operand)),
        Some(Matcher::Wildcard(_)) => operator("wildcard", texts(operand)),
        _ => list(others),
    }
}

fn operand(matcher: &Matcher) -> Option<String> {
    match matcher {
        Matcher::Prefix(text) | Matcher::Suffix(text) | Matcher::EqualsIgnoreCase(text) => Some(quoted(text)),
        Matcher::Wildcard(pieces) => Some(quoted(&starred(pieces))),
        _ => None,
    }
}

fn starred(pieces: &[Box<[u8]>]) -> Vec<u8> {
    let mut text = Vec::new();
    for (at, piece) in pieces.iter().enumerate() {
        if at > 0 {
            text.push(b'*');
        }
        for byte in piece {
            if matches!(byte, b'*' | b'\\') {
                text.push(b'\\');
            }
            text.push(*byte);
        }
    }
    text
}

fn bounds(range: &Range) -> String {
    let bound = |sign: &str, bound: Option<(f64, bool)>| {
        bound.map(|(value, included)| format!("\"{sign}{}\",{value}", if included { "=" } else { "" }))
    };
    let both = [bound(">", range.bottom), bound("<", range.top)];
    both.into_iter().flatten().collect::<Vec<_>>().join(",")
}

fn number(number: &Number) -> String {
    match number {
        Number::Double(value) => value.to_string(),
        Number::Text(text) => text.to_string(),
    }
}

fn address(address: Address) -> String {
    match address {
        Address::V4(bits) => std::net::Ipv4Addr::from(bits).to_string(),
        Address::V6(bits) => std::net::Ipv6Addr::from(bits).to_string(),
    }
}

/// A string as JSON, cut short if it is long.
fn quoted(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let mut quoted = String::from("\"");
    for c in text.chars().take(EXPLAINED_TEXT_MAX_CHARS) {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    if text.chars().nth(EXPLAINED_TEXT_MAX_CHARS).is_some() {
        quoted.push('…');
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests;
