//! The schema of the event envelope: the fixed fields around `detail`, most of which hold one string.
//!
//! Based on the user guide's page on event structure and on how PutEvents builds an event.

use crate::ast::{Conjunction, Matcher, Text};
use crate::lint::cover::{self, Form};

/// The values that an event can have at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// Exactly one string.
    Text(Shape),
    /// Any number of strings.
    Texts,
    /// Never a leaf value.
    Nothing,
    /// Any values or none.
    Anything,
}

/// The format of a string field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Any string.
    Any,
    /// Any non-empty string.
    Filled,
    /// A fixed-length template: `9` is a digit, `f` is a lower-case hex digit, and other characters are literal.
    Like(&'static str),
}

/// How many of the possible values a matcher accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    /// Nothing.
    None,
    /// Some, or unknown.
    Some,
    /// All.
    All,
}

/// The envelope fields and their schemas.
pub const FIELDS: [(&str, Place); 9] = [
    ("version", Place::Text(Shape::Like("0"))),
    ("id", Place::Text(Shape::Like("ffffffff-ffff-ffff-ffff-ffffffffffff"))),
    ("detail-type", Place::Text(Shape::Filled)),
    ("source", Place::Text(Shape::Filled)),
    ("account", Place::Text(Shape::Like("999999999999"))),
    ("time", Place::Text(Shape::Like("9999-99-99T99:99:99Z"))),
    ("region", Place::Text(Shape::Filled)),
    ("resources", Place::Texts),
    // `detail` is an object, so it has no leaf value of its own.
    (DETAIL, Place::Nothing),
];
/// The field whose content the publisher defines.
pub const DETAIL: &str = "detail";

impl Place {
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
    pub fn share(self, matchers: &[Matcher]) -> Share {
        let takes_absence = matchers.contains(&Matcher::Exists(false));
        let takes_every_value =
            || cover::take_every_value(matchers) || self.shares(matchers).any(|it| it == Share::All);
        match self {
            Self::Nothing if takes_absence => Share::All,
            Self::Nothing => Share::None,
            Self::Text(_) | Self::Texts if self.shares(matchers).all(|it| it == Share::None) => Share::None,
            Self::Text(_) if takes_every_value() => Share::All,
            Self::Texts | Self::Anything if takes_absence && takes_every_value() => Share::All,
            _ => Share::Some,
        }
    }

    fn shares(self, matchers: &[Matcher]) -> impl Iterator<Item = Share> {
        matchers.iter().map(move |matcher| self.of_matcher(matcher))
    }

    /// Returns how many of this field's possible values `matcher` accepts.
    pub fn of_matcher(self, matcher: &Matcher) -> Share {
        match (self, matcher) {
            (Self::Text(shape), matcher) => shape.share(matcher),
            // The list may be empty.
            (Self::Texts, Matcher::Exists(false)) => Share::Some,
            (Self::Texts, matcher) => Shape::Any.share(matcher),
            (Self::Nothing, Matcher::Exists(false)) => Share::All,
            (Self::Nothing, _) => Share::None,
            (Self::Anything, _) => Share::Some,
        }
    }
}

impl Shape {
    /// Returns how many strings of this format `matcher` accepts.
    fn share(self, matcher: &Matcher) -> Share {
        match matcher {
            // `anything-but` cannot be nested, so this recurses only once.
            Matcher::AnythingBut(others) => {
                let mut shares = others.iter().map(|other| self.share(other));
                if shares.clone().any(|share| share == Share::All) {
                    Share::None
                } else if shares.all(|share| share == Share::None) {
                    Share::All
                } else {
                    Share::Some
                }
            }
            matcher if cover::takes_every_text(matcher) => Share::All,
            matcher if !cover::is_of_texts(matcher) => Share::None,
            matcher => match (self, Form::of(matcher)) {
                (Self::Any, _) | (Self::Filled, None) => Share::Some,
                (Self::Filled, Some(form)) if matches!(form.pieces[..], [[]]) => Share::None,
                (Self::Filled, Some(_)) => Share::Some,
                // No template describes an IP address.
                (Self::Like(_), None) => Share::None,
                (Self::Like(_), Some(form)) if !form.is_plain() => Share::Some,
                (Self::Like(model), Some(form)) => match fits(model.as_bytes(), &form) {
                    false => Share::None,
                    // The template describes exactly one string.
                    true if !model.contains(['9', 'f']) => Share::All,
                    true => Share::Some,
                },
            },
        }
    }
}

/// Whether any string described by the template `model` matches `form`. Takes the earliest position for each piece,
/// which is never worse than a later one.
fn fits(model: &[u8], form: &Form<'_>) -> bool {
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

/// Whether an alternative matches no event of a bus, some, or all.
pub fn share(conjunction: &Conjunction) -> Share {
    let shares = || conjunction.iter().map(|(path, matchers)| Place::of(path).share(matchers));
    // Two detail values may be in different elements of an array, and then do not match together.
    let inside = conjunction.keys().filter(|path| Place::of(path) == Place::Anything).count();
    if shares().any(|share| share == Share::None) {
        Share::None
    } else if inside < 2 && shares().all(|share| share == Share::All) {
        Share::All
    } else {
        Share::Some
    }
}
