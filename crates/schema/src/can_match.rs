//! Finds out why a rule's pattern matches no event that a set of schemas describes. In doubt, it finds nothing.
//!
//! In: a pattern, and the texts of schemas.
//! Out: the field that cannot match, and what the closest schema has instead.
//! Never: a reason that comes from an unfinished search.

mod field;

use std::cell::OnceCell;
use std::fmt;

use bascule_pattern::Pattern;
use bascule_pattern::ast::{Conjunction, Matcher, Text};
use bascule_pattern::{evaluate, event};
use serde_json::Value;

use crate::cases::{Budget, Document, VISIT_STEPS, shorten};
use crate::schema::read_document;
use crate::{Describes, Format};

/// Reading a schema is charged to the budget, which so allows about 100 small schemas, or 4 of the largest.
const READ_STEPS: usize = 50_000;
const READ_STEPS_PER_BYTE: usize = 20;
/// Longer names get no suggestion.
const SUGGESTION_LIMIT_BYTES: usize = 128;

/// A schema that events on the rule's bus may follow. It is read only if the pattern asks for its events.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    /// Its name in messages.
    pub name: &'a str,
    /// The source of its events, if known.
    pub source: Option<&'a str>,
    /// The detail type of its events, if known.
    pub detail_type: Option<&'a str>,
    /// Its format.
    pub format: Format,
    /// Its text.
    pub content: &'a str,
}

/// Why a pattern does not match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// The index of the candidate that comes closest.
    pub candidate: usize,
    /// The pattern's field, its keys joined by `.`.
    pub path: String,
    /// What the candidate has instead.
    pub message: String,
    /// Whether nothing but the lack of other candidates suggests that the pattern is meant for this one.
    pub is_guess: bool,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "`{}`: {}", self.path, self.message)
    }
}

/// Checks a pattern against the schemas for its source and detail type, in a bounded number of steps. A field that a
/// schema does not list counts as absent, unless the schema provides for other fields.
///
/// It finds fields that a schema does not list, values of the wrong type or outside an `enum`, and unknown detail types
/// of a known source. A source that no schema names is reported only for a likely mistake: it is nearly a known source,
/// or the pattern nearly fits a schema that names none.
///
/// # Errors
/// Fails if no alternative of the pattern can match, with the reason for the first.
pub fn can_match(candidates: &[Candidate<'_>], pattern: &Pattern) -> Result<(), Mismatch> {
    let documents = candidates.iter().map(|_| OnceCell::new()).collect();
    let search = Search { candidates, documents, budget: Budget::new() };
    let all: Option<Vec<Mismatch>> = pattern.alternatives.iter().map(|fields| search.mismatch(fields)).collect();
    all.filter(|_| !search.budget.is_used_up()).and_then(|all| all.into_iter().next()).map_or(Ok(()), Err)
}

struct Search<'a> {
    candidates: &'a [Candidate<'a>],
    documents: Vec<OnceCell<Option<(Value, Describes)>>>,
    budget: Budget,
}

impl Search<'_> {
    fn mismatch(&self, fields: &Conjunction) -> Option<Mismatch> {
        let mut left: Vec<usize> = (0..self.candidates.len()).collect();
        // Whether the pattern names events of these candidates, and whether it names others.
        let (mut is_named, mut is_other) = (false, false);
        for path in ["source", "detail-type"] {
            let Some(matchers) = fields.get(&[Text::from(path.as_bytes())][..]) else { continue };
            self.budget.spend(left.len() * matchers.len() * VISIT_STEPS).then_some(())?;
            let value = |index: usize| match path {
                "source" => self.candidates[index].source,
                _ => self.candidates[index].detail_type,
            };
            let known: Vec<(usize, &str)> = left.iter().filter_map(|index| Some((*index, value(*index)?))).collect();
            let mut exact = matchers.iter().filter_map(|matcher| match matcher {
                Matcher::String(text) => std::str::from_utf8(text).ok(),
                _ => None,
            });
            let unknown = exact.find(|wanted| known.iter().all(|(_, value)| value != wanted));
            let is_wanted = |text: &str| accepts(matchers, &event::Value::String(text.as_bytes().into()));
            if known.iter().any(|(_, value)| is_wanted(value)) {
                unknown.is_none().then_some(())?;
                left.retain(|index| value(*index).map_or(is_named, is_wanted));
                is_named = true;
                continue;
            }
            let near = unknown.and_then(|wanted| closest(&self.budget, wanted, known.iter().copied()));
            left.retain(|index| value(*index).is_none());
            if let Some((candidate, value)) = near.or(known.first().copied().filter(|_| is_named && left.is_empty())) {
                let (name, value) = (self.candidates[candidate].name, shorten(value));
                let message = format!("no schema has a value that matches; schema `{name}` has `{value}`");
                return Some(Mismatch { candidate, path: path.to_owned(), message, is_guess: false });
            }
            is_other |= !is_named;
        }
        let all: Vec<(Mismatch, bool)> =
            left.into_iter().map(|index| self.check(index, fields)).collect::<Option<_>>()?;
        let (closest, is_near) = all.into_iter().min_by_key(|(_, is_near)| !is_near)?;
        (is_near || is_named || !is_other).then_some(Mismatch { is_guess: !is_near && !is_named, ..closest })
    }

    /// Returns the first field that a candidate cannot match, and whether it has that field or one of a similar name.
    fn check(&self, index: usize, fields: &Conjunction) -> Option<(Mismatch, bool)> {
        let Candidate { name, format, content, .. } = self.candidates[index];
        let read = || {
            self.budget.spend(READ_STEPS).then_some(())?;
            let (document, describes) = read_document(format, content).ok()?;
            self.budget.spend(READ_STEPS_PER_BYTE * content.len().max(document.to_string().len()));
            Some((document, describes))
        };
        let (root, describes) = self.documents[index].get_or_init(read).as_ref()?;
        self.budget.spend(fields.len() * VISIT_STEPS).then_some(())?;
        let document = Document { root, budget: &self.budget };
        fields.iter().find_map(|(path, matchers)| {
            let keys: Vec<&str> = path.iter().map(|key| std::str::from_utf8(key).ok()).collect::<Option<_>>()?;
            let (problem, is_near) = field::problem(document, *describes, &keys, matchers)?;
            let message = format!("schema `{name}` {problem}");
            Some((Mismatch { candidate: index, path: shorten(&keys.join(".")), message, is_guess: false }, is_near))
        })
    }
}

fn accepts(matchers: &[Matcher], value: &event::Value) -> bool {
    matchers.iter().any(|matcher| evaluate::accepts(matcher, value))
}

/// Returns the name that `wanted` is most likely a misspelling of.
fn closest<'n, T>(budget: &Budget, wanted: &str, names: impl Iterator<Item = (T, &'n str)>) -> Option<(T, &'n str)> {
    let plain = |name: &str| name.to_lowercase().replace(['_', '-', ' '], "");
    let (is_short, wanted) = (wanted.len() <= SUGGESTION_LIMIT_BYTES, plain(wanted));
    let allowed = (wanted.len() / 4).min(2);
    let names = names.filter(|(_, name)| is_short && name.len() <= SUGGESTION_LIMIT_BYTES);
    let names = names.take_while(|(_, name)| budget.spend(VISIT_STEPS + name.len() * wanted.len() / 4));
    let distances = names.map(|it| (strsim::osa_distance(&wanted, &plain(it.1)), it));
    distances.filter(|(distance, _)| *distance <= allowed).min_by_key(|(distance, _)| *distance).map(|(_, it)| it)
}

#[cfg(test)]
mod tests;
