//! Permission test rows for nodes and join tokens. On a single daemon, an authorized call gets as far as a not-found
//! error.

use bascule_api::admin::v1::{
    AuditCategory, AuditFilter, DescribeClusterRequest, DescribeRoleTokenIssuerRequest, DescribeRotationRequest,
    GetAuditManifestRequest, GetAuditPublicKeyRequest, LookupEventsRequest, ReadAuditLogRequest, RetireOldKeysRequest,
    RotateRoleTokenKeyRequest, StartRotationRequest, TailAuditRecordsRequest,
};
use bascule_api::admin::v1::{DestroyOldRootKeysRequest, RewrapUnderRootKeyRequest};
use bascule_tests::Outcome;
use bascule_tests::client::Client;

use super::{Row, row, text};

/// The id of a node that does not exist.
const NOBODY: u64 = 99;
const NODE: &str = "bascule:node/99";
/// The error reason for that node.
const MISSING: &str = "RESOURCE_NOT_FOUND";

/// The cluster's id.
pub async fn set_up(operator: &Client) -> Outcome<String> {
    let answer = operator.session().cluster().describe_cluster(DescribeClusterRequest {}).await?;
    Ok(answer.into_inner().cluster_id)
}

/// One row for each operation.
pub fn rows(id: &str) -> Vec<Row> {
    let cluster = format!("bascule:cluster/{id}");
    let cluster = cluster.as_str();
    let nodes = vec![
        row!(DescribeCluster {} => [("bascule:DescribeCluster", cluster)]),
        row!(ListNodes {} => [("bascule:ListNodes", cluster)]),
        // This daemon has no peer listener, so no node could join.
        row!(CreateJoinToken {} => [("bascule:CreateJoinToken", cluster)]).then_refused("INVALID_STATE"),
        row!(ListJoinTokens {} => [("bascule:ListJoinTokens", cluster)]),
        row!(DeleteJoinToken { token_id: text("none") } => [("bascule:DeleteJoinToken", cluster)])
            .then_refused(MISSING),
        row!(DrainNode { node_id: NOBODY } => [("bascule:DrainNode", NODE)]).then_refused(MISSING),
        row!(ResumeNode { node_id: NOBODY } => [("bascule:ResumeNode", NODE)]).then_refused(MISSING),
        row!(RemoveNode { node_id: NOBODY } => [("bascule:RemoveNode", NODE)]).then_refused(MISSING),
        row!(CanStopNode { node_id: NOBODY } => [("bascule:CanStopNode", NODE)]).then_refused(MISSING),
    ];
    nodes
        .into_iter()
        .chain(upgrade(cluster))
        .chain(settings(cluster))
        .chain(backups(cluster))
        .chain(certificates(cluster))
        .chain(rotation(cluster))
        .chain(tokens_and_links(cluster))
        .chain(audit_proofs(cluster))
        .chain(audit(cluster))
        .collect()
}

/// Rows for both kinds of backup.
fn backups(cluster: &str) -> [Row; 2] {
    [
        row!(CreateBackup {} => [("bascule:CreateBackup", cluster)]),
        row!(CreateEmergencyBackup {} => [
            ("bascule:CreateEmergencyBackup", cluster), ("bascule:CreateBackup", cluster),
        ]),
    ]
}

/// Rows for reading both audit logs of all accounts.
fn audit(cluster: &str) -> [Row; 2] {
    let filter =
        Some(AuditFilter { category: AuditCategory::All.into(), all_accounts: true, ..AuditFilter::default() });
    let lookup = LookupEventsRequest { filter: filter.clone(), page_size: 1, ..LookupEventsRequest::default() };
    let needed =
        [("cloudtrail:LookupEvents", "*"), ("bascule:ReadAuditData", "*"), ("bascule:ReadOrganizationAudit", cluster)];
    [row(&lookup, &needed), row(&TailAuditRecordsRequest { filter }, &needed)]
}

