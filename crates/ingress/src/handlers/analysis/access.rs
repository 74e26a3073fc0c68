//! Lists who can perform an action, and the findings about an account's policies.

use std::collections::BTreeSet;

use bascule_api::iam::v1::{
    FindingType, ListAccessRequest, ListAccessResponse, ListFindingsRequest, ListFindingsResponse,
};
use bascule_api::status::Refusal;
use bascule_policy::catalog;
use bascule_routing::authorizer::EVENTS_SERVICE;
use bascule_routing::authorizer::analysis::escalation::escalations;

use super::listing::{self, Listing};
use crate::errors;
use crate::handlers::{ApiService, handlers};
use crate::page::Page;
use crate::stack::{Authorized, Validated};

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

impl ApiService {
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
            for subject in principals.chain([arn.as_str(), EVENTS_SERVICE]).collect::<BTreeSet<_>>() {
                listing.add(subject, |budget| {
                    let mut findings = Vec::from_iter(account.access(subject, &action, &arn, budget));
                    if subject == arn {
                        findings.extend(account.outside_access(&action, &arn, budget));
                    }
                    findings
                });
            }
            Ok(())
        };
        let (findings, next_page_token) = self.findings_page(&page, fill).await?;
        Ok(ListAccessResponse { findings, next_page_token })
    }

    async fn handle_list_findings(
        &self,
        validated: Validated<(ListFindingsRequest, Page)>,
    ) -> Result<ListFindingsResponse, Refusal> {
        let (permit, (request, page)) = validated.into_parts();
        let account = self.account_analysis(&permit, request.allow_stale).await?;
        let (kind, arn) = (request.finding_type(), listing::own_arn(&account, "SubjectArn", &request.subject_arn)?);
        let fill = move |listing: &mut Listing| -> Result<(), Refusal> {
            let subjects = account.subjects();
            for subject in
                listing::select(&subjects, &arn)?.iter().filter(|one| one.grants.is_some() || !one.document.is_empty())
            {
                listing.add(&subject.arn, |budget| match kind {
                    FindingType::ExternalAccess | FindingType::Unspecified => account.exposure(subject, budget),
                    FindingType::Statements => account.statements(subject, budget),
                    FindingType::Escalation => escalations(&account, &subjects, &subject.arn, budget),
                });
            }
            Ok(())
        };
        let (findings, next_page_token) = self.findings_page(&page, fill).await?;
        Ok(ListFindingsResponse { findings, next_page_token })
    }
}

handlers! {
    ListAccessRequest: check_access => handle_list_access;
    ListFindingsRequest: check_findings => handle_list_findings;
}
