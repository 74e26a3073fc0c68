//! Compares two versions of a policy, and finds the requests that the new one can let through and the old one cannot.

use crate::DocumentKind;
use crate::analysis::answer::{Answer, Budget, Undecided};
use crate::analysis::attachment::{Attachment, Document};
use crate::analysis::finding::{Code, Finding};
use crate::analysis::formula::Formula;
use crate::analysis::goal::Check;
use crate::analysis::search;
use crate::analysis::space::Space;
use crate::meter::MeteredRequest;
use crate::policy::{Policy, PrincipalMatch};
use crate::truth::Truth;

/// Returns what `new` allows or stops denying, by group of actions. `old` is `None` if there was no policy.
pub fn compare(old: Option<&Document>, new: &Document, attachment: &Attachment, budget: &mut Budget) -> Vec<Finding> {
    let stopped = |reason| Finding::undecided(Code::NewAccess, "the change allows more", &reason);
    let policies: Vec<&Policy> = old.into_iter().chain([new]).map(|document| &document.policy).collect();
    let cases = match attachment.cases(new.policy.kind(), &policies, None, budget) {
        Ok(cases) => cases,
        Err(reason) => return vec![stopped(reason)],
    };
    let mut findings = Vec::new();
    for case in cases {
        let actions = case.actions.join(", ");
        let allowed = Answer::any(case.spaces.iter().map(|space| newly_allowed(old, new, space, budget)));
        if let Some(finding) =
            Finding::of(Code::NewAccess, &format!("the change allows new requests for {actions}"), allowed)
        {
            let place = finding.examples.first().map(|example| new.place_of_allow(example)).unwrap_or_default();
            findings.push(Finding { place, ..finding });
        }
        if let Some(old) = old {
            let undenied = Answer::any(case.spaces.iter().map(|space| no_longer_denied(old, new, space, budget)));
            let claim =
                format!("the change stops denying requests for {actions}, so that other policies can allow them");
            findings.extend(Finding::of(Code::DenyRemoved, &claim, undenied));
        }
        if budget.charge(0).is_err() {
            findings.push(stopped(Undecided::TooComplex));
            break;
        }
    }
    findings
}

/// Within the resource's account, naming a caller more directly also counts, because fewer other policies must agree.
fn newly_allowed(old: Option<&Document>, new: &Document, space: &Space, budget: &mut Budget) -> Answer {
    let reach_matters = matches!(new.policy.kind(), DocumentKind::Resource | DocumentKind::Trust);
    search::find(
        space,
        budget,
        |goal| {
            let same_account =
                if reach_matters { goal.check(Check::SameAccount, Truth::Yes) } else { Formula::Constant(false) };
            let mut gains = |reach| {
                let before = old.map_or(Formula::Constant(false), |old| goal.grants(&old.policy, reach));
                Formula::all([goal.grants(&new.policy, reach), before.negated()])
            };
            let closer = [PrincipalMatch::Role, PrincipalMatch::Direct].into_iter().filter(|_| reach_matters);
            let closer = Formula::all([same_account, Formula::any(closer.map(&mut gains))]);
            Formula::any([gains(PrincipalMatch::Account), closer])
        },
        |request| {
            let (before, after) = (old.and_then(|old| reach(old, request)), reach(new, request));
            after > before && (before.is_none() || request.principal.account == Some(request.resource.account))
        },
    )
}

fn reach(document: &Document, request: &MeteredRequest<'_, '_>) -> Option<PrincipalMatch> {
    let result = document.evaluate(request);
    result.allow.filter(|_| result.deny.is_none()).map(|(_, reach)| reach)
}

/// Finds a request that was denied, and that the new policy neither allows nor denies.
fn no_longer_denied(old: &Document, new: &Document, space: &Space, budget: &mut Budget) -> Answer {
    // No other policy can allow what a trust policy does not.
    if new.policy.kind() == DocumentKind::Trust {
        return Answer::No;
    }
    search::find(
        space,
        budget,
        |goal| {
            let decides = Formula::any([goal.denies(&new.policy), goal.allows(&new.policy, PrincipalMatch::Account)]);
            Formula::all([goal.denies(&old.policy), decides.negated()])
        },
        |request| {
            let result = new.evaluate(request);
            old.evaluate(request).deny.is_some() && result.deny.is_none() && result.allow.is_none()
        },
    )
}
