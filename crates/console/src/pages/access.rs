//! Explains why a principal may or may not do something, and lists recent denials.

use maud::{Html, html};

use bascule_api::iam::v1::{EvaluationResult, SimulatePrincipalPolicyRequest};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::{format, forms, parts};
use crate::pages::audit;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let [principal, action, resource] = ["principal", "action", "resource"].map(|name| visit.param(name));
    let principal = if principal.is_empty() { visit.session.identity.arn.clone() } else { principal };
    let fields = html! {
        (forms::line("ARN of the user or role", "principal", &principal, ""))
        (forms::line("Action", "action", &action, "events:PutEvents"))
        (forms::line("ARN of the resource", "resource", &resource, "*"))
    };
    let request = SimulatePrincipalPolicyRequest {
        policy_source_arn: principal.clone(),
        action_names: vec![action.clone()],
        resource_arns: Some(resource.clone()).into_iter().filter(|arn| !arn.is_empty()).collect(),
        ..Default::default()
    };
    let explained = if action.is_empty() { None } else { Some(visit.call(request).await) };
    let denials = audit::lookup(visit, vec![("ErrorCode", Reason::AccessDenied.name().to_owned())]).await;
    let body = html! {
        p.buttons { (parts::button("Findings", "/findings")) }
        h2 { "May this principal do that?" }
        (forms::filter(visit, "Explain", &fields))
        @match explained {
            None => {},
            Some(Err(refusal)) => (parts::refusal(&refusal)),
            Some(Ok(response)) => {
                @for result in &response.results { (decision(result)) }
                (parts::command(&format::command("authz explain", &[&principal, &action, &resource], &[])))
            },
        }
        (parts::section("Recent denials", denials, |denials| html! {
            p.muted { "These are denied calls. A denied delivery shows on the pages of its target and its event." }
            (audit::list(visit, &denials))
        }))
    };
    // It searches the audit log.
    Ok(Page::new("Access", body).without_updates())
}

fn decision(result: &EvaluationResult) -> Html {
    let rows = result.statements.iter().map(|it| {
        html! {
            td { (it.layer) }
            td { (it.policy) }
            td { @if it.sid.is_empty() { (it.place) } @else { (it.sid) } }
            td { (it.effect) }
            td { @if it.applies { strong { "Yes" } } @else { "No: " (parts::prose(&it.reason)) } }
        }
    });
    html! {
        .notice.(parts::tone(result.decision())) {
            p { strong { (format::words(result.decision())) ": " } (parts::prose(&result.reason)) }
            @if !result.missing_context_keys.is_empty() {
                p {
                    "A real call may be decided otherwise, because it has these condition keys: "
                    (result.missing_context_keys.join(", "))
                }
            }
        }
        (parts::table(&["Kind", "Policy", "Statement", "Effect", "Applies"], rows, "No statement names the action."))
    }
}
