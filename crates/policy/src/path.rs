//! Locations in a policy document, formatted only when an error needs them.

use std::fmt;

use crate::error::InvalidPolicy;
use crate::limits::REPEATED_VALUE_MAX_CHARS;

/// A location in a policy document.
#[derive(Debug, Clone, Copy)]
pub enum DocumentPath<'p> {
    Root,
    Field(&'p DocumentPath<'p>, &'p str),
    Item(&'p DocumentPath<'p>, usize),
}

impl<'p> DocumentPath<'p> {
    pub fn field(&'p self, name: &'p str) -> DocumentPath<'p> {
        DocumentPath::Field(self, name)
    }

    pub fn item(&'p self, at: usize) -> DocumentPath<'p> {
        DocumentPath::Item(self, at)
    }

    pub fn invalid_value(&self, found: &str, reason: impl Into<String>) -> InvalidPolicy {
        InvalidPolicy::Value { path: self.to_string(), found: excerpt(found), reason: reason.into() }
    }

    pub fn missing(&self, element: &'static str) -> InvalidPolicy {
        InvalidPolicy::Missing { path: self.to_string(), element }
    }

    pub fn not_allowed(&self, element: &'static str, place: impl Into<String>) -> InvalidPolicy {
        InvalidPolicy::Misplaced { path: self.to_string(), element, place: place.into() }
    }

    pub fn unknown(&self, element: &str, known: &'static str) -> InvalidPolicy {
        InvalidPolicy::Unknown { path: self.to_string(), element: excerpt(element), known }
    }

    pub fn duplicate(&self, element: &str) -> InvalidPolicy {
        InvalidPolicy::Repeated { path: self.to_string(), element: excerpt(element) }
    }
}

/// The recursion is bounded by the document depth limit.
impl fmt::Display for DocumentPath<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => out.write_str("policy"),
            Self::Field(Self::Root, name) => out.write_str(&excerpt(name)),
            Self::Field(parent, name) => write!(out, "{parent}.{}", excerpt(name)),
            Self::Item(parent, at) => write!(out, "{parent}[{at}]"),
        }
    }
}

/// Truncates a value for use in a message and replaces control characters.
pub fn excerpt(text: &str) -> String {
    let plain = |letter: char| if letter.is_control() { '\u{FFFD}' } else { letter };
    text.chars().take(REPEATED_VALUE_MAX_CHARS).map(plain).collect()
}
