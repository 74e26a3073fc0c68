//! Decides whether one matcher covers another or is disjoint from it, returning false if unsure.

use crate::ast::{Matcher, Range, Text};
use crate::evaluate::accepts;
use crate::event::Value;
use crate::wildcard;

/// The empty piece before a leading star or after a trailing star.
const NOTHING: &[u8] = &[];

/// Whether `wide` accepts everything that `narrow` accepts, including a missing field.
pub fn covers(wide: &Matcher, narrow: &Matcher) -> bool {
    if let Some(value) = single_value(narrow) {
        return accepts(wide, &value);
    }
    match (wide, narrow) {
        _ if wide == narrow => true,
        (Matcher::Exists(false), _) | (_, Matcher::Exists(false)) => false,
        (Matcher::Exists(true), _) => true,
        // `anything-but` cannot be nested, so this recurses at most twice.
        (Matcher::AnythingBut(others), _) => others.iter().all(|other| are_disjoint(other, narrow)),
        (_, Matcher::Exists(true) | Matcher::AnythingBut(_)) => false,
        (Matcher::Numeric(wide), Matcher::Numeric(narrow)) => contains(wide, narrow),
        (Matcher::Cidr(wide), Matcher::Cidr(narrow)) => wide.bits <= narrow.bits && wide.contains(narrow.address),
        (Matcher::Cidr(wide), Matcher::Address(narrow)) => wide.contains(*narrow),
        _ => is_string_matcher(narrow) && (accepts_every_string(wide) || includes(wide, narrow)),
    }
}

/// Whether no value is accepted by both matchers.
pub fn are_disjoint(one: &Matcher, other: &Matcher) -> bool {
    if let Some(value) = single_value(one) {
        return !accepts(other, &value);
    }
    if let Some(value) = single_value(other) {
        return !accepts(one, &value);
    }
    match (one, other) {
        (Matcher::Exists(exists), _) | (_, Matcher::Exists(exists)) => !exists,
        (Matcher::AnythingBut(others), it) | (it, Matcher::AnythingBut(others)) => {
            others.iter().any(|other| covers(other, it))
        }
        (Matcher::Numeric(one), Matcher::Numeric(other)) => is_below(one, other) || is_below(other, one),
        (Matcher::Cidr(one), Matcher::Cidr(other)) => !one.contains(other.address) && !other.contains(one.address),
        (Matcher::Cidr(block), Matcher::Address(it)) | (Matcher::Address(it), Matcher::Cidr(block)) => {
            !block.contains(*it)
        }
        (Matcher::Address(one), Matcher::Address(other)) => one != other,
        _ => is_string_matcher(one) != is_string_matcher(other) || clash(one, other),
    }
}

/// Whether the matchers together accept every value of every type.
pub fn accept_every_value(matchers: &[Matcher]) -> bool {
    let beside = |at: usize, excepted: &Matcher| {
        matchers.iter().enumerate().any(|(place, matcher)| place != at && covers(matcher, excepted))
    };
    matchers.iter().enumerate().any(|(at, matcher)| match matcher {
        Matcher::Exists(exists) => *exists,
        Matcher::AnythingBut(others) => others.iter().all(|other| beside(at, other)),
        _ => false,
    })
}

/// Returns each redundant item with an item that covers it. All redundant items can be removed together.
pub fn covered<T: Copy>(all: &[T], covers: impl Fn(T, T) -> bool) -> Vec<(T, T)> {
    let (mut left, mut found) = (vec![true; all.len()], Vec::new());
    // Iterate backwards, so that the first of two equivalent items is kept. A removed item must not cover another one:
    // `covers` misses some cases, so three items could cover each other in a cycle.
    for (at, narrow) in all.iter().enumerate().rev() {
        let mut others = all.iter().enumerate().filter(|(other, _)| *other != at && left[*other]);
        if let Some((_, wide)) = others.find(|(_, wide)| covers(**wide, *narrow)) {
            found.push((*narrow, *wide));
            left[at] = false;
        }
    }
    found.reverse();
    found
}

/// Whether the matcher accepts every string, including the empty one.
pub fn accepts_every_string(matcher: &Matcher) -> bool {
    match matcher {
        Matcher::Exists(exists) => *exists,
        matcher => WildcardForm::of(matcher)
            .is_some_and(|form| form.pieces.len() > 1 && form.pieces.iter().all(|it| it.is_empty())),
    }
}

/// Returns the accepted value, if the matcher accepts exactly one.
fn single_value(matcher: &Matcher) -> Option<Value> {
    Some(match matcher {
        Matcher::Null => Value::Null,
        Matcher::Boolean(value) => Value::Boolean(*value),
        Matcher::Number(number) => Value::Number(number.clone()),
        Matcher::String(text) => Value::String(text.clone()),
        Matcher::Wildcard(pieces) => match &pieces[..] {
            [whole] => Value::String(whole.clone()),
            _ => return None,
        },
        _ => return None,
    })
}

/// Whether the matcher accepts only strings.
pub fn is_string_matcher(matcher: &Matcher) -> bool {
    matches!(matcher, Matcher::Address(_) | Matcher::Cidr(_)) || WildcardForm::of(matcher).is_some()
}

