//! Expected permissions of session, simulation and analysis requests.

use bascule_api::iam::v1::{
    AssumeRoleRequest, CheckPolicyRequest, DescribeAccountSettingsRequest, GetCallerIdentityRequest, ListAccessRequest,
    ListFindingsRequest, ListUnusedAccessRequest, SimulatePrincipalPolicyRequest, UpdateAccountSettingsRequest,
};

use super::{Row, full, row, text};

const ROLE: &str = "iam:role/shipper";

/// One row for each operation.
pub fn rows() -> Vec<Row> {
    vec![
        row(
            &AssumeRoleRequest {
                role_arn: full(ROLE),
                role_session_name: text("night"),
                source_identity: text("ann"),
                tags: [(text("team"), text("night"))].into(),
                ..AssumeRoleRequest::default()
            },
            &[("sts:AssumeRole", ROLE), ("sts:SetSourceIdentity", ROLE), ("sts:TagSession", ROLE)],
        ),
        row(&ListAccessRequest::default(), &[("bascule:AnalyzeAccess", "*")]),
        row(&ListFindingsRequest::default(), &[("bascule:AnalyzeAccess", "*")]),
        row(&ListUnusedAccessRequest::default(), &[("bascule:ListUnusedAccess", "*")]),
        row(&CheckPolicyRequest::default(), &[("bascule:AnalyzeAccess", "*")]),
        row(&DescribeAccountSettingsRequest::default(), &[("bascule:DescribeAccountSettings", "*")]),
        row(&UpdateAccountSettingsRequest::default(), &[("bascule:UpdateAccountSettings", "*")]),
        row(&GetCallerIdentityRequest {}, &[("sts:GetCallerIdentity", "*")]),
        row(
            &SimulatePrincipalPolicyRequest {
                policy_source_arn: full("iam:user/service/orders"),
                ..SimulatePrincipalPolicyRequest::default()
            },
            &[("iam:SimulatePrincipalPolicy", "iam:user/service/orders")],
        ),
    ]
}
