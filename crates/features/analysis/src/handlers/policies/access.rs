//! Lists who can perform an action, and the findings about an account's policies.

use std::collections::BTreeSet;

use bascule_api::iam::v1::{
    AccessFinding, FindingType, ListAccessRequest, ListAccessResponse, ListFindingsRequest, ListFindingsResponse,
};
use bascule_api::status::Refusal;
use bascule_authz::EVENTS_SERVICE;
use bascule_authz::analysis::AccountAnalysis;
use bascule_authz::analysis::escalation::escalations;
use bascule_authz::entrance::Destination;
use bascule_authz::target_authz::PUT_EVENTS;
use bascule_handlers::page::Page;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_permissions::operation::Operation;
use bascule_policy::analysis::{Budget, Code, Finding};
use bascule_policy::catalog;
use bascule_view::open_settings;

use super::listing::{self, Listing};
use crate::{Handlers, entrances};

fn check_access(permit: &Authorized, mut request: ListAccessRequest) -> Result<(ListAccessRequest, Page), Refusal> {
    let Some(action) = catalog::actions().find(|action| action.eq_ignore_ascii_case(&request.action_name)) else {
        let reason = "it must be an action of Bascule without wildcards, such as `events:PutEvents`";
        return Err(errors::field("ActionName", reason, &request.action_name));
    };
    if request.resource_arn.is_empty() {
        request.resource_arn.push('*');
    }
    if !bascule_policy::analysis::applies_to(&action, &request.resource_arn) {
        let reason = format!(
            "{action} does not apply to it; give an ARN of the right type, or none if the action has no resource"
        );
        return Err(errors::field("ResourceArn", reason, &request.resource_arn));
    }
    let page = listing::page(permit, request.page_size, &request.page_token, &[&action, &request.resource_arn])?;
    Ok((ListAccessRequest { action_name: action, ..request }, page))
}

fn check_findings(permit: &Authorized, request: ListFindingsRequest) -> Result<(ListFindingsRequest, Page), Refusal> {
    let number = request.finding_type.to_string();
    if request.finding_type() == FindingType::Unspecified {
        return Err(errors::field("FindingType", "it must be EXTERNAL_ACCESS, STATEMENTS or ESCALATION", &number));
    }
    let page = listing::page(permit, request.page_size, &request.page_token, &[&number, &request.subject_arn])?;
    Ok((request, page))
}

/// Returns what a principal can do. For the resource itself as `subject`, returns whom it admits from outside.
fn by_calls(
    account: &AccountAnalysis,
    subject: &str,
    (action, arn): (&str, &str),
    budget: &mut Budget,
) -> Vec<Finding> {
    let bus = match account.destination(action, arn) {
        Some(Destination::Bus(bus)) => Some(bus),
        _ => None,
    };
    let mut findings = Vec::new();
    // Some buses take no puts, whatever the policies say. And a rule reaches a bus only with a role.
    if !bus.is_some_and(|bus| bus.is_audit_bus || bus.consent.is_some() || subject == EVENTS_SERVICE) {
        findings.extend(account.access(subject, action, arn, budget));
        if subject == arn {
            findings.extend(account.outside_access(action, arn, budget));
        }
    }
    if let Some(bus) = bus.filter(|_| findings.is_empty()) {
        findings.extend(entrances::by_other_operation(account, subject, bus, budget));
    }
    findings
}

/// Only the management account may read the cluster's settings.
fn open_settings(account: &AccountAnalysis) -> Vec<AccessFinding> {
    let cluster = account.view.cluster.as_ref().filter(|it| it.scope.account() == account.scope.account());
    let open =
        cluster.into_iter().flat_map(|cluster| open_settings::of(account.view.settings()).map(move |it| (cluster, it)));
    let each = open.map(|(cluster, (flag, gap))| {
        let message = format!("{gap}; to prevent that, run `bascule cluster settings {flag} true`");
        listing::to_api(&cluster.arn(), Finding::new(Code::OpenSetting, message, Vec::new()))
    });
    each.collect()
}

