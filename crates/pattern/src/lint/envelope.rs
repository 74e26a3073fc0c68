//! The schema of the event envelope: the fixed fields around `detail`, most of which hold one string.
//!
//! Based on the user guide's page on event structure and on how PutEvents builds an event.

use crate::ast::{Conjunction, Matcher, Text};
use crate::lint::cover::{self, WildcardForm};

/// The values that an event can have at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldSchema {
    /// Exactly one string.
    Text(StringFormat),
    /// One non-empty string, or no value.
    OptionalText,
    /// Any number of strings.
    Texts,
    /// Never a leaf value.
    Nothing,
    /// Any values or none.
    Anything,
}

/// The format of a string field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StringFormat {
    /// Any string.
    Any,
    /// Any non-empty string.
    NonEmpty,
    /// A fixed-length template: `9` is a digit, `f` is a lower-case hex digit, and other characters are literal.
    Template(&'static str),
}

/// How many of the possible values a matcher accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MatchExtent {
    /// Nothing.
    None,
    /// Some, or unknown.
    Some,
    /// All.
    All,
}

/// The envelope fields and their schemas.
pub const FIELDS: [(&str, FieldSchema); 10] = [
    ("version", FieldSchema::Text(StringFormat::Template("0"))),
    ("id", FieldSchema::Text(StringFormat::Template("ffffffff-ffff-ffff-ffff-ffffffffffff"))),
    ("detail-type", FieldSchema::Text(StringFormat::NonEmpty)),
    ("source", FieldSchema::Text(StringFormat::NonEmpty)),
    ("account", FieldSchema::Text(StringFormat::Template("999999999999"))),
    ("time", FieldSchema::Text(StringFormat::Template("9999-99-99T99:99:99Z"))),
    ("region", FieldSchema::Text(StringFormat::NonEmpty)),
    ("resources", FieldSchema::Texts),
    // Only replayed events have it.
    ("replay-name", FieldSchema::OptionalText),
    // `detail` is an object, so it has no leaf value of its own.
    (DETAIL, FieldSchema::Nothing),
];
/// The field whose content the publisher defines.
pub const DETAIL: &str = "detail";

impl FieldSchema {
    /// Returns the schema of the field at `path`.
    pub fn of(path: &[Text]) -> Self {
        let [first, below @ ..] = path else { return Self::Nothing };
        match FIELDS.iter().find(|(name, _)| name.as_bytes() == &**first) {
            Some((DETAIL, _)) if !below.is_empty() => Self::Anything,
            Some((_, place)) if below.is_empty() => *place,
            _ => Self::Nothing,
        }
    }

    /// Whether a field's condition holds for no event, for some, or for all.
    pub fn share(self, matchers: &[Matcher]) -> MatchExtent {
        let takes_absence = matchers.contains(&Matcher::Exists(false));
        let takes_every_value =
            || cover::accept_every_value(matchers) || self.shares(matchers).any(|it| it == MatchExtent::All);
        match self {
            Self::Nothing if takes_absence => MatchExtent::All,
            Self::Nothing => MatchExtent::None,
            Self::Text(_) | Self::OptionalText | Self::Texts
                if self.shares(matchers).all(|it| it == MatchExtent::None) =>
            {
                MatchExtent::None
            }
            Self::Text(_) if takes_every_value() => MatchExtent::All,
            Self::OptionalText | Self::Texts | Self::Anything if takes_absence && takes_every_value() => {
                MatchExtent::All
            }
            _ => MatchExtent::Some,
        }
    }

    fn shares(self, matchers: &[Matcher]) -> impl Iterator<Item = MatchExtent> {
        matchers.iter().map(move |matcher| self.of_matcher(matcher))
    }

