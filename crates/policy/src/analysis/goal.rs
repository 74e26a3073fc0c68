//! Translates statements into formulas over the checks whose results are unknown.

use crate::Policy;
use crate::analysis::answer::{Budget, Undecided};
use crate::analysis::example::{CallerType, Example};
use crate::analysis::formula::Formula;
use crate::analysis::space::Space;
use crate::analysis::variable::Variable;
use crate::arn::ArnPattern;
use crate::condition::{Condition, Operands};
use crate::meter::MeteredRequest;
use crate::policy::PrincipalMatch;
use crate::statement::{Effect, Statement};
use crate::template::PolicyTemplate;
use crate::truth::Truth;

/// The cost of building a request.
pub const REQUEST_STEPS: usize = 200;

/// One comparison that the evaluator makes.
#[derive(Debug, Clone, Copy)]
pub enum Check<'a> {
    /// The statement names the caller at least this directly.
    Principal(&'a Statement, PrincipalMatch),
    /// The caller is in the resource's account.
    SameAccount,
    Resource(&'a Statement),
    Condition(&'a Condition),
}

impl<'a> Check<'a> {
    fn evaluate(self, request: &MeteredRequest<'_, '_>) -> Truth {
        match self {
            Self::Principal(statement, least) => {
                request.charge(statement.principals.as_ref().map_or(1, |list| list.items.len()));
                Truth::of(statement.match_principal(request) >= Some(least))
            }
            Self::SameAccount => Truth::of(request.principal.account == Some(request.resource.account)),
            Self::Resource(statement) => statement.matches_resource(request),
            Self::Condition(condition) => condition.evaluate(request),
        }
    }

    /// Returns the unknown variable that is compared, if any.
    pub fn subject(self, space: &Space) -> Option<Variable> {
        let unknown = |variable: Variable| space.is_unknown(&variable).then_some(variable);
        match self {
            Self::Principal(Statement { principals: None, .. }, _)
            | Self::Resource(Statement { resources: None, .. }) => None,
            // Even a known role can have any session name.
            Self::Principal(..) if space.base.caller == CallerType::Session => Some(Variable::Principal),
            Self::Principal(..) | Self::SameAccount => unknown(Variable::Principal),
            Self::Resource(_) => unknown(Variable::Resource),
            Self::Condition(condition) => space.variable(&condition.key).map(|(variable, _)| variable),
        }
    }

    /// Returns the unknown variables that are substituted for policy variables.
    pub fn substituted(self, space: &Space) -> Vec<Variable> {
        let keys = self.templates().into_iter().flat_map(PolicyTemplate::variable_keys);
        keys.filter_map(|key| space.variable(key)).map(|(variable, _)| variable).collect()
    }

    pub fn templates(self) -> Vec<&'a PolicyTemplate> {
        let of_arn = |arn: &'a ArnPattern| -> &'a [PolicyTemplate] {
            match arn {
                ArnPattern::Parts(parts) => parts,
                ArnPattern::Deferred(template) => std::slice::from_ref(template),
            }
        };
        match self {
            Self::Resource(statement) => statement.resources.iter().flat_map(|list| list.items.iter()).collect(),
            Self::Condition(Condition { operands: Operands::Texts(texts), .. }) => texts.iter().collect(),
            Self::Condition(Condition { operands: Operands::Arns(arns), .. }) => arns.iter().flat_map(of_arn).collect(),
            _ => Vec::new(),
        }
    }

    pub fn name(self) -> &'a str {
        match self {
            Self::Principal(..) | Self::SameAccount => "Principal",
            Self::Resource(_) => "Resource",
            Self::Condition(condition) => condition.key.name(),
        }
    }

    /// Returns a text that is equal only for checks that always agree.
    pub fn identity(self) -> String {
        match self {
            Self::Principal(statement, least) => format!("{least:?} {:?}", statement.principals),
            Self::Resource(statement) => format!("{:?}", statement.resources),
            Self::SameAccount | Self::Condition(_) => format!("{self:?}"),
        }
    }
}

/// Runs `work` on a request and charges its cost. A result that hit the evaluator's own limit is not used, because
/// similar requests might stay within it.
pub fn metered<T>(
    space: &Space,
    example: &Example,
    budget: &mut Budget,
    work: impl FnOnce(&MeteredRequest<'_, '_>) -> T,
) -> Result<T, Undecided> {
    example.with_request(|request| {
        let request = MeteredRequest::of(request, space.has_boundary);
        let result = work(&request);
        budget.charge(REQUEST_STEPS + request.used())?;
        if request.is_exhausted() { Err(Undecided::TooComplex) } else { Ok(result) }
    })
}

/// Returns the evaluator's result for each check.
pub fn evaluate(
    space: &Space,
    example: &Example,
    checks: &[Check<'_>],
    budget: &mut Budget,
) -> Result<Vec<Truth>, Undecided> {
    metered(space, example, budget, |request| checks.iter().map(|check| check.evaluate(request)).collect())
}

/// Builds formulas, and collects the checks that they refer to.
pub struct Goal<'a, 'r> {
    pub space: &'r Space,
    /// The known parts of the request.
    pub request: &'r MeteredRequest<'r, 'r>,
    pub checks: Vec<Check<'a>>,
}

impl<'a> Goal<'a, '_> {
    pub fn check(&mut self, check: Check<'a>, least: Truth) -> Formula {
        if check.subject(self.space).is_none() && check.substituted(self.space).is_empty() {
            return Formula::Constant(check.evaluate(self.request) >= least);
        }
        self.checks.push(check);
        Formula::Check(self.checks.len() - 1, least)
    }

    /// The statement takes effect. A `Deny` also does if it cannot be evaluated.
    pub fn applies(&mut self, statement: &'a Statement, reach: PrincipalMatch) -> Formula {
        let least = least_result(statement);
        if statement.matches_action(self.request) < least {
            return Formula::Constant(false);
        }
        let count = self.checks.len();
        let checks = [Check::Principal(statement, reach), Check::Resource(statement)].into_iter();
        let checks = checks.chain(statement.conditions.iter().map(Check::Condition));
        let formula = Formula::all(checks.map(|check| self.check(check, least)));
        if formula == Formula::Constant(false) {
            self.checks.truncate(count);
        }
        formula
    }

    /// An `Allow` applies that names the caller at least as directly as `reach`.
    pub fn allows(&mut self, policy: &'a Policy, reach: PrincipalMatch) -> Formula {
        let allows = policy.statements().iter().filter(|statement| statement.effect == Effect::Allow);
        Formula::any(allows.map(|statement| self.applies(statement, reach)))
    }

    pub fn denies(&mut self, policy: &'a Policy) -> Formula {
        if !policy.is_readable() {
            return Formula::Constant(true);
        }
        let denies = policy.statements().iter().filter(|statement| statement.effect == Effect::Deny);
        Formula::any(denies.map(|statement| self.applies(statement, PrincipalMatch::Account)))
    }

    /// An `Allow` applies and no `Deny` does.
    pub fn grants(&mut self, policy: &'a Policy, reach: PrincipalMatch) -> Formula {
        Formula::all([self.allows(policy, reach), self.denies(policy).negated()])
    }
}

/// Returns the lowest result with which a statement takes effect.
pub const fn least_result(statement: &Statement) -> Truth {
    match statement.effect {
        Effect::Allow => Truth::Yes,
        Effect::Deny => Truth::Indeterminate,
    }
}
