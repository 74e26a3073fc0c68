//! Chooses the values to try for one variable: one for each combination of results that its checks can have.

use std::collections::BTreeSet;
use std::mem::discriminant;

use crate::analysis::answer::{Budget, Undecided};
use crate::analysis::example::{CallerType, Example};
use crate::analysis::goal::{self, Check};
use crate::analysis::operands::{self, Boundaries};
use crate::analysis::patterns::{self, Pattern, form};
use crate::analysis::space::Space;
use crate::analysis::variable::{Candidate, Variable};
use crate::truth::Truth;

/// An address for examples, the first of each family, and the first after the IPv4-mapped range.
const ADDRESSES: [&str; 4] = ["192.0.2.1", "0.0.0.0", "::", "::1:0:0:0"];
/// The end of the year 9999.
const LAST_TIME_MS: u64 = 253_402_300_799_999;

/// The values of one variable.
pub struct Candidates {
    /// Each value, with the result of each check.
    pub values: Vec<(Candidate, Vec<Truth>)>,
    /// For each check, whether it is covered: the values produce every possible combination of covered results.
    pub covered: Vec<bool>,
}

/// Returns the values of `variable`, which all `checks` compare. The rest of the request is taken from `base`.
pub fn candidates(
    space: &Space,
    base: &Example,
    variable: &Variable,
    checks: &[Check<'_>],
    budget: &mut Budget,
) -> Result<Candidates, Undecided> {
    let boundaries: Vec<Boundaries> = goal::metered(space, base, budget, |request| {
        checks.iter().map(|check| operands::boundaries(*check, request)).collect()
    })?;
    let (texts, covered) = match variable {
        Variable::Principal if !space.is_generic => (vec![base.principal.clone()], vec![true; checks.len()]),
        Variable::Time => times(&boundaries, base.now.0, base.now.0),
        Variable::IssueTime => times(&boundaries, base.issued.0, 0),
        _ if variable.is_key("aws:SourceIp") => addresses(&boundaries),
        _ => texts(space.forms(variable), &boundaries, budget)?,
    };
    let (mut values, mut seen) = (Vec::new(), BTreeSet::new());
    // Returns whether the value behaves differently from all earlier ones.
    let mut add = |candidate: Candidate| -> Result<bool, Undecided> {
        let mut example = base.clone();
        example.set(variable, &candidate);
        let results = goal::evaluate(space, &example, checks, budget)?;
        let list = candidate.values();
        let is_new = seen.insert((list.len().min(2), list.iter().all(String::is_empty), results.clone()));
        if is_new {
            values.push((candidate, results));
        }
        Ok(is_new)
    };
    if space.can_be_missing(variable) {
        add(Candidate::Values(Vec::new()))?;
    }
    let sessions = sessions(base, checks);
    let mut distinct = Vec::new();
    for text in texts {
        if *variable == Variable::Principal && base.caller == CallerType::Session {
            for session in &sessions {
                add(Candidate::Values(vec![text.clone(), session.clone()]))?;
            }
        } else if add(Candidate::one(text.clone()))? {
            distinct.push(text);
        }
    }
    if space.can_have_several(variable) {
        // Lists with equal results stay equal when both grow by the same value, so only new ones are extended.
        let mut lists: Vec<Vec<String>> = distinct.iter().map(|text| vec![text.clone()]).collect();
        while let Some(list) = lists.pop() {
            for text in &distinct {
                let longer: Vec<String> = list.iter().chain([text]).cloned().collect();
                if add(Candidate::Values(longer.clone()))? {
                    lists.push(longer);
                }
            }
        }
        add(Candidate::Ambiguous)?;
    }
    Ok(Candidates { values, covered })
}

/// Returns a session name that the checks do not list, and those that they do.
fn sessions(base: &Example, checks: &[Check<'_>]) -> Vec<String> {
    let named: BTreeSet<&str> = checks.iter().copied().flat_map(operands::session_names).collect();
    let mut other = base.session.clone();
    while named.contains(other.as_str()) {
        other.push('x');
    }
    [other].into_iter().chain(named.into_iter().map(str::to_owned)).collect()
}

/// Marks the checks that are of the same type as `kind`, or test only presence.
fn of_type(all: &[Boundaries], kind: &Boundaries) -> Vec<bool> {
    all.iter().map(|one| matches!(one, Boundaries::Presence) || discriminant(one) == discriminant(kind)).collect()
}

fn times(all: &[Boundaries], preferred: u64, earliest: u64) -> (Vec<String>, Vec<bool>) {
    let points = all.iter().flat_map(|one| match one {
        Boundaries::Times(times) => times.clone(),
        Boundaries::Numbers(seconds) => seconds.iter().map(|second| second.saturating_mul(1000)).collect(),
        _ => Vec::new(),
    });
    // `aws:EpochTime` changes only at whole seconds.
    let starts = points.filter_map(|ms| u64::try_from(ms).ok()).flat_map(|ms| [ms, ms - ms % 1000 + 1000, ms + 1]);
    let times = [preferred, earliest].into_iter().chain(starts.filter(|ms| (earliest..=LAST_TIME_MS).contains(ms)));
    let is_covered =
        |one: &Boundaries| matches!(one, Boundaries::Presence | Boundaries::Times(_) | Boundaries::Numbers(_));
    (times.map(|ms| ms.to_string()).collect(), all.iter().map(is_covered).collect())
}

fn addresses(all: &[Boundaries]) -> (Vec<String>, Vec<bool>) {
    let mut texts: Vec<String> = ADDRESSES.map(str::to_owned).into();
    for one in all {
        if let Boundaries::Addresses(starts) = one {
            texts.extend_from_slice(starts);
        }
    }
    (texts, of_type(all, &Boundaries::Addresses(Vec::new())))
}

fn texts(
    forms: Option<Vec<Pattern>>,
    all: &[Boundaries],
    budget: &mut Budget,
) -> Result<(Vec<String>, Vec<bool>), Undecided> {
    let (mut patterns, mut others) = (BTreeSet::new(), Vec::new());
    for one in all {
        match one {
            Boundaries::Presence => {}
            Boundaries::Patterns(more) => patterns.extend(more.iter().cloned()),
            Boundaries::Numbers(numbers) => others.extend(numbers.iter().flat_map(|number| neighbors(*number))),
            Boundaries::Times(times) => others.extend(times.iter().flat_map(|ms| neighbors(ms / 1000))),
            Boundaries::Addresses(starts) => others.extend(starts.iter().cloned().chain(ADDRESSES.map(str::to_owned))),
            Boundaries::Unknown(hints) => others.extend_from_slice(hints),
        }
    }
    let is_any_text = forms.is_none();
    let forms = forms.unwrap_or_else(|| vec![form("?*"), Vec::new()]);
    let (mut texts, is_complete) = patterns::representatives(&forms, &patterns, budget)?;
    if is_any_text {
        texts.append(&mut others);
    }
    let ordered = all.iter().find(|one| matches!(one, Boundaries::Numbers(_) | Boundaries::Addresses(_)));
    let covered = match ordered {
        Some(kind) if is_any_text && patterns.is_empty() => of_type(all, kind),
        _ if is_complete => of_type(all, &Boundaries::Patterns(Vec::new())),
        _ => vec![false; all.len()],
    };
    Ok((texts, covered))
}

/// Returns a number, the whole numbers next to it, and a fraction just above it.
fn neighbors(number: i64) -> [String; 4] {
    let number = i128::from(number);
    let fraction = if number < 0 { format!("-{}.5", -number - 1) } else { format!("{number}.5") };
    [number.to_string(), (number - 1).to_string(), (number + 1).to_string(), fraction]
}