/// A string matcher expressed as a wildcard.
pub struct WildcardForm<'m> {
    /// The literal pieces between the stars.
    pub pieces: Vec<&'m [u8]>,
    /// Whether case is ignored.
    pub folded: bool,
}

impl<'m> WildcardForm<'m> {
    /// Converts a matcher. Returns `None` for non-strings and for addresses, which have many notations.
    pub fn of(matcher: &'m Matcher) -> Option<Self> {
        let (pieces, folded): (Vec<&'m [u8]>, _) = match matcher {
            Matcher::String(text) => (vec![&**text], false),
            Matcher::Prefix(text) => (vec![&**text, NOTHING], false),
            Matcher::Suffix(text) => (vec![NOTHING, &**text], false),
            Matcher::Wildcard(pieces) => (pieces.iter().map(|piece| &**piece).collect(), false),
            Matcher::EqualsIgnoreCase(text) => (vec![&**text], true),
            Matcher::PrefixIgnoreCase(text) => (vec![&**text, NOTHING], true),
            Matcher::SuffixIgnoreCase(text) => (vec![NOTHING, &**text], true),
            _ => return None,
        };
        Some(Self { pieces, folded })
    }

    /// Whether ASCII case folding is enough to compare the pieces.
    pub fn is_plain(&self) -> bool {
        !self.folded || self.pieces.iter().all(|piece| piece.is_ascii())
    }
}

/// Returns the pieces of both forms, in lower case if either ignores case. Returns `None` if that needs non-ASCII case
/// folding.
fn comparable_pieces(one: &WildcardForm<'_>, other: &WildcardForm<'_>) -> Option<(Vec<Text>, Vec<Text>)> {
    let folded = one.folded || other.folded;
    let pieces = |form: &WildcardForm<'_>| -> Vec<Text> {
        let lower = |piece: &&[u8]| if folded { piece.to_ascii_lowercase().into() } else { Text::from(*piece) };
        form.pieces.iter().map(lower).collect()
    };
    (one.is_plain() && other.is_plain()).then(|| (pieces(one), pieces(other)))
}

/// Whether every string that matches `narrow` also matches `wide`.
fn includes(wide: &Matcher, narrow: &Matcher) -> bool {
    let (Some(wide), Some(narrow)) = (WildcardForm::of(wide), WildcardForm::of(narrow)) else { return false };
    if narrow.folded && !wide.folded {
        return false;
    }
    let Some((wide, narrow)) = comparable_pieces(&wide, &narrow) else { return false };
    if let [whole] = &narrow[..] {
        return wildcard::matches(&wide, whole);
    }
    let [first, inner @ .., last] = &wide[..] else { return false };
    // A star in `narrow` matches anything, so no piece of `wide` may span it.
    let mut left: Vec<&[u8]> = narrow.iter().map(|piece| &**piece).collect();
    let end = left.len() - 1;
    let (Some(begun), Some(ended)) = (left[0].strip_prefix(&**first), left[end].strip_suffix(&**last)) else {
        return false;
    };
    (left[0], left[end]) = (begun, ended);
    let mut at = 0;
    inner.iter().all(|piece| {
        while let Some(text) = left.get(at) {
            if let Some(place) = find_piece(text, piece) {
                left[at] = &text[place + piece.len()..];
                return true;
            }
            at += 1;
        }
        false
    })
}

fn find_piece(text: &[u8], piece: &[u8]) -> Option<usize> {
    (0..=text.len().checked_sub(piece.len())?).find(|at| text[*at..].starts_with(piece))
}

/// Whether the matchers have conflicting prefixes or suffixes.
fn clash(one: &Matcher, other: &Matcher) -> bool {
    let (Some(one), Some(other)) = (WildcardForm::of(one), WildcardForm::of(other)) else { return false };
    let Some((one, other)) = comparable_pieces(&one, &other) else { return false };
    let differ = |pair: (&u8, &u8)| pair.0 != pair.1;
    let ends = |pieces: &[Text]| Some((pieces.first()?.clone(), pieces.last()?.clone()));
    let (Some((first, last)), Some((other_first, other_last))) = (ends(&one), ends(&other)) else { return false };
    first.iter().zip(&other_first[..]).any(differ) || last.iter().rev().zip(other_last.iter().rev()).any(differ)
}

fn contains(wide: &Range, narrow: &Range) -> bool {
    // If the narrow range includes a bound, the wide range must include it too.
    let reaches = |inside: bool, same: bool, wide: bool, narrow: bool| inside || (same && (wide || !narrow));
    let bottom = wide.bottom.is_none_or(|(bound, wide)| {
        narrow.bottom.is_some_and(|(value, narrow)| reaches(value > bound, value == bound, wide, narrow))
    });
    let top = wide.top.is_none_or(|(bound, wide)| {
        narrow.top.is_some_and(|(value, narrow)| reaches(value < bound, value == bound, wide, narrow))
    });
    bottom && top
}

/// Whether all of `one` is less than all of `other`.
fn is_below(one: &Range, other: &Range) -> bool {
    match (one.top, other.bottom) {
        (Some((top, last)), Some((bottom, first))) => top < bottom || (top == bottom && !(last && first)),
        _ => false,
    }
}
