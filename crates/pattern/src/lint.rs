//! What a pattern says that its writer hardly means: conditions that hold never or always, that add nothing, and that cost much.
//!
//! In: the text of a pattern, for events of a bus.
//! Out: findings, each with a code that never changes, the field, and a sentence that says what happens and what to do.
//! Never: an error or a warning that is not certain; what is a guess is a hint.

use crate::ast::{Conjunction, Matcher, Path, Pattern, Text};
use crate::cost;
use crate::error::Invalid;
use crate::explain;
use crate::limits::{COMBINATIONS_USUAL_COUNT, PATTERN_USUAL_CHARS};
use crate::lint::envelope::{Place, Share};
use crate::parse;

mod alternatives;
mod code;
mod cover;
mod envelope;
mod field;
mod syntax;

pub use code::{Code, Severity};

/// Something that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What it is about.
    pub code: Code,
    /// The field, its keys joined by `.`; empty for the pattern as a whole.
    pub path: String,
    /// What happens, and what to do.
    pub message: String,
}

/// What is found in a pattern, the worst first.
///
/// # Errors
/// [`Invalid`], if it is none.
pub fn lint(text: &str) -> Result<Vec<Finding>, Invalid> {
    let (pattern, replaced) = parse::whole(text)?;
    let mut findings = Findings::default();
    for path in &replaced {
        let message = "a condition on it stands again, in `$or` or behind this one, and takes the place of the earlier; \
            say all of it in one list, or repeat in `$or` what is to hold as well";
        findings.add(Code::FieldReplaced, path, message);
    }
    syntax::check(text, &mut findings);
    let chars = text.chars().count();
    if chars > PATTERN_USUAL_CHARS {
        let message = format!(
            "it has {chars} characters, and a rule may have {PATTERN_USUAL_CHARS} unless the quota was raised; make it shorter or two rules"
        );
        findings.add(Code::PatternLong, &[], message);
    }
    let shares: Vec<Share> = pattern.alternatives.iter().map(envelope::share).collect();
    if shares.contains(&Share::All) {
        let message = "every event of the bus matches; if that is not meant, name what is wanted, such as a `source`";
        findings.add(Code::MatchesEverything, &[], message);
    } else {
        if shares.iter().all(|share| *share == Share::None) {
            let message = "no event of a bus can match; see the other findings for what to change";
            findings.add(Code::MatchesNothing, &[], message);
        }
        for (path, lists) in cost::lists(&pattern.alternatives) {
            lists.iter().for_each(|matchers| field::look(path, matchers, &mut findings));
        }
        combinations(&pattern, &shares, &mut findings);
    }
    findings.0.sort_by_key(|finding| std::cmp::Reverse(finding.code.severity()));
    Ok(findings.0)
}

/// Findings so far, each once.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, code: Code, path: &[Text], message: impl Into<String>) {
        let finding = Finding { code, path: explain::joined(path), message: message.into() };
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }
}

/// What is to say of alternatives as such.
fn combinations(pattern: &Pattern, shares: &[Share], findings: &mut Findings) {
    let live = || pattern.alternatives.iter().zip(shares).filter(|(_, share)| **share != Share::None);
    for (alternative, _) in live() {
        above(alternative, findings);
    }
    if live().any(|(alternative, _)| !alternative.iter().any(|(_, matchers)| matchers.iter().all(field::is_selective)))
    {
        let message = "nothing in it picks events out, so that the rule is looked at for each event of the bus; add a `source` or \
            `detail-type` by its text";
        findings.add(Code::NothingSelective, &[], message);
    }
    let count = pattern.alternatives.len();
    if count > COMBINATIONS_USUAL_COUNT {
        let message = format!(
            "`$or` makes {count} combinations, each matched by itself and not compared with the others here; values of one field are \
             shorter in its list, and two rules cost less than the product of their alternatives"
        );
        findings.add(Code::CombinationsMany, &[], message);
        return;
    }
    for (narrow, wide) in alternatives::covered(&pattern.alternatives) {
        let own = alternatives::differing(narrow, wide);
        let Some((path, _)) = own.first() else {
            findings.add(Code::AlternativeCovered, &[], "two alternatives of `$or` say the same; leave one out");
            continue;
        };
        let (own, other) = (told(&own), told(&alternatives::differing(wide, narrow)));
        let message = match other.is_empty() {
            true => format!(
                "an alternative of `$or` asks for {own} and for all that another asks for: it adds nothing; leave it out"
            ),
            false => format!(
                "the alternative of `$or` with {other} matches all that the one with {own} matches; leave the latter out"
            ),
        };
        findings.add(Code::AlternativeCovered, path, message);
    }
}

/// Some fields as a pattern spells them.
fn told(fields: &[(&Path, &[Matcher])]) -> String {
    let one =
        |(path, matchers): &(&Path, &[Matcher])| format!("`{}: {}`", explain::joined(path), explain::list(matchers));
    fields.iter().map(one).collect::<Vec<_>>().join(" and ")
}

/// Conditions on a field and on others below it: those below stand next in order.
fn above(alternative: &Conjunction, findings: &mut Findings) {
    for ((path, matchers), (next, _)) in alternative.iter().zip(alternative.iter().skip(1)) {
        if !next.starts_with(path) || Place::of(path) != Place::Anything {
            continue;
        }
        let below = explain::joined(next);
        let message = match matchers.contains(&Matcher::Exists(false)) {
            true => format!(
                "conditions are about values, and an object is none: this holds wherever `{below}` is there, and says nothing beside it; \
                 leave it out"
            ),
            false => format!(
                "it asks for a value, and `{below}` for an object in its place: hardly any event has both; keep the one that is meant"
            ),
        };
        findings.add(Code::ValueAboveFields, path, message);
    }
}

#[cfg(test)]
mod tests;
