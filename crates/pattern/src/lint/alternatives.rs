//! Compares the `$or` alternatives of a pattern with each other.

use crate::ast::{Conjunction, Matcher, Path};
use crate::lint::cover;
use crate::lint::envelope::{self, FieldSchema, MatchExtent};

/// Whether `wide` matches every bus event that `narrow` matches. Returns false if unsure.
pub fn covers(wide: &Conjunction, narrow: &Conjunction) -> bool {
    wide.iter().all(|(path, wide)| match narrow.get(path) {
        Some(narrow) => {
            narrow == wide || narrow.iter().all(|narrow| wide.iter().any(|wide| cover::covers(wide, narrow)))
        }
        // Applies only to fields outside arrays, which cannot conflict with other fields.
        None => {
            matches!(FieldSchema::of(path), FieldSchema::Text(_) | FieldSchema::OptionalText | FieldSchema::Nothing)
                && FieldSchema::of(path).share(wide) == MatchExtent::All
        }
    })
}

/// Returns each redundant alternative with an alternative that covers it. Skips alternatives that match nothing.
pub fn covered(alternatives: &[Conjunction]) -> Vec<(&Conjunction, &Conjunction)> {
    let live: Vec<&Conjunction> = alternatives.iter().filter(|it| envelope::share(it) != MatchExtent::None).collect();
    cover::covered(&live, covers)
}

/// Returns the fields of `one` that are missing or different in `other`.
pub fn differing<'p>(one: &'p Conjunction, other: &Conjunction) -> Vec<(&'p Path, &'p [Matcher])> {
    let own = one.iter().filter(|(path, matchers)| other.get(*path) != Some(*matchers));
    own.map(|(path, matchers)| (path, &matchers[..])).collect()
}
