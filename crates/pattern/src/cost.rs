//! Estimates a pattern's worst-case cost: its memory and its comparisons per event value.

use std::collections::BTreeMap;

use crate::ast::{Conjunction, Matcher, Path, Text};
use crate::error::Excess;
use crate::explain;
use crate::limits::FIELD_LIMIT_COMPARISONS;
use crate::number::Number;

/// Approximate allocator overhead per allocation.
const PIECE_BYTES: usize = 16;

/// Estimates the memory that one field uses in one alternative.
pub fn bytes(path: &Path, matchers: &[Matcher]) -> usize {
    path.iter().map(text).sum::<usize>() + matchers.iter().map(matcher).sum::<usize>()
}

fn text(text: &Text) -> usize {
    size_of::<Text>() + text.len() + PIECE_BYTES
}

fn matcher(matcher: &Matcher) -> usize {
    size_of::<Matcher>()
        + match matcher {
            Matcher::String(it)
            | Matcher::Prefix(it)
            | Matcher::Suffix(it)
            | Matcher::EqualsIgnoreCase(it)
            | Matcher::PrefixIgnoreCase(it)
            | Matcher::SuffixIgnoreCase(it) => text(it),
            Matcher::Wildcard(pieces) => pieces.iter().map(text).sum(),
            // `anything-but` cannot be nested, so this recurses only once.
            Matcher::AnythingBut(others) => others.iter().map(self::matcher).sum(),
            _ => 0,
        }
}

/// Limits the comparisons per value, because an event may have hundreds of thousands of values.
///
/// A matcher list is evaluated once per value, however many alternatives use it. If fields may share an array, each
/// alternative checks their values again to find values from the same element.
///
/// # Errors
/// Fails with [`Excess`] for the first field that exceeds the limit.
pub fn check(alternatives: &[Conjunction]) -> Result<(), Excess> {
    let mut joined: BTreeMap<&Path, usize> = BTreeMap::new();
    for alternative in alternatives {
        let fields: Vec<(&Path, &Vec<Matcher>)> = alternative.iter().collect();
        // Paths with a common prefix are adjacent.
        let pairs = || fields.windows(2).map(|pair| may_share_an_array(pair[0].0, pair[1].0));
        let (before, behind) = (std::iter::once(false).chain(pairs()), pairs().chain([false]));
        for ((path, matchers), (before, behind)) in fields.iter().zip(before.zip(behind)) {
            if before || behind {
                *joined.entry(path).or_default() += comparisons(matchers);
            }
        }
    }
    for (path, lists) in lists(alternatives) {
        let alone: usize = lists.iter().map(|matchers| comparisons(matchers)).sum();
        let found = alone + joined.get(path).copied().unwrap_or_default();
        if found > FIELD_LIMIT_COMPARISONS {
            let what = "comparisons per value across all `$or` combinations";
            return Err(Excess { field: explain::joined(path), what, found, limit: FIELD_LIMIT_COMPARISONS });
        }
    }
    Ok(())
}

/// Returns the distinct matcher lists of each field across all alternatives.
pub fn lists(alternatives: &[Conjunction]) -> BTreeMap<&Path, Vec<&[Matcher]>> {
    let mut all: BTreeMap<&Path, Vec<&[Matcher]>> = BTreeMap::new();
    for (path, matchers) in alternatives.iter().flatten() {
        let known = all.entry(path).or_default();
        if !known.contains(&&matchers[..]) {
            known.push(matchers);
        }
    }
    all
}

/// Whether the fields share a parent object that could be an array element. `detail` is never an array element.
fn may_share_an_array(one: &Path, other: &Path) -> bool {
    let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    common > usize::from(one.first().is_some_and(|first| **first == *b"detail"))
}

/// Returns the cost of rejecting a value, in units of one prefix comparison. All exact strings and numbers together
/// cost one lookup.
fn comparisons(matchers: &[Matcher]) -> usize {
    let exact = |matcher: &Matcher| matches!(matcher, Matcher::String(_) | Matcher::Number(Number::Double(_)));
    let one = |matcher: &Matcher| match matcher {
        // Needs a substring search.
        Matcher::Wildcard(pieces) if pieces.len() > 2 => 2,
        // `anything-but` cannot be nested, so this recurses only once.
        Matcher::AnythingBut(others) => comparisons(others),
        _ => 1,
    };
    usize::from(matchers.iter().any(exact)) + matchers.iter().filter(|matcher| !exact(matcher)).map(one).sum::<usize>()
}

#[cfg(test)]
mod tests;
