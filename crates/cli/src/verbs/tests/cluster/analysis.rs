//! The mock cluster's policy analysis.

use bascule_api::iam::v1::analysis_server::Analysis;
use bascule_api::iam::v1::*;
use tonic::{Request, Response, Status};

use super::MockCluster;

/// One finding with an example, and one that is undecided.
fn findings(code: &str) -> Vec<AccessFinding> {
    let example = AccessExample {
        principal: "arn:r".into(),
        role_session_name: "night".into(),
        action_name: "events:PutEvents".into(),
        resource_arn: "arn:b".into(),
        context_entries: vec![ContextEntry { key: "events:source".into(), values: vec!["shop".into()] }],
    };
    let finding =
        AccessFinding { code: code.into(), subject: "arn:r".into(), message: "why".into(), ..Default::default() };
    vec![AccessFinding { examples: vec![example], ..finding.clone() }, AccessFinding { undecided: true, ..finding }]
}

answers! { Analysis:
    list_access(ListAccessRequest) -> ListAccessResponse = |_| with!(ListAccessResponse findings: findings("ALLOWED"));
    list_findings(ListFindingsRequest) -> ListFindingsResponse = |it| super::gone("resource", it.subject_arn.trim_start_matches("arn:"), Default::default());
    list_unused_access(ListUnusedAccessRequest) -> ListUnusedAccessResponse = |_| Ok(Default::default());
    check_policy(CheckPolicyRequest) -> CheckPolicyResponse = |_| Ok(CheckPolicyResponse { findings: findings("NEW_ACCESS") });
    try_policy(TryPolicyRequest) -> TryPolicyResponse = |_| Ok(TryPolicyResponse { call_count: 2, ..Default::default() });
    describe_account_settings(DescribeAccountSettingsRequest) -> DescribeAccountSettingsResponse = |_| Ok(Default::default());
    update_account_settings(UpdateAccountSettingsRequest) -> UpdateAccountSettingsResponse = |_| Ok(UpdateAccountSettingsResponse { control_index: 7 });
}
