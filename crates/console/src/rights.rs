//! Hides the buttons of actions that the user's policies do not allow.
//!
//! This is no guard: the API decides each call. It asks the policy simulation, and leaves a button in place whenever
//! the answer is in doubt. A resource's own policy can still allow a hidden action, so a link shows them all.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use bascule_api::admin::v1 as admin;
use bascule_api::iam::v1::{EvaluationResult, PolicyDecision, PutRolePolicyRequest, SimulatePrincipalPolicyRequest};
use bascule_api::reasons::Reason;
use bascule_api::v1;
use bascule_ingress::signed::ApiRequest;
use bascule_model::time::BootMillis;

use crate::actions::PATH_PREFIX;
use crate::limits::{RIGHTS_LIMIT_MS, SIMULATED_LIMIT_ACTIONS, SIMULATED_LIMIT_STATEMENTS};
use crate::visit::Visit;

/// With the value `all`, this field of the query shows every button.
const SHOW_ALL: &str = "actions";
const BUTTON_START: &str = "<a class=\"button";
const BUTTON_END: &str = "</a>";

/// What a session has learned about its own policies.
#[derive(Default)]
pub(crate) struct Rights {
    /// For each policy action, whether it may be allowed, and when that was found.
    known: BTreeMap<&'static str, (bool, BootMillis)>,
    /// The simulation is not for this user. Asking again would only add denials to the audit log.
    cannot_ask: bool,
}

const fn of<Q: ApiRequest>() -> &'static str {
    Q::OPERATION.action()
}

/// The policy action without which the action at this URL below `/do/` cannot work.
fn right_for(url: &str) -> Option<&'static str> {
    let (name, query) = url.split_once('?').unwrap_or((url, ""));
    let is_edit = query.split("&amp;").any(|field| field.starts_with("name="));
    let either = |create, update| if is_edit { update } else { create };
    Some(match name {
        "put-rule" | "copy-rule" => of::<v1::PutRuleRequest>(),
        "enable-rule" => of::<v1::EnableRuleRequest>(),
        "disable-rule" => of::<v1::DisableRuleRequest>(),
        "put-target" => of::<v1::PutTargetsRequest>(),
        "pause-target" => of::<admin::PauseTargetRequest>(),
        "resume-target" => of::<admin::ResumeTargetRequest>(),
        "retry-head" | "give-up-head" => of::<admin::UnblockKeyRequest>(),
        "test-target" => of::<admin::TestTargetRequest>(),
        "resend-event" => of::<admin::ResendEventRequest>(),
        "redrive" | "release" => of::<admin::RedriveDeadLettersRequest>(),
        "redrive-queue" => of::<admin::RedriveDeadLetterQueueRequest>(),
        "discard" => of::<admin::PurgeDeadLettersRequest>(),
        "put-event" | "put-again" => of::<v1::PutEventsRequest>(),
        "grant" => of::<PutRolePolicyRequest>(),
        "enable-key" => of::<v1::EnableEncryptionKeyRequest>(),
        "start-replay" => of::<v1::StartReplayRequest>(),
        "pause-replay" => of::<v1::PauseReplayRequest>(),
        "resume-replay" => of::<v1::ResumeReplayRequest>(),
        "cancel-replay" => of::<v1::CancelReplayRequest>(),
        "drain-node" => of::<admin::DrainNodeRequest>(),
        "resume-node" => of::<admin::ResumeNodeRequest>(),
        "pause-link" if query.contains("=incoming") => of::<v1::PauseRegionAcceptanceRequest>(),
        "resume-link" if query.contains("=incoming") => of::<v1::ResumeRegionAcceptanceRequest>(),
        "pause-link" => of::<v1::PauseRegionLinkRequest>(),
        "resume-link" => of::<v1::ResumeRegionLinkRequest>(),
        "create-queue" => of::<v1::CreateQueueRequest>(),
        "put-queue" => either(of::<v1::CreateQueueRequest>(), of::<v1::UpdateQueueRequest>()),
        "send-message" => of::<v1::SendMessageRequest>(),
        "purge-queue" => of::<v1::PurgeQueueRequest>(),
        "move-messages" => of::<v1::StartMessageMoveTaskRequest>(),
        "cancel-move" => of::<v1::CancelMessageMoveTaskRequest>(),
        "put-schedule" => either(of::<v1::CreateScheduleRequest>(), of::<v1::UpdateScheduleRequest>()),
        "enable-schedule" | "disable-schedule" => of::<v1::UpdateScheduleRequest>(),
        "start-pipe" => of::<v1::StartPipeRequest>(),
        "stop-pipe" => of::<v1::StopPipeRequest>(),
        "put-destination" => either(of::<v1::CreateApiDestinationRequest>(), of::<v1::UpdateApiDestinationRequest>()),
        "create-connection" => of::<v1::CreateConnectionRequest>(),
        "put-webhook" => either(of::<v1::CreateWebhookSourceRequest>(), of::<v1::UpdateWebhookSourceRequest>()),
        "pause-webhook" | "resume-webhook" | "rotate-webhook" => of::<v1::UpdateWebhookSourceRequest>(),
        "put-validator" => either(of::<v1::CreateValidatorRequest>(), of::<v1::UpdateValidatorRequest>()),
        "set-quotas" => of::<admin::UpdateAccountQuotasRequest>(),
        "update-quotas" => of::<admin::UpdateQuotasRequest>(),
        "delete-queue" => of::<v1::DeleteQueueRequest>(),
        "delete-schedule" => of::<v1::DeleteScheduleRequest>(),
        "delete-pipe" => of::<v1::DeletePipeRequest>(),
        "delete-destination" => of::<v1::DeleteApiDestinationRequest>(),
        "delete-webhook" => of::<v1::DeleteWebhookSourceRequest>(),
        "delete-validator" => of::<v1::DeleteValidatorRequest>(),
        _ => return None,
    })
}

