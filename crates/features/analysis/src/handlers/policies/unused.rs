//! Lists the actions that principals may perform but, according to the audit log, have not.

use bascule_api::iam::v1::{ListUnusedAccessRequest, ListUnusedAccessResponse};
use bascule_api::status::Refusal;
use bascule_audit::attributes::Attribute;
use bascule_audit::record::Log;
use bascule_authz::analysis::AccountAnalysis;
use bascule_authz::target_authz::{role_of, source_actions};
use bascule_handlers::page::Page;
use bascule_ingress::audit::is_data;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_permissions::operation::Operation;
use bascule_policy::analysis::{Answer, Code, Finding};
use bascule_targets::kinds;
use bascule_view::pipes::Part;

use super::listing::{self, Listing};
use super::usage::{self, Coverage, Usage};
use crate::Handlers;

const DEFAULT_DAYS: u32 = 90;
const LIMIT_DAYS: u32 = 3_650;
const DAY_MS: u64 = 86_400_000;
/// These need no identity policy.
const NOT_TRACKED: [&str; 2] = ["sts:GetCallerIdentity", "sts:AssumeRoleWithWebIdentity"];

fn check(permit: &Authorized, request: ListUnusedAccessRequest) -> Result<(ListUnusedAccessRequest, Page), Refusal> {
    let days = if request.days == 0 { DEFAULT_DAYS } else { request.days };
    if days > LIMIT_DAYS {
        return Err(errors::field("Days", format!("it must be 1 to {LIMIT_DAYS}"), &days.to_string()));
    }
    let page =
        listing::page(permit, request.page_size, &request.page_token, &[&request.principal_arn, &days.to_string()])?;
    Ok((ListUnusedAccessRequest { days, ..request }, page))
}

/// Deliveries are not calls and have no records, so a role uses the action of every target that is set to use it.
fn add_deliveries(account: &AccountAnalysis, usage: &mut Usage) {
    // A role also serves its account's targets on the buses of others.
    for lane in account.view.lanes_from(Uid(0)) {
        if let Some(role) = role_of(&account.view, lane).filter(|role| role.account() == Some(account.scope.account()))
            && let Some(role) = account.view.iam.role_of(&role.to_string())
        {
            let actions = match lane.pipe_part() {
                Some(Part::Source) => source_actions(&lane.target.arn).to_vec(),
                _ => Vec::from_iter(kinds::of(&lane.target).map(|kind| kind.action())),
            };
            usage.entry(role.uid).or_default().extend(actions.into_iter().map(str::to_owned));
        }
    }
}

fn is_data_action(action: &str) -> bool {
    action == "kms:Decrypt"
        || Operation::ALL.iter().any(|operation| is_data(operation.name()) && operation.action() == action)
}

fn finding(unused: Vec<(String, Answer)>, coverage: Coverage) -> Option<Finding> {
    if unused.is_empty() {
        return None;
    }
    let (actions, answers): (Vec<String>, Vec<Answer>) = unused.into_iter().unzip();
    let is_uncertain = answers.iter().any(|answer| matches!(answer, Answer::Undecided(_)));
    let doubt = coverage.gap.or(is_uncertain.then_some("the policies may not allow all of these"));
    let note = doubt.map(|why| format!(" ({why})")).unwrap_or_default();
    let message = format!("no recorded use since {}{note}: {}", coverage.since.rfc3339_seconds(), actions.join(", "));
    let examples = answers.into_iter().find_map(Answer::example).into_iter().collect();
    Some(Finding { undecided: doubt.is_some(), ..Finding::new(Code::Unused, message, examples) })
}

impl Handlers {
    async fn handle_list_unused(
        &self,
        validated: Validated<(ListUnusedAccessRequest, Page)>,
    ) -> Result<ListUnusedAccessResponse, Refusal> {
        let (permit, (request, page)) = validated.into_parts();
        let account = self.account_analysis(&permit, request.allow_stale).await?;
        let arn = listing::own_arn(&account, "PrincipalArn", &request.principal_arn)?;
        let mut attributes = vec![(Attribute::AccountId, permit.account().to_string())];
        match arn.splitn(6, ':').last().unwrap_or_default().split_once('/') {
            Some(("user", path)) => {
                attributes.push((Attribute::Username, path.rsplit('/').next().unwrap_or_default().to_owned()))
            }
            Some(("role", _)) => {}
            _ if arn.is_empty() => {}
            _ => return Err(errors::field("PrincipalArn", "it must be the ARN of a user or role", &arn)),
        }
        let (start, mut usage) = (Millis(account.now.0.saturating_sub(u64::from(request.days) * DAY_MS)), Usage::new());
        let management = usage::scan(&self.services, Log::Management, &attributes, start, &mut usage).await?;
        let data = usage::scan(&self.services, Log::Data, &attributes, start, &mut usage).await?;
        // Management calls use data actions too, as when a target without a role is added.
        let data = Coverage { since: data.since.max(management.since), gap: data.gap.or(management.gap) };
        let fill = move |listing: &mut Listing| -> Result<(), Refusal> {
            add_deliveries(&account, &mut usage);
            let subjects = account.subjects();
            for subject in listing::select(&subjects, &arn)?.iter().filter(|subject| subject.grants.is_some()) {
                listing.add(&subject.arn, |budget| {
                    let uid = account.view.iam.principal_uid(&subject.arn);
                    let mut used = uid.and_then(|uid| usage.remove(&uid)).unwrap_or_default();
                    used.extend(NOT_TRACKED.map(str::to_owned));
                    let unused = account.granted_actions(&subject.arn, &used, budget);
                    let (on_data, others) = unused.into_iter().partition(|(action, _)| is_data_action(action));
                    finding(others, management).into_iter().chain(finding(on_data, data)).collect()
                });
            }
            Ok(())
        };
        let (findings, next_page_token) = self.findings_page(&page, fill).await?;
        Ok(ListUnusedAccessResponse { findings, next_page_token })
    }
}

handlers! {
    ListUnusedAccessRequest: check => handle_list_unused;
}
