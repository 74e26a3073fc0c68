//! Measures how far an event is from matching a pattern, to find the closest of many patterns.

use std::cmp::Reverse;

use crate::ast::{Conjunction, Matcher, Pattern};
use crate::error::TooManyCombinations;
use crate::evaluate::accepts;
use crate::event::{Event, Leaf, Value};
use crate::explain::{Mismatch, explain, mismatch};

/// From this likeness on, a string looks like a misspelling of another.
const TYPO_PERCENT: usize = 60;
/// The most bytes that a misspelling changes. Without this limit, all names with a long common prefix would be alike.
const TYPO_MAX_BYTES: usize = 2;

/// How an event fares with the fields of a pattern's closest alternative, each taken alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Distance {
    /// The fields that fail. The pattern may fail with zero too, if its fields match in different array elements.
    pub failed: usize,
    /// The fields that match.
    pub passed: usize,
    /// The lowest likeness of a failing field's string to an expected one, in percent.
    likeness: usize,
    alternative: usize,
}

impl Distance {
    /// Whether every failing field has nearly the expected string.
    #[must_use]
    pub const fn is_typo(self) -> bool {
        self.likeness >= TYPO_PERCENT
    }

    /// Whether the pattern may have been meant for the event.
    #[must_use]
    pub const fn is_near(self) -> bool {
        self.is_typo() || self.failed <= self.passed
    }

    /// A key that sorts the closest first.
    #[must_use]
    pub const fn rank(self) -> (bool, usize, bool, Reverse<(usize, usize)>) {
        (!self.is_near(), self.failed, !self.is_typo(), Reverse((self.passed, self.likeness)))
    }
}

/// Measures the distance, and takes its cost from `budget`, in comparisons of short values. Returns `None` if the
/// budget does not suffice.
pub fn distance(pattern: &Pattern, event: &Event, budget: &mut usize) -> Option<Distance> {
    let mut closest: Option<Distance> = None;
    for (alternative, fields) in pattern.alternatives.iter().enumerate() {
        let mut it = Distance { failed: 0, passed: 0, likeness: 100, alternative };
        for (path, matchers) in fields {
            let leaves = event.at(path);
            let size = leaves.iter().map(|leaf| 1 + text(leaf).map_or(0, <[u8]>::len) / 64).sum::<usize>();
            *budget = budget.checked_sub(path.len() + size.saturating_mul(matchers.len()))?;
            if passes(matchers, leaves) {
                it.passed += 1;
            } else {
                it.failed += 1;
                it.likeness = it.likeness.min(best_likeness(matchers, leaves));
            }
        }
        closest = closest.filter(|closest| closest.rank() <= it.rank()).or(Some(it));
    }
    closest
}

/// Returns up to `limit` failing fields of the alternative that `distance` is about; none if the pattern matches.
///
/// # Errors
/// Fails in the same cases as [`Pattern::matches`].
pub fn mismatches(
    pattern: &Pattern,
    event: &Event,
    distance: Distance,
    limit: usize,
) -> Result<Vec<Mismatch>, TooManyCombinations> {
    if distance.failed == 0 {
        let all = explain(pattern, event)?.map(|why| why.mismatches).unwrap_or_default();
        return Ok(all.into_iter().take(limit).collect());
    }
    let fields = pattern.alternatives.get(distance.alternative).into_iter().flat_map(Conjunction::iter);
    let failing = fields.filter(|(path, matchers)| !passes(matchers, event.at(path)));
    failing.take(limit).map(|(path, matchers)| mismatch(path, matchers, event)).collect()
}

fn passes(matchers: &[Matcher], leaves: &[Leaf]) -> bool {
    if leaves.is_empty() {
        return matchers.contains(&Matcher::Exists(false));
    }
    leaves.iter().any(|leaf| matchers.iter().any(|matcher| accepts(matcher, &leaf.value)))
}

fn text(leaf: &Leaf) -> Option<&[u8]> {
    match &leaf.value {
        Value::String(text) => Some(&text[..]),
        _ => None,
    }
}

fn best_likeness(matchers: &[Matcher], leaves: &[Leaf]) -> usize {
    let of = |matcher: &Matcher, found: &[u8]| match matcher {
        Matcher::String(expected) | Matcher::EqualsIgnoreCase(expected) => likeness(expected, found),
        Matcher::Prefix(expected) => likeness(expected, found.get(..expected.len()).unwrap_or(found)),
        _ => 0,
    };
    let found = leaves.iter().filter_map(text);
    found.flat_map(|found| matchers.iter().map(move |matcher| of(matcher, found))).max().unwrap_or(0)
}

/// The share of the longer string that both have at their start or end, ignoring case. It reaches
/// [`TYPO_PERCENT`] only if they differ in one short part.
fn likeness(one: &[u8], other: &[u8]) -> usize {
    let is_same = |(one, other): &(&u8, &u8)| one.eq_ignore_ascii_case(other);
    let start = one.iter().zip(other).take_while(is_same).count();
    let end = one[start..].iter().rev().zip(other[start..].iter().rev()).take_while(is_same).count();
    let (shared, length) = (start + end, one.len().max(other.len()));
    let percent = shared * 100 / length.max(1);
    if length - shared > TYPO_MAX_BYTES { percent.min(TYPO_PERCENT - 1) } else { percent }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENT: &str = r#"{"source":"shop.orders","detail":{"sum":5,"items":[{"a":1},{"b":2}]}}"#;

    #[test]
    fn patterns_sort_by_closeness_and_name_their_failing_fields() {
        let rows = [
            (r#"{"source":["shop.orders"],"gone":[{"exists":false}]}"#, true, ""),
            (r#"{"detail":{"items":{"a":[1],"b":[2]}}}"#, true, "detail.items.b"),
            (r#"{"source":["Shop.Orders"]}"#, true, "source"),
            (r#"{"$or":[{"x":[1],"y":[1]},{"source":["shop.ordrs"]}]}"#, true, "source"),
            (r#"{"source":["shop.orders"],"detail":{"sum":[{"numeric":[">",9]}]}}"#, true, "detail.sum"),
            (r#"{"source":["billing"]}"#, false, "source"),
            (r#"{"source":["billing"],"detail":{"sum":[6]}}"#, false, "detail.sum source"),
        ];
        let (event, mut ranks) = (Event::parse(EVENT).unwrap(), Vec::new());
        for (text, is_near, paths) in rows {
            let pattern = Pattern::parse(text).unwrap();
            let it = distance(&pattern, &event, &mut 100).unwrap();
            let failing: Vec<_> = mismatches(&pattern, &event, it, 9).unwrap().into_iter().map(|it| it.path).collect();
            assert_eq!((it.is_near(), failing.join(" ").as_str()), (is_near, paths), "{text}");
            assert_eq!(distance(&pattern, &event, &mut 1), None, "{text}");
            ranks.push(it.rank());
        }
        assert!(ranks.is_sorted(), "{ranks:?}");
    }

    #[test]
    fn a_typo_is_one_short_difference() {
        let rows = [
            ("paid", "payed", true),
            ("com.example.orders", "com.example.odrers", true),
            ("com.example.orders", "com.example.users", false),
            ("v1", "v2", false),
        ];
        for (one, other, is_typo) in rows {
            assert_eq!(likeness(one.as_bytes(), other.as_bytes()) >= TYPO_PERCENT, is_typo, "{one} {other}");
        }
    }
}