/// Cuts markup into pieces, of which the buttons of actions have their right. Users' text cannot match, being escaped.
fn pieces(mut markup: &str) -> Vec<(&str, Option<&'static str>)> {
    let (mut pieces, before_name) = (Vec::new(), format!(" href=\"{PATH_PREFIX}"));
    while let Some(start) = markup.find(BUTTON_START) {
        let (before, rest) = markup.split_at(start);
        let (button, after) = rest.split_at(rest.find(BUTTON_END).map_or(rest.len(), |at| at + BUTTON_END.len()));
        let url = button.split_once(&before_name).and_then(|(_, rest)| rest.split('"').next());
        pieces.extend([(before, None), (button, url.and_then(right_for))]);
        markup = after;
    }
    pieces.push((markup, None));
    pieces
}

/// The simulation is for the resource `*` and lacks a real call's context, so most denials prove nothing.
fn may_be_allowed(result: &EvaluationResult) -> bool {
    match result.decision() {
        PolicyDecision::ImplicitDeny => {
            result.statements.iter().any(|it| it.layer == "identity policy" && it.effect == "Allow")
        }
        PolicyDecision::ExplicitDeny => !result.missing_context_keys.is_empty(),
        PolicyDecision::Allowed | PolicyDecision::Unspecified => true,
    }
}

/// The user's ARN, or that of the role behind a session.
pub(crate) fn principal(caller_arn: &str) -> String {
    let role = caller_arn.split_once(":assumed-role/").and_then(|(start, rest)| Some((start, rest.split_once('/')?.0)));
    role.map_or_else(
        || caller_arn.to_owned(),
        |(start, name)| format!("{}:role/{name}", start.replace(":sts:", ":iam:")),
    )
}

