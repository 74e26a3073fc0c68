//! Finds the one field that keeps an event from matching, and the values of the fields that a pattern tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::ast::{Conjunction, Path, Pattern, Text};
use crate::event::Event;
use crate::explain::{self, Mismatch};

/// Later alternatives are not searched for near misses.
const ALTERNATIVES_MAX_COUNT: usize = 32;
/// The values of later fields are not shown.
const FIELDS_MAX_COUNT: usize = 16;

/// A pattern, split into its fields.
#[derive(Debug)]
pub struct PatternFields {
    /// Each alternative as a whole, and as one pattern per field.
    alternatives: Vec<(Pattern, Vec<Pattern>)>,
    paths: BTreeSet<Path>,
}

impl PatternFields {
    /// Splits a pattern.
    #[must_use]
    pub fn of(pattern: &Pattern) -> Self {
        let only = |conjunction: Conjunction| Pattern { alternatives: vec![conjunction] };
        let split = |all: &Conjunction| {
            let fields = all.iter().map(|(path, matchers)| only(Conjunction::from([(path.clone(), matchers.clone())])));
            (only(all.clone()), fields.collect::<Vec<_>>())
        };
        let tested: BTreeSet<&Path> = pattern.alternatives.iter().flat_map(BTreeMap::keys).collect();
        let always = ["source", "detail-type"].map(|name| vec![Text::from(name.as_bytes())]);
        Self {
            alternatives: pattern.alternatives.iter().take(ALTERNATIVES_MAX_COUNT).map(split).collect(),
            paths: tested.into_iter().take(FIELDS_MAX_COUNT).cloned().chain(always).collect(),
        }
    }

    /// For an event that does not match, returns the mismatch of the first alternative in which only one field fails.
    #[must_use]
    pub fn near_miss(&self, event: &Event) -> Option<Mismatch> {
        self.alternatives.iter().find_map(|(whole, fields)| {
            let mut failing = fields.iter().filter(|field| !matches!(field.matches(event), Ok(true)));
            // If each field matches by itself, they match in different elements of an array.
            let first = failing.next().unwrap_or(whole);
            if failing.next().is_some() { None } else { first_mismatch(first, event) }
        })
    }

    /// Returns the event's values for `source`, `detail-type` and the pattern's fields, by path.
    #[must_use]
    pub fn values(&self, event: &Event) -> BTreeMap<String, String> {
        let present = self.paths.iter().filter(|path| !event.at(path).is_empty());
        present.map(|path| (explain::joined(path), explain::values(event.at(path)).to_string())).collect()
    }
}

/// Returns a field that fails, or `None` if the event matches or the match cannot be evaluated.
#[must_use]
pub fn first_mismatch(pattern: &Pattern, event: &Event) -> Option<Mismatch> {
    explain::explain(pattern, event).ok()??.mismatches.into_iter().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_miss_fails_in_exactly_one_field() {
        let (both, either) = (r#"{"a":[1],"b":[2]}"#, r#"{"$or":[{"a":[1],"b":[2]},{"c":[3],"d":[4]}]}"#);
        for (pattern, event, expected) in [
            (both, r#"{"a":1,"b":3}"#, Some("b")),
            (both, r#"{"b":2}"#, Some("a")),
            (both, r#"{"a":0,"b":0}"#, None),
            (either, r#"{"c":3}"#, Some("d")),
            (either, "{}", None),
            (r#"{"x":{"a":[1],"b":[2]}}"#, r#"{"x":[{"a":1,"b":0},{"a":0,"b":2}]}"#, Some("x.b")),
        ] {
            let found = PatternFields::of(&Pattern::parse(pattern).unwrap()).near_miss(&Event::parse(event).unwrap());
            assert_eq!(found.map(|it| it.path).as_deref(), expected, "{pattern} {event}");
        }
    }

    #[test]
    fn values_are_those_of_the_tested_fields_and_the_source() {
        let fields = PatternFields::of(&Pattern::parse(r#"{"detail":{"a":[1],"absent":[1]}}"#).unwrap());
        let values = fields.values(&Event::parse(r#"{"source":"shop","detail":{"a":[2,3],"card":"4111"}}"#).unwrap());
        assert_eq!(format!("{values:?}"), r#"{"detail.a": "2, 3", "source": "\"shop\""}"#);
    }
}