/// Rows for certificates issued by the cluster's CA.
fn certificates(cluster: &str) -> [Row; 5] {
    [
        row!(RevokeCertificate { serial_number: text("4a01") } => [("bascule:RevokeCertificate", cluster)]),
        row!(ListRevokedCertificates {} => [("bascule:ListRevokedCertificates", cluster)]),
        row!(ListIssuedCertificates {} => [("bascule:ListIssuedCertificates", cluster)]),
        row!(CloseFirstUseWindow {} => [("bascule:CloseFirstUseWindow", cluster)]),
        row!(PostponeRetirement { days: 60, reason: text("audit") } => [("bascule:PostponeRetirement", cluster)])
            .then_refused("INVALID_STATE"),
    ]
}

/// Rows for the rotation of the cluster's keys. They are dry runs, because one change would block the next.
fn rotation(cluster: &str) -> [Row; 5] {
    let start = StartRotationRequest { root_key: true, validate_only: true, ..StartRotationRequest::default() };
    let retire = RetireOldKeysRequest { validate_only: true, ..RetireOldKeysRequest::default() };
    let describe = DescribeRotationRequest::default();
    let destroy = DestroyOldRootKeysRequest { validate_only: true, ..DestroyOldRootKeysRequest::default() };
    [
        row(&start, &[("bascule:StartRotation", cluster)]),
        row(&RewrapUnderRootKeyRequest::default(), &[("bascule:RewrapUnderRootKey", cluster)]),
        row(&destroy, &[("bascule:DestroyOldRootKeys", cluster)]),
        row(&describe, &[("bascule:DescribeRotation", cluster)]),
        row(&retire, &[("bascule:RetireOldKeys", cluster)]),
    ]
}

fn tokens_and_links(cluster: &str) -> [Row; 3] {
    let (describe, rotate) = (DescribeRoleTokenIssuerRequest::default(), RotateRoleTokenKeyRequest::default());
    [
        row(&describe, &[("bascule:DescribeRoleTokenIssuer", "*")]),
        row(&rotate, &[("bascule:RotateRoleTokenKey", cluster)]),
        row!(CreateConsoleLink {} => [("bascule:CreateConsoleLink", "*")]),
    ]
}

fn audit_proofs(cluster: &str) -> [Row; 4] {
    let (key, manifest) = (GetAuditPublicKeyRequest {}, GetAuditManifestRequest::default());
    let read = ReadAuditLogRequest { node_id: 1, log: "data".to_owned(), ..ReadAuditLogRequest::default() };
    [
        row(&key, &[("bascule:GetAuditPublicKey", cluster)]),
        row(&manifest, &[("bascule:GetAuditManifest", cluster)]),
        row(&read, &[("bascule:ReadAuditLog", cluster), ("bascule:ReadAuditData", "*")]),
        row!(AcknowledgeAuditLoss { loss: text("node-1/data:1"), reason: text("known") } => [("bascule:AcknowledgeAuditLoss", cluster)])
            .then_refused("VALIDATION_FAILED"),
    ]
}

fn settings(cluster: &str) -> [Row; 3] {
    [
        row!(GrowCluster { group_count: 257 } => [("bascule:GrowCluster", cluster)]).then_refused("VALIDATION_FAILED"),
        row!(DescribeClusterSettings {} => [("bascule:DescribeClusterSettings", cluster)]),
        row!(UpdateClusterSettings { require_target_roles: Some(false) } => [
            ("bascule:UpdateClusterSettings", cluster),
        ]),
    ]
}

fn upgrade(cluster: &str) -> [Row; 4] {
    [
        row!(FinishUpgrade {} => [("bascule:FinishUpgrade", cluster)]),
        row!(ListUpgradeChanges {} => [("bascule:ListUpgradeChanges", cluster)]),
        row!(HoldUpgrade {} => [("bascule:HoldUpgrade", cluster)]),
        row!(ResumeUpgrade {} => [("bascule:ResumeUpgrade", cluster)]),
    ]
}