    /// Returns how many of this field's possible values `matcher` accepts.
    pub fn of_matcher(self, matcher: &Matcher) -> MatchExtent {
        match (self, matcher) {
            (Self::Text(shape), matcher) => shape.share(matcher),
            // The field may be absent, and the list empty.
            (Self::OptionalText | Self::Texts, Matcher::Exists(false)) => MatchExtent::Some,
            (Self::OptionalText, matcher) => StringFormat::NonEmpty.share(matcher),
            (Self::Texts, matcher) => StringFormat::Any.share(matcher),
            (Self::Nothing, Matcher::Exists(false)) => MatchExtent::All,
            (Self::Nothing, _) => MatchExtent::None,
            (Self::Anything, _) => MatchExtent::Some,
        }
    }
}

impl StringFormat {
    /// Returns how many strings of this format `matcher` accepts.
    fn share(self, matcher: &Matcher) -> MatchExtent {
        match matcher {
            // `anything-but` cannot be nested, so this recurses only once.
            Matcher::AnythingBut(others) => {
                let mut shares = others.iter().map(|other| self.share(other));
                if shares.clone().any(|share| share == MatchExtent::All) {
                    MatchExtent::None
                } else if shares.all(|share| share == MatchExtent::None) {
                    MatchExtent::All
                } else {
                    MatchExtent::Some
                }
            }
            matcher if cover::accepts_every_string(matcher) => MatchExtent::All,
            matcher if !cover::is_string_matcher(matcher) => MatchExtent::None,
            matcher => match (self, WildcardForm::of(matcher)) {
                (Self::Any, _) | (Self::NonEmpty, None) => MatchExtent::Some,
                (Self::NonEmpty, Some(form)) if matches!(form.pieces[..], [[]]) => MatchExtent::None,
                (Self::NonEmpty, Some(_)) => MatchExtent::Some,
                // No template describes an IP address.
                (Self::Template(_), None) => MatchExtent::None,
                (Self::Template(_), Some(form)) if !form.is_plain() => MatchExtent::Some,
                (Self::Template(model), Some(form)) => match fits(model.as_bytes(), &form) {
                    false => MatchExtent::None,
                    // The template describes exactly one string.
                    true if !model.contains(['9', 'f']) => MatchExtent::All,
                    true => MatchExtent::Some,
                },
            },
        }
    }
}

/// Whether any string described by the template `model` matches `form`. Takes the earliest position for each piece,
/// which is never worse than a later one.
fn fits(model: &[u8], form: &WildcardForm<'_>) -> bool {
    let stands = |at: usize, piece: &[u8]| {
        let models = model.get(at..at + piece.len());
        models.is_some_and(|models| models.iter().zip(piece).all(|(model, byte)| is_like(*model, *byte, form.folded)))
    };
    let [first, rest @ ..] = &form.pieces[..] else { return false };
    let [inner @ .., last] = rest else { return first.len() == model.len() && stands(0, first) };
    let mut from = first.len();
    let is_begun = stands(0, first);
    let is_followed = inner.iter().all(|piece| match (from..model.len()).find(|at| stands(*at, piece)) {
        Some(at) => {
            from = at + piece.len();
            true
        }
        None => false,
    });
    let end = model.len().checked_sub(last.len()).filter(|end| *end >= from);
    is_begun && is_followed && end.is_some_and(|end| stands(end, last))
}

fn is_like(model: u8, byte: u8, folded: bool) -> bool {
    let is = |byte: u8| match model {
        b'9' => byte.is_ascii_digit(),
        b'f' => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        model => byte == model,
    };
    is(byte) || (folded && (is(byte.to_ascii_lowercase()) || is(byte.to_ascii_uppercase())))
}

/// Returns whether an alternative matches none, some or all of a bus's events.
pub fn share(conjunction: &Conjunction) -> MatchExtent {
    let shares = || conjunction.iter().map(|(path, matchers)| FieldSchema::of(path).share(matchers));
    // Two detail values do not match together if they are in different elements of an array.
    let inside = conjunction.keys().filter(|path| FieldSchema::of(path) == FieldSchema::Anything).count();
    if shares().any(|share| share == MatchExtent::None) {
        MatchExtent::None
    } else if inside < 2 && shares().all(|share| share == MatchExtent::All) {
        MatchExtent::All
    } else {
        MatchExtent::Some
    }
}
