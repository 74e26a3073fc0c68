//! A parsed pattern: a list of alternatives, each mapping fields to the values they may have.

use std::collections::BTreeMap;

use crate::address::{Address, Block};
use crate::error::Invalid;
use crate::number::Number;
use crate::parse;

/// The bytes of a string: UTF-8, with lone surrogates encoded as three bytes so that any JSON string can be
/// represented.
pub type Text = Box<[u8]>;

/// A field's path, as a list of keys from the root. Keys are split at dots, because `a.b` and `{"a":{"b":…}}` are the
/// same path.
pub type Path = Vec<Text>;

/// A parsed pattern. It matches an event if any of its alternatives matches.
#[derive(Debug, Clone, PartialEq)]
pub struct Pattern {
    /// The alternatives. A pattern without `$or` has exactly one.
    pub alternatives: Vec<Conjunction>,
}

/// One alternative of a pattern. It matches if, for every field, one of the field's matchers accepts a value. Fields
/// are sorted, so those with a common prefix are adjacent.
pub type Conjunction = BTreeMap<Path, Vec<Matcher>>;

/// A condition on a single value.
#[derive(Debug, Clone, PartialEq)]
pub enum Matcher {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// An exact number.
    Number(Number),
    /// An exact string.
    String(Text),
    /// An exact string that is an IP address. Matches the same address in any notation.
    Address(Address),
    /// `exists`. With `false`, matches if there is no leaf at the path.
    Exists(bool),
    /// Any leaf value that none of these matchers accepts.
    AnythingBut(Vec<Matcher>),
    /// A string with this prefix.
    Prefix(Text),
    /// A string with this suffix.
    Suffix(Text),
    /// This string, ignoring case.
    EqualsIgnoreCase(Text),
    /// A string with this prefix, ignoring case.
    PrefixIgnoreCase(Text),
    /// A string with this suffix, ignoring case.
    SuffixIgnoreCase(Text),
    /// The literal pieces between the stars, in order. A single piece must equal the whole string.
    Wildcard(Vec<Text>),
    /// An address in the block.
    Cidr(Block),
    /// A number in the range.
    Numeric(Range),
}

/// The bounds of a `numeric` condition, each as a value and whether it is inclusive.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Range {
    /// The lower bound.
    pub bottom: Option<(f64, bool)>,
    /// The upper bound.
    pub top: Option<(f64, bool)>,
}

impl Pattern {
    /// Parses a pattern. Like EventBridge, ignores text after the closing brace.
    ///
    /// # Errors
    /// Fails with EventBridge's error text if the pattern is invalid.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        parse::pattern(text)
    }

    /// Parses the pattern of an existing rule. Version 0.1 accepted `$or` with an object, as an ordinary field name.
    ///
    /// # Errors
    /// As [`Pattern::parse`].
    pub fn parse_stored(text: &str) -> Result<Self, Invalid> {
        parse::stored_pattern(text)
    }

    /// The byte offset of the mistake in an invalid pattern. `None` if the pattern is valid, or too complex as a whole.
    #[must_use]
    pub fn error_offset(text: &str) -> Option<usize> {
        parse::error_offset(text)
    }
}