/// An external id lets its holder assume a role, so only a caller who may read the trust policy sees it.
fn without_secrets(permit: &Authorized, mut findings: Vec<AccessFinding>) -> Vec<AccessFinding> {
    for example in findings.iter_mut().flat_map(|finding| &mut finding.examples) {
        let ids = example.context_entries.iter_mut().filter(|entry| entry.key.eq_ignore_ascii_case("sts:ExternalId"));
        for entry in ids.filter(|_| !permit.may_read_events(Operation::GetRole, &example.resource_arn)) {
            entry.values = vec!["[withheld]".to_owned()];
        }
    }
    findings
}

impl Handlers {
    async fn handle_list_access(
        &self,
        validated: Validated<(ListAccessRequest, Page)>,
    ) -> Result<ListAccessResponse, Refusal> {
        let (permit, (request, page)) = validated.into_parts();
        let account = self.account_analysis(&permit, request.allow_stale).await?;
        let (action, arn) = (request.action_name, request.resource_arn);
        let arn = if arn == "*" { arn } else { listing::own_arn(&account, "ResourceArn", &arn)? };
        let fill = move |listing: &mut Listing| {
            let subjects = account.subjects();
            let principals =
                subjects.iter().filter(|subject| subject.grants.is_some()).map(|subject| subject.arn.as_str());
            let to = account.destination(&action, &arn);
            let sources = to.map(|to| entrances::of(&account, to)).unwrap_or_default();
            let senders = sources.iter().map(|source| source.sender.source());
            for subject in principals.chain(senders).chain([arn.as_str(), EVENTS_SERVICE]).collect::<BTreeSet<_>>() {
                listing.add(subject, |budget| {
                    let mut findings = by_calls(&account, subject, (&action, &arn), budget);
                    for source in sources.iter().filter(|source| source.sender.source() == subject) {
                        let claim = format!("{} can perform {action}", source.label);
                        findings.extend(
                            to.and_then(|to| account.entrance_access(source, to, (Code::Allowed, &claim), budget)),
                        );
                    }
                    findings
                });
            }
            Ok(())
        };
        let (findings, next_page_token) = self.findings_page(&page, fill).await?;
        Ok(ListAccessResponse { findings: without_secrets(&permit, findings), next_page_token })
    }

    async fn handle_list_findings(
        &self,
        validated: Validated<(ListFindingsRequest, Page)>,
    ) -> Result<ListFindingsResponse, Refusal> {
        let (permit, (request, page)) = validated.into_parts();
        let account = self.account_analysis(&permit, request.allow_stale).await?;
        let (kind, arn) = (request.finding_type(), listing::own_arn(&account, "SubjectArn", &request.subject_arn)?);
        let lists_settings = request.include_missing_policies && kind == FindingType::ExternalAccess && arn.is_empty();
        let open = if lists_settings && request.page_token.is_empty() { open_settings(&account) } else { Vec::new() };
        let fill = move |listing: &mut Listing| -> Result<(), Refusal> {
            let log_policies = if kind == FindingType::Statements { account.log_policies() } else { Vec::new() };
            let subjects = account.subjects_with(&log_policies);
            let lists_missing = request.include_missing_policies && kind == FindingType::ExternalAccess;
            for subject in listing::select(&subjects, &arn)? {
                let missing = account.missing_policy(subject).filter(|_| lists_missing);
                // A bus can have outside senders without a policy.
                let is_bus = account.destination(PUT_EVENTS, &subject.arn).is_some();
                if subject.grants.is_none() && subject.document.is_empty() && !is_bus {
                    continue;
                }
                listing.add(&subject.arn, |budget| match kind {
                    FindingType::ExternalAccess | FindingType::Unspecified => {
                        let senders = entrances::of_outsiders(&account, &subject.arn, budget);
                        let subscribers = account.remaining_subscribers(subject);
                        account
                            .exposure(subject, budget)
                            .into_iter()
                            .chain(senders)
                            .chain(subscribers)
                            .chain(missing)
                            .collect()
                    }
                    FindingType::Statements => account.statements(subject, budget),
                    FindingType::Escalation => escalations(&account, &subjects, &subject.arn, budget),
                });
            }
            Ok(())
        };
        let (findings, next_page_token) = self.findings_page(&page, fill).await?;
        Ok(ListFindingsResponse { findings: without_secrets(&permit, [open, findings].concat()), next_page_token })
    }
}

handlers! {
    ListAccessRequest: check_access => handle_list_access;
    ListFindingsRequest: check_findings => handle_list_findings;
}
