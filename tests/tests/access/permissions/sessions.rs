//! Permission test rows for sessions and policy simulation. GetCallerIdentity needs no permission and is tested in
//! `super::super::sessions`.

use anyhow::ensure;
use bascule_api::iam::v1::{
    AssumeRoleRequest, AssumeRoleResponse, CheckPolicyRequest, FindingType, ListAccessRequest, ListFindingsRequest,
    ListUnusedAccessRequest, SimulatePrincipalPolicyRequest, TryPolicyRequest, UpdateAccountSettingsRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::principals::{allow, trust};
use bytes::Bytes;
use prost::Message as _;

use super::{Row, full, row, text};

const ROLE: &str = "iam:role/shipper";

/// Creates a role `shipper` that trusts the whole account, so the caller's own policy decides.
pub async fn set_up(operator: &Client) -> Outcome {
    operator.role("shipper", &trust(r#"{"AWS":"000000000000"}"#), "").await?;
    Ok(())
}

/// Optional session attributes need separate permissions.
pub fn rows() -> Vec<Row> {
    let mut rows = assumed();
    rows.extend(asked());
    rows
}

fn assumed() -> Vec<Row> {
    let bare =
        || AssumeRoleRequest { role_arn: full(ROLE), role_session_name: text("night"), ..AssumeRoleRequest::default() };
    let limited = AssumeRoleRequest { policy: allow("events:PutEvents", "*"), external_id: text("their-id"), ..bare() };
    let named = AssumeRoleRequest { source_identity: text("ann"), ..bare() };
    let tagged = AssumeRoleRequest { tags: [(text("team"), text("night"))].into(), ..bare() };
    let all = AssumeRoleRequest { source_identity: text("ann"), ..tagged.clone() };
    let assume = ("sts:AssumeRole", ROLE);
    let (name, tag) = (("sts:SetSourceIdentity", ROLE), ("sts:TagSession", ROLE));
    let each = [
        (bare(), vec![assume]),
        (limited, vec![assume]),
        (named, vec![assume, name]),
        (tagged, vec![assume, tag]),
        (all, vec![assume, name, tag]),
    ];
    let is_session = |answer: &Bytes| {
        let answer = AssumeRoleResponse::decode(answer.clone())?;
        let arn = "arn:aws:sts::000000000000:assumed-role/shipper/night";
        ensure!(answer.assumed_role_arn == arn && !answer.session_token.is_empty(), "{}", answer.assumed_role_arn);
        Ok(())
    };
    let rows = each.into_iter().map(|(request, asks)| row(&request, &asks).good(is_session));
    rows.collect()
}

fn asked() -> Vec<Row> {
    let simulated = ["iam:user/probe", ROLE].into_iter().map(|who| {
        let request = SimulatePrincipalPolicyRequest {
            policy_source_arn: full(who),
            action_names: vec![text("events:PutEvents")],
            ..SimulatePrincipalPolicyRequest::default()
        };
        row(&request, &[("iam:SimulatePrincipalPolicy", who)])
    });
    simulated.chain(analysis()).collect()
}

fn analysis() -> Vec<Row> {
    let access = ListAccessRequest { action_name: text("sqs:ListQueues"), ..Default::default() };
    let findings = ListFindingsRequest { finding_type: FindingType::ExternalAccess.into(), ..Default::default() };
    let unused = ListUnusedAccessRequest { principal_arn: full("iam:user/probe"), ..Default::default() };
    let document = text(r#"{"Statement":{"Effect":"Allow","Action":"sqs:*","Resource":"*"}}"#);
    let (subject_arn, policy_name) = (full("iam:user/probe"), text("draft"));
    let trial = TryPolicyRequest {
        document: document.clone(),
        subject_arn,
        policy_name,
        data_calls: true,
        ..Default::default()
    };
    let check = CheckPolicyRequest { document, kind: text("identity"), ..Default::default() };
    let update = UpdateAccountSettingsRequest { block_public_access: Some(false), ..Default::default() };
    vec![
        row(&access, &[("bascule:AnalyzeAccess", "*")]),
        row(&findings, &[("bascule:AnalyzeAccess", "*")]),
        row(&unused, &[("bascule:ListUnusedAccess", "*")]),
        row(&check, &[("bascule:AnalyzeAccess", "*")]),
        row(
            &trial,
            &[("bascule:AnalyzeAccess", "*"), ("cloudtrail:LookupEvents", "*"), ("bascule:ReadAuditData", "*")],
        ),
        row!(DescribeAccountSettings {} => [("bascule:DescribeAccountSettings", "*")]),
        row(&update, &[("bascule:UpdateAccountSettings", "*")]),
    ]
}
