//! Searches a space of requests for one that satisfies a formula, or proves that there is none.
//!
//! The proof lets every check that is not covered exactly have any result. If that leaves a solution which the evaluator
//! rejects, further attempts use only real values.

use std::collections::BTreeMap;

use crate::analysis::answer::{Answer, Budget, Undecided};
use crate::analysis::candidates::candidates;
use crate::analysis::example::Example;
use crate::analysis::formula::{Assignment, Formula, Results};
use crate::analysis::goal::{self, Check, Goal};
use crate::analysis::space::Space;
use crate::analysis::variable::{Candidate, Variable};
use crate::limits::ANALYSIS_LIMIT_ATTEMPTS;
use crate::meter::MeteredRequest;
use crate::truth::Truth;

/// Looks for a request that satisfies the formula from `build`. `confirm` asks the evaluator the same question.
pub fn find<'a>(
    space: &Space,
    budget: &mut Budget,
    build: impl FnOnce(&mut Goal<'a, '_>) -> Formula,
    confirm: impl Fn(&MeteredRequest<'_, '_>) -> bool,
) -> Answer {
    let built = goal::metered(space, &space.base, budget, |request| {
        let mut goal = Goal { space, request, checks: Vec::new() };
        (build(&mut goal), goal.checks)
    });
    built
        .and_then(|(formula, checks)| solve(space, &formula, &checks, &confirm, budget))
        .unwrap_or_else(Answer::Undecided)
}

fn solve(
    space: &Space,
    formula: &Formula,
    checks: &[Check<'_>],
    confirm: &dyn Fn(&MeteredRequest<'_, '_>) -> bool,
    budget: &mut Budget,
) -> Result<Answer, Undecided> {
    let checks: &[Check<'_>] = match formula {
        Formula::Constant(false) => return Ok(Answer::No),
        Formula::Constant(true) => &[],
        _ => checks,
    };
    let proof = Table::for_proof(space, checks, budget)?;
    let Some(solution) = formula.solve(&proof.results, budget)? else { return Ok(Answer::No) };
    if let Some(example) = proof.example(&solution)
        && goal::metered(space, &example, budget, confirm)?
    {
        return Ok(Answer::Yes(Box::new(example)));
    }
    // Fix the variables that other checks depend on, starting from their values in that solution.
    let mut fixed: Vec<Variable> = checks.iter().flat_map(|check| check.substituted(space)).collect();
    fixed.push(Variable::TagKeys);
    for attempt in 0..ANALYSIS_LIMIT_ATTEMPTS {
        let (mut base, mut digits) = (space.base.clone(), attempt);
        for (index, (variable, values)) in proof.variables.iter().enumerate() {
            if fixed.contains(variable) && !values.is_empty() {
                base.set(variable, &values[(chosen(&solution, index) + digits) % values.len()]);
                digits /= values.len();
            }
        }
        if digits > 0 {
            break;
        }
        let table = Table::for_example(space, base, &fixed, checks, budget)?;
        if let Some(example) = formula.solve(&table.results, budget)?.and_then(|solution| table.example(&solution))
            && goal::metered(space, &example, budget, confirm)?
        {
            return Ok(Answer::Yes(Box::new(example)));
        }
    }
    let inexact = proof.covered.iter().position(|covered| !covered);
    Err(inexact.map_or(Undecided::Unconfirmed, |index| Undecided::Inexact(checks[index].name().to_owned())))
}

fn chosen(solution: &Assignment, variable: usize) -> usize {
    solution.iter().find(|(own, _)| *own == variable).map_or(0, |(_, value)| *value)
}

/// The values of each variable, and the results of each check for them.
struct Table {
    base: Example,
    variables: Vec<(Variable, Vec<Candidate>)>,
    results: Vec<Results>,
    covered: Vec<bool>,
}

impl Table {
    /// Includes every combination of results that any request has, and possibly more.
    fn for_proof(space: &Space, checks: &[Check<'_>], budget: &mut Budget) -> Result<Self, Undecided> {
        let subjects: Vec<_> =
            checks.iter().map(|check| check.subject(space).filter(|_| check.substituted(space).is_empty())).collect();
        let mut table = Self::new(space, space.base.clone(), &[], checks, &subjects, budget)?;
        let mut identities = BTreeMap::new();
        for (index, check) in checks.iter().enumerate().filter(|(index, _)| !table.covered[*index]) {
            let identity = check.identity();
            budget.charge(identity.len())?;
            let variable = *identities.entry(identity).or_insert(table.variables.len() + index);
            table.results[index] = Results { variable, by_value: vec![Truth::No, Truth::Yes, Truth::Indeterminate] };
        }
        Ok(table)
    }

    /// Includes only results of real values. The `fixed` variables keep their values from `base`.
    fn for_example(
        space: &Space,
        base: Example,
        fixed: &[Variable],
        checks: &[Check<'_>],
        budget: &mut Budget,
    ) -> Result<Self, Undecided> {
        let subjects: Vec<_> =
            checks.iter().map(|check| check.subject(space).filter(|subject| !fixed.contains(subject))).collect();
        let known = goal::evaluate(space, &base, checks, budget)?;
        let mut table = Self::new(space, base, fixed, checks, &subjects, budget)?;
        for (index, result) in known.into_iter().enumerate().filter(|(index, _)| subjects[*index].is_none()) {
            table.results[index] = Results { variable: table.variables.len(), by_value: vec![result] };
        }
        Ok(table)
    }

    /// Fills in the results of the checks that have a subject.
    fn new(
        space: &Space,
        base: Example,
        fixed: &[Variable],
        checks: &[Check<'_>],
        subjects: &[Option<Variable>],
        budget: &mut Budget,
    ) -> Result<Self, Undecided> {
        let count = checks.len();
        let mut table =
            Self { base, variables: Vec::new(), results: vec![Results::default(); count], covered: vec![false; count] };
        let resource = Some(Variable::Resource).filter(|resource| space.is_unknown(resource));
        let substituted = checks.iter().flat_map(|check| check.substituted(space));
        for variable in subjects.iter().flatten().cloned().chain(resource).chain(substituted) {
            budget.charge(count + fixed.len())?;
            if fixed.contains(&variable) || table.variables.iter().any(|(known, _)| *known == variable) {
                continue;
            }
            let indexes: Vec<usize> = (0..count).filter(|index| subjects[*index].as_ref() == Some(&variable)).collect();
            let own: Vec<Check<'_>> = indexes.iter().map(|index| checks[*index]).collect();
            let found = candidates(space, &table.base, &variable, &own, budget)?;
            for (column, index) in indexes.into_iter().enumerate() {
                let by_value = found.values.iter().map(|(_, results)| results[column]).collect();
                table.results[index] = Results { variable: table.variables.len(), by_value };
                table.covered[index] = found.covered[column];
            }
            table.variables.push((variable, found.values.into_iter().map(|(value, _)| value).collect()));
        }
        Ok(table)
    }

    fn example(&self, solution: &Assignment) -> Option<Example> {
        let mut example = self.base.clone();
        for (index, (variable, values)) in self.variables.iter().enumerate() {
            example.set(variable, values.get(chosen(solution, index))?);
        }
        Some(example)
    }
}
