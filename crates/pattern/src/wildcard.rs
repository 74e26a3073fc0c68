//! Parses and matches the `wildcard` operator.

use crate::ast::Text;
use crate::error::{Excess, Invalid};
use crate::event::characters;
use crate::limits::WILDCARD_LIMIT_REPEATS;

/// Splits a wildcard at its stars. `\*` and `\\` are a literal star and backslash.
pub fn read(text: &[u8]) -> Result<Vec<Text>, Invalid> {
    let mut pieces = Vec::new();
    let mut piece = Vec::new();
    let mut after_star = false;
    let mut characters = characters(text).enumerate();
    while let Some((at, character)) = characters.next() {
        match character {
            b"*" if after_star => return Err(Invalid::WildcardPair { at }),
            b"*" => pieces.push(std::mem::take(&mut piece).into_boxed_slice()),
            b"\\" => match characters.next() {
                Some((_, escaped @ (b"*" | b"\\"))) => piece.extend_from_slice(escaped),
                _ => return Err(Invalid::WildcardEscape { at }),
            },
            other => piece.extend_from_slice(other),
        }
        after_star = character == b"*";
    }
    pieces.push(piece.into_boxed_slice());
    match repeats(&pieces) {
        found if found > WILDCARD_LIMIT_REPEATS => Err(Invalid::Complex(Excess {
            // The pattern parser fills in the field.
            field: String::new(),
            what: "stars followed by the same character in one wildcard",
            found,
            limit: WILDCARD_LIMIT_REPEATS,
        })),
        _ => Ok(pieces),
    }
}

// EventBridge has an undocumented limit on the simultaneous states of its automaton. Stars followed by the same
// character increase that number. The only rejection we have recorded has five of them.
fn repeats(pieces: &[Text]) -> usize {
    let mut repeats = [0; 256];
    for first in pieces.iter().skip(1).filter_map(|piece| piece.first()) {
        repeats[usize::from(*first)] += 1;
    }
    repeats.into_iter().max().unwrap_or_default()
}

/// Whether `value` matches the wildcard. Linear in practice: takes the earliest position for each piece, which is never
/// worse than a later one.
pub fn matches(pieces: &[Text], value: &[u8]) -> bool {
    let Some((first, rest)) = pieces.split_first() else { return false };
    let Some((last, middle)) = rest.split_last() else { return **first == *value };
    let Some(mut left) = value.strip_prefix(&**first) else { return false };
    for piece in middle {
        if piece.is_empty() {
            continue;
        }
        match left.windows(piece.len()).position(|window| window == &**piece) {
            Some(place) => left = &left[place + piece.len()..],
            None => return false,
        }
    }
    left.ends_with(last)
}