/// Returns those of the rights that the user lacks. An update asks only about those that are new to the session.
async fn lacking(visit: &Visit<'_>, wanted: BTreeSet<&'static str>) -> BTreeSet<&'static str> {
    let unknown: Vec<&'static str> = {
        let rights = visit.session.rights.lock();
        let is_current =
            |(_, found): &(bool, BootMillis)| visit.is_update() || visit.began.since(*found) < RIGHTS_LIMIT_MS;
        let unknown = wanted.iter().filter(|it| !rights.cannot_ask && !rights.known.get(*it).is_some_and(is_current));
        unknown.copied().take(SIMULATED_LIMIT_ACTIONS).collect()
    };
    if !unknown.is_empty() {
        let request = SimulatePrincipalPolicyRequest {
            policy_source_arn: principal(&visit.session.identity.arn),
            action_names: unknown.iter().map(|it| (*it).to_owned()).collect(),
            ..Default::default()
        };
        let response = visit.call(request).await;
        let mut rights = visit.session.rights.lock();
        match response {
            Ok(it) => {
                let is_cut =
                    it.results.iter().map(|it| it.statements.len()).sum::<usize>() >= SIMULATED_LIMIT_STATEMENTS;
                let found = it.results.iter().map(|result| (is_cut || may_be_allowed(result), visit.began));
                rights.known.extend(unknown.into_iter().zip(found));
            }
            Err(it)
                if matches!(it.reason, Reason::AccessDenied | Reason::ResourceNotFound | Reason::ValidationFailed) =>
            {
                *rights = Rights { cannot_ask: true, ..Rights::default() };
            }
            Err(_) => {}
        }
    }
    let rights = visit.session.rights.lock();
    wanted.into_iter().filter(|it| rights.known.get(it).is_some_and(|(may_be_allowed, _)| !may_be_allowed)).collect()
}

pub(crate) async fn hide_forbidden(visit: &Visit<'_>, body: Html) -> Html {
    if visit.param(SHOW_ALL) == "all" {
        return body;
    }
    let markup = body.into_string();
    let pieces = pieces(&markup);
    let lacking = lacking(visit, pieces.iter().filter_map(|(_, right)| *right).collect()).await;
    let kept = pieces.iter().filter(|(_, right)| right.is_none_or(|it| !lacking.contains(it)));
    html! {
        (Html::from_already_escaped(kept.map(|(piece, _)| *piece).collect::<String>()))
        @if !lacking.is_empty() {
            p.muted.footnote {
                "Some buttons are hidden, because your policies do not allow " (Vec::from_iter(lacking).join(", ")) ". "
                a href=(visit.url_with(SHOW_ALL, "all")) { "Show them" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::iam::v1::ConsideredStatement;

    use super::*;
    use crate::html::{links, parts};

    #[test]
    fn only_the_buttons_of_actions_have_a_right() {
        let markup = html! {
            (links::action("Delete", "delete-queue", &[("name", "a")]))
            (parts::button("Back", "/queues"))
            r#"<a class="button" href="/do/grant">"#
            (links::action("New", "put-queue", &[]))
            (links::action("Edit", "put-queue", &[("name", "a")]))
        }
        .into_string();
        let pieces = pieces(&markup);
        assert_eq!(pieces.iter().map(|(piece, _)| *piece).collect::<String>(), markup);
        let rights: Vec<_> = pieces.iter().filter_map(|(_, right)| *right).collect();
        assert_eq!(rights, ["sqs:DeleteQueue", "sqs:CreateQueue", "sqs:SetQueueAttributes"]);
    }

    #[test]
    fn a_button_stays_if_some_resource_or_context_could_allow_it() {
        for (decision, allowing_layer, missing_key, expected) in [
            (PolicyDecision::Allowed, "identity policy", None, true),
            (PolicyDecision::ImplicitDeny, "identity policy", None, true),
            (PolicyDecision::ImplicitDeny, "service control policy", None, false),
            (PolicyDecision::ExplicitDeny, "identity policy", None, false),
            (PolicyDecision::ExplicitDeny, "identity policy", Some("aws:SourceIp"), true),
        ] {
            let (layer, effect) = (allowing_layer.to_owned(), "Allow".to_owned());
            let result = EvaluationResult {
                decision: decision.into(),
                statements: vec![ConsideredStatement { layer, effect, ..Default::default() }],
                missing_context_keys: missing_key.into_iter().map(str::to_owned).collect(),
                ..Default::default()
            };
            assert_eq!(may_be_allowed(&result), expected, "{result:?}");
        }
    }

    #[test]
    fn a_role_session_is_simulated_as_its_role() {
        assert_eq!(principal("arn:aws:sts::1:assumed-role/viewers/ada"), "arn:aws:iam::1:role/viewers");
        assert_eq!(principal("arn:aws:iam::1:user/team/ada"), "arn:aws:iam::1:user/team/ada");
    }
}
