//! Questions about a known caller: whether any request for an action is allowed by all layers of policies.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::analysis::answer::{Answer, Budget, Undecided};
use crate::analysis::example::{CallerType, Example};
use crate::analysis::formula::Formula;
use crate::analysis::goal::{self, Check, Goal};
use crate::analysis::operands::{self, Boundaries};
use crate::analysis::space::{Space, groups_of, resource_forms};
use crate::analysis::{patterns, search};
use crate::catalog;
use crate::decide::{Consent, ControlLevel, Layers, decide};
use crate::meter::MeteredRequest;
use crate::policy::{Policy, PrincipalMatch};
use crate::principal::PrincipalPattern;
use crate::request::Naming;
use crate::statement::{Effect, Statement};
use crate::truth::Truth;

/// Looks for a request in `space` that `layers` allow.
pub fn find_allowed(space: Space, layers: &Layers<'_>, budget: &mut Budget) -> Answer {
    let space = Space { has_boundary: layers.boundary.is_some(), ..space };
    search::find(&space, budget, |goal| allowed(goal, layers), |request| decide(request, layers).is_allowed())
}

/// The rules of [`decide`] as a formula. A randomized test checks that the two agree.
fn allowed<'a>(goal: &mut Goal<'a, '_>, layers: &Layers<'a>) -> Formula {
    use PrincipalMatch::{Account, Direct, Role};
    let caller = goal.space.base.caller;
    let is_service = matches!(caller, CallerType::Service | CallerType::Federated | CallerType::Regional);
    let scps: &[ControlLevel] = if is_service { &[] } else { layers.scps };
    let boundary = layers.boundary.map(|policy| goal.allows(policy, Account));
    let session = layers.session.map(|policies| any_allows(goal, policies, Account));
    let limits = Formula::all(boundary.into_iter().chain(session));
    let identity =
        Formula::any([Formula::Constant(caller == CallerType::Root), any_allows(goal, layers.identity, Account)]);
    let own = Formula::all([identity, limits.clone()]);
    let consent = any_allows(goal, layers.resource, Account);
    let grant = if is_service {
        consent
    } else if goal.request.principal.account == Some(goal.request.resource.account) {
        Formula::any([
            Formula::all([own, Formula::any([Formula::Constant(layers.consent == Consent::Either), consent])]),
            Formula::all([any_allows(goal, layers.resource, Role), limits]),
            any_allows(goal, layers.resource, Direct),
        ])
    } else {
        Formula::all([consent, own])
    };
    let levels = scps.iter().chain(layers.rcps);
    let controls = Formula::all(levels.clone().map(|level| any_allows(goal, level, Account)));
    let policies = levels
        .flat_map(|level| level.iter())
        .chain(layers.resource)
        .chain(layers.identity)
        .chain(layers.session.unwrap_or_default());
    let denied =
        Formula::any(policies.map(|policy| &**policy).chain(layers.boundary).map(|policy| goal.denies(policy)));
    Formula::all([grant, controls, denied.negated()])
}

fn any_allows<'a>(goal: &mut Goal<'a, '_>, policies: &'a [Arc<Policy>], reach: PrincipalMatch) -> Formula {
    Formula::any(policies.iter().map(|policy| goal.allows(policy, reach)))
}

/// Whether an `Allow` statement of the policy covers the action.
#[must_use]
pub fn mentions_action(policy: &Policy, action: &str) -> bool {
    Example { action: action.to_owned(), naming: Naming::Literal, ..Example::default() }.with_request(|request| {
        let request = MeteredRequest::of(request, false);
        policy.statements().iter().any(|one| one.effect == Effect::Allow && one.matches_action(&request) != Truth::No)
    })
}

/// Whether one of the statements is about the action.
pub(crate) fn any_covers(statements: &[Statement], action: &str) -> bool {
    Example { action: action.to_owned(), ..Example::default() }.with_request(|request| {
        let request = MeteredRequest::of(request, false);
        statements.iter().any(|one| one.matches_action(&request) != Truth::No)
    })
}

