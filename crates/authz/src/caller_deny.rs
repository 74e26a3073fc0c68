//! Finds a `Deny` against a caller for whom a role or the service will act.
//!
//! The caller's own policies always count. A statement of the resource counts unless it also denies a stranger: "nobody but
//! this role" is meant for the delivery, where it is applied, and must not keep anyone from setting up that role.

use bascule_policy::decision::{Denial, StatementRef};
use bascule_policy::explain::explain;
use bascule_policy::request::{Principal, PrincipalKind, Resource};
use bascule_policy::{Decision, Layers, Request, decide};
use bascule_view::View;

use crate::{AuthzDenial, AuthzRequest, Caller, Observed, Observer, is_foreign, refused, with_request};

pub(super) fn check(
    view: &View,
    caller: &Caller,
    question: &AuthzRequest<'_>,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    let is_own = !is_foreign(caller, question);
    let refuse = |decision: &Decision<'_>, shows_reason: bool| match decision {
        Decision::Denied(denial) if is_explicit(decision) => {
            observe(question, Observed::Decided(decision));
            Err(refused(denial, &Layers::default(), shows_reason))
        }
        _ => Ok(()),
    };
    with_request(view, caller, question, |request, layers| {
        // The caller's conditions must not reveal the tags of another account's resource.
        let resource = Resource { tags: if is_own { request.resource.tags } else { &[] }, ..request.resource };
        refuse(&decide(&Request { resource, ..*request }, &Layers { rcps: &[], resource: &[], ..*layers }), true)?;
        let of_resource = Layers { rcps: layers.rcps, resource: layers.resource, ..Layers::default() };
        let decision = decide(request, &of_resource);
        if !matches!(decision, Decision::Denied(Denial::Explicit(_) | Denial::Indeterminate(_))) {
            return refuse(&decision, is_own);
        }
        let kind = PrincipalKind::User { arn: "arn:aws:iam:::user/stranger", name: "" };
        // One is outside the caller's account and one inside, so that a `Deny` for that account counts.
        let strangers = [None, request.principal.account].map(|account| {
            let principal = Principal { kind, account, tags: &[], id: "", ..request.principal };
            explain(&Request { principal, ..*request }, &of_resource)
        });
        let is_for_all = |deny: &StatementRef<'_>| {
            let is_same = |it: StatementRef<'_>| std::ptr::eq(it.policy, deny.policy) && it.statement == deny.statement;
            strangers.iter().all(|stranger| stranger.denies().any(is_same))
        };
        let for_caller = explain(request, &of_resource).denies().find(|deny| !is_for_all(deny));
        for_caller.map_or(Ok(()), |deny| refuse(&Decision::Denied(Denial::Explicit(deny)), is_own))
    })
}

const fn is_explicit(decision: &Decision<'_>) -> bool {
    !matches!(decision, Decision::Allowed(_) | Decision::Denied(Denial::Implicit { .. }))
}
