//! Permission test rows for managed policies.

use bascule_api::iam::v1::GetPolicyRequest;
use bascule_tests::principals::allow;

use super::{Row, full, row, text};

const POLICY: &str = "iam:policy/team/Own";
const BUILT_IN: &str = "arn:aws:iam::aws:policy/BasculePublisher";

/// Rows that create the policy `Own`, add a version, and delete it.
pub fn rows() -> Vec<Row> {
    let mut rows = create_rows();
    rows.extend(versions());
    rows
}

fn create_rows() -> Vec<Row> {
    let get = |arn: &str| GetPolicyRequest { policy_arn: full(arn), ..GetPolicyRequest::default() };
    vec![
        row!(CreatePolicy {
            policy_name: text("Own"), path: text("/team/"), policy_document: allow("events:PutEvents", "*"),
        } => [("iam:CreatePolicy", POLICY)]),
        row(&get(POLICY), &[("iam:GetPolicy", POLICY)]),
        // Built-in policies are shared by all accounts, but reading them still needs permission.
        row(&get(BUILT_IN), &[("iam:GetPolicy", BUILT_IN)]),
        row!(ListPolicies {} => [("iam:ListPolicies", "*")]),
    ]
}

fn versions() -> Vec<Row> {
    vec![
        row!(CreatePolicyVersion { policy_arn: full(POLICY), policy_document: allow("events:PutRule", "*") } => [
            ("iam:CreatePolicyVersion", POLICY),
        ]),
        row!(SetDefaultPolicyVersion { policy_arn: full(POLICY), version_id: text("v2") } => [
            ("iam:SetDefaultPolicyVersion", POLICY),
        ]),
        row!(DeletePolicyVersion { policy_arn: full(POLICY), version_id: text("v1") } => [
            ("iam:DeletePolicyVersion", POLICY),
        ]),
        row!(DeletePolicy { policy_arn: full(POLICY) } => [("iam:DeletePolicy", POLICY)]),
    ]
}