/// Whether `new` has an `Allow` of the action that `old` lacks, for a principal other than a service. Statements are
/// compared as written, so one with other resources or a changed condition counts as new.
#[must_use]
pub fn adds_grant(old: Option<&Policy>, new: &Policy, action: &str) -> bool {
    Example { action: action.to_owned(), naming: Naming::Literal, ..Example::default() }.with_request(|request| {
        let allows = |it: &&Statement| {
            it.effect == Effect::Allow && it.matches_action(&MeteredRequest::of(request, false)) != Truth::No
        };
        let before: Vec<_> = old.into_iter().flat_map(Policy::statements).filter(allows).collect();
        new.statements().iter().filter(allows).any(|it| is_new_grant(it, &before))
    })
}

fn is_new_grant(new: &Statement, before: &[&Statement]) -> bool {
    let Some(named) = new.principals.as_ref().filter(|list| !list.negated) else { return true };
    let as_wide = before
        .iter()
        .filter(|old| old.resources == new.resources && old.conditions.iter().all(|it| new.conditions.contains(it)));
    let known: Vec<_> = as_wide.filter_map(|old| old.principals.as_ref()).filter(|list| !list.negated).collect();
    let mut callers =
        named.items.iter().filter(|it| !matches!(it, PrincipalPattern::Service(_) | PrincipalPattern::Deleted));
    callers.any(|caller| !known.iter().any(|list| list.items.contains(caller)))
}

/// Returns, for each action that is `wanted`, whether the caller's own policies allow it on some resource. Actions that
/// they never allow are left out.
pub fn granted_actions(
    space: &Space,
    layers: &Layers<'_>,
    wanted: impl Fn(&str) -> bool,
    budget: &mut Budget,
) -> Vec<(String, Answer)> {
    let layers = Layers { rcps: &[], resource: &[], consent: Consent::Either, ..*layers };
    // The right to a narrow action can come from the broader one.
    let wanted = |action: &str| wanted(action) && catalog::narrow_actions(action).iter().all(|narrow| wanted(narrow));
    let is_named = |action: &str| layers.identity.iter().any(|policy| mentions_action(policy, action));
    let is_own_grant = |action: &str| catalog::broader_action(action).is_none() || is_named(action);
    let actions: BTreeSet<String> = catalog::actions().filter(|it| wanted(it) && is_own_grant(it)).collect();
    let answers = actions.into_iter().map(|action| {
        let answer = find_allowed(on_any_resource(space, &action), &layers, budget);
        (action, answer)
    });
    answers.filter(|(_, answer)| !answer.is_no()).collect()
}

fn on_any_resource(space: &Space, action: &str) -> Space {
    let resources = groups_of(action).flat_map(|group| resource_forms(group.on, &space.scope)).collect();
    let base = Example { action: action.to_owned(), resource: "*".to_owned(), ..space.base.clone() };
    Space { base, resources, ..space.clone() }
}

/// Returns ARNs that `action` applies to: one for each group that the policies' resources and ARN keys distinguish.
///
/// # Errors
/// Fails if the policies are too complex.
pub fn sample_resources(
    space: &Space,
    action: &str,
    policies: &[Arc<Policy>],
    budget: &mut Budget,
) -> Result<Vec<String>, Undecided> {
    let space = on_any_resource(space, action);
    let checks = policies.iter().flat_map(|policy| policy.statements()).flat_map(|statement| {
        let on_arns = statement.conditions.iter().filter(|one| one.key.name().to_ascii_lowercase().ends_with("arn"));
        on_arns.map(Check::Condition).chain([Check::Resource(statement)])
    });
    let patterns: BTreeSet<_> = goal::metered(&space, &space.base, budget, |request| {
        let of_check = |check| match operands::boundaries(check, request) {
            Boundaries::Patterns(patterns) => patterns,
            _ => Vec::new(),
        };
        checks.flat_map(of_check).collect()
    })?;
    let (arns, is_complete) = patterns::representatives(&space.resources, &patterns, budget)?;
    if is_complete { Ok(arns) } else { Err(Undecided::TooComplex) }
}
