//! Three mock nodes in three zones; the third is unreachable.

use bascule_api::admin::v1::certificates_server::Certificates;
use bascule_api::admin::v1::cluster_server::Cluster;
use bascule_api::admin::v1::rotation_server::Rotation;
use bascule_api::admin::v1::*;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_model::time::Millis;
use tonic::{Request, Response, Status};

use super::{MockCluster, gone};

fn node(id: u64, state: NodeState) -> Node {
    Node {
        id,
        zone: format!("z{id}"),
        state: state.into(),
        address: format!("n{id}:6473"),
        api_address: format!("n{id}:6470"),
        build: "0.1.0".into(),
        joined_time: Some(timestamp(Millis(1_000))),
        ..Default::default()
    }
}

fn described() -> DescribeClusterResponse {
    let sight = |id: u64, reachable: bool| NodeSight {
        node: Some(node(id, NodeState::Active)),
        reachable,
        silent_ms: Some(if reachable { 0 } else { 61_000 }),
        clock_ahead_ms: Some(0),
        led_group_count: u32::from(id == 1) * 2,
        group_count: 2,
        began_time: Some(timestamp(Millis(id * 1_000))),
        ready: reachable.then_some(true),
        not_ready_reason: None,
    };
    let replica = |node_id: u64, caught_up: bool| GroupReplica {
        node_id,
        votes: true,
        lag_entries: caught_up.then_some(0),
        caught_up,
        stalled: false,
    };
    let group = |id: u32, name: &str| Group {
        id,
        name: name.into(),
        leader_node_id: 1,
        term: 3,
        committed_index: 70,
        applied_index: 69,
        replicas: vec![replica(1, true), replica(2, true), replica(3, false)],
        ..Default::default()
    };
    DescribeClusterResponse {
        cluster_id: "07070707-0707-0707-0707-070707070707".into(),
        seen_from_node_id: 1,
        nodes: vec![sight(1, true), sight(2, true), sight(3, false)],
        groups: vec![group(0, "control"), group(1, "shard-1")],
        plan: Some(Plan::default()),
        upgrade: Some(upgrade()),
        ..Default::default()
    }
}

/// Every node has the new build, and the one-day wait is in progress.
fn upgrade() -> Upgrade {
    let raise_time = Some(timestamp(Millis(86_400_000)));
    Upgrade { level: 0, next_level: 1, highest_level: 1, raise_time, ..Default::default() }
}

fn plan() -> Option<Plan> {
    let step = PlanStep { group_id: 1, action: PlanAction::TransferLeader.into(), node_ids: vec![2] };
    let assignment = GroupAssignment { group_id: 1, voter_node_ids: vec![2, 1, 3], ..Default::default() };
    Some(Plan { assignments: vec![assignment], steps: vec![step] })
}

/// Refuses to remove node 1.
fn unless_needed<T>(id: u64, response: T) -> Result<T, Status> {
    match id {
        1 => Err(Refusal::new(Reason::InvalidState, "node `1` can't leave since `2` nodes would be left")
            .with_resource("node", "1")
            .to_status()),
        _ => Ok(response),
    }
}

answers! { Rotation:
    rewrap_under_root_key(RewrapUnderRootKeyRequest) -> RewrapUnderRootKeyResponse =
        |_| Ok(RewrapUnderRootKeyResponse { rewrapped_count: 2, old_root_key_ids: vec!["3b00".into()], ..Default::default() });
    destroy_old_root_keys(DestroyOldRootKeysRequest) -> DestroyOldRootKeysResponse =
        |_| Ok(DestroyOldRootKeysResponse { affected_backups: vec!["/backups/1.backup".into()], control_index: 7, ..Default::default() });
    start_rotation(StartRotationRequest) -> StartRotationResponse = |_| Ok(StartRotationResponse { control_index: 7 });
    describe_rotation(DescribeRotationRequest) -> DescribeRotationResponse = |_| Ok(DescribeRotationResponse {
        in_progress: true,
        remaining_steps: vec![RotationStep::IssueCertificates.into(), RotationStep::Reconnect.into()],
        awaited_nodes: [(2, "the disk is full"), (3, "")].map(|(node_id, why)| AwaitedNode { node_id, problem: why.into() }).into(),
        root_key_id: "4a01".into(),
        authorities: vec![ClusterAuthority { subject: "CN=bascule c".into(), active: true, ..Default::default() }],
        ..Default::default()
    });
    postpone_retirement(PostponeRetirementRequest) -> PostponeRetirementResponse = |it| match it.days {
        91.. => Err(Refusal::new(Reason::ValidationFailed, "Days is invalid: it must be 30 to 90.").to_status()),
        _ => Ok(PostponeRetirementResponse { retirement_time: Some(Default::default()), control_index: 7 }),
    };
    retire_old_keys(RetireOldKeysRequest) -> RetireOldKeysResponse = |it| match it.force {
        true => Ok(RetireOldKeysResponse { control_index: 7 }),
        false => Err(Refusal::new(Reason::InvalidState, "cluster `c` still has clients with certificates from an earlier CA")
            .with_resource("cluster", "c")
            .to_status()),
    };
}

answers! { Certificates:
    revoke_certificate(RevokeCertificateRequest) -> RevokeCertificateResponse = |it| {
        if it.serial_number == "client" {
            let why = "SerialNumber `client` is refused: it must be hexadecimal";
            return Err(Refusal::new(Reason::ValidationFailed, why).with_field("SerialNumber", why).to_status());
        }
        let revoked = RevokedCertificate { serial_number: it.serial_number.replace(':', ""), reason: it.reason, ..Default::default() };
        let revoked_certificate = (!it.validate_only).then_some(revoked);
        Ok(RevokeCertificateResponse { revoked_certificate, covers_callers: !it.validate_only, control_index: 7 })
    };
    close_first_use_window(CloseFirstUseWindowRequest) -> CloseFirstUseWindowResponse = |_| Ok(CloseFirstUseWindowResponse { control_index: 7 });
    list_issued_certificates(ListIssuedCertificatesRequest) -> ListIssuedCertificatesResponse = |it| {
        let (kind, state) = (CertificateKind::Client.into(), CertificateState::Valid.into());
        let one = |serial: &str| IssuedCertificate { serial_number: serial.into(), identity: "spiffe://c/app".into(), kind, state, ..Default::default() };
        let (issued_certificates, next_page_token) = super::page(&it.page_token, one);
        Ok(ListIssuedCertificatesResponse { issued_certificates, next_page_token })
    };
    list_revoked_certificates(ListRevokedCertificatesRequest) -> ListRevokedCertificatesResponse = |it| {
        let one = |serial: &str| RevokedCertificate { serial_number: serial.into(), identity: "spiffe://c/app".into(), ..Default::default() };
        let (revoked_certificates, next_page_token) = super::page(&it.page_token, one);
        Ok(ListRevokedCertificatesResponse { revoked_certificates, next_page_token })
    };
}

answers! { Cluster:
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse = |_| Ok(described());
    list_nodes(ListNodesRequest) -> ListNodesResponse = |it| {
        let (ids, next_page_token) = super::page(&it.page_token, |id| if id == "one" { vec![1, 2] } else { vec![3] });
        Ok(ListNodesResponse { nodes: ids.into_iter().flatten().map(|id| node(id, NodeState::Active)).collect(), next_page_token })
    };
    create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse = |it| {
        let token = if it.zone == "again" || it.validate_only { String::new() } else { "bascule1.dG9rZW4".into() };
        let join_token = (!it.validate_only).then(|| JoinToken { id: "t".into(), zone: it.zone, ..Default::default() });
        Ok(CreateJoinTokenResponse { join_token, token, control_index: 7 })
    };
    list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse = |it| {
        let (join_tokens, next_page_token) = super::page(&it.page_token, |id| JoinToken { id: id.into(), ..Default::default() });
        Ok(ListJoinTokensResponse { join_tokens, next_page_token })
    };
    describe_cluster_settings(DescribeClusterSettingsRequest) -> DescribeClusterSettingsResponse = |_| Ok(DescribeClusterSettingsResponse { settings: Some(ClusterSettings { require_read_access: true, ..Default::default() }) });
    update_cluster_settings(UpdateClusterSettingsRequest) -> UpdateClusterSettingsResponse = |it| Ok(UpdateClusterSettingsResponse { settings: Some(ClusterSettings { require_target_roles: it.require_target_roles(), ..Default::default() }), control_index: 7 });
    delete_join_token(DeleteJoinTokenRequest) -> DeleteJoinTokenResponse = |it| gone("join token", &it.token_id, DeleteJoinTokenResponse::default());
    drain_node(DrainNodeRequest) -> DrainNodeResponse = |it| unless_needed(it.node_id, DrainNodeResponse { node: Some(node(it.node_id, NodeState::Draining)), plan: plan(), control_index: 7 });
    resume_node(ResumeNodeRequest) -> ResumeNodeResponse = |it| unless_needed(it.node_id, ResumeNodeResponse { node: Some(node(it.node_id, NodeState::Active)), plan: None, control_index: 7 });
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse = |it| unless_needed(it.node_id, RemoveNodeResponse { node: Some(node(it.node_id, NodeState::Leaving)), plan: plan(), warnings: Vec::new(), control_index: 7 });
    can_stop_node(CanStopNodeRequest) -> CanStopNodeResponse = |it| match it.node_id {
        1 => Ok(CanStopNodeResponse { can_stop: false, obstacles: vec!["it leads control".into()], summary: Vec::new() }),
        _ => Ok(CanStopNodeResponse { can_stop: true, ..Default::default() }),
    };
    finish_upgrade(FinishUpgradeRequest) -> FinishUpgradeResponse = |it| match it.request_id.as_str() {
        "early" => Err(Refusal::new(Reason::InvalidState, "cannot finish the upgrade: these nodes run an older build, upgrade them first: 3.").to_status()),
        _ => Ok(FinishUpgradeResponse { level: 1, control_index: 7 }),
    };
    grow_cluster(GrowClusterRequest) -> GrowClusterResponse = |it| match it.group_count {
        257.. => Err(Refusal::new(Reason::ValidationFailed, "GroupCount is invalid: it must be 1 to 256.").to_status()),
        _ => Ok(GrowClusterResponse { growth: None, control_index: 7 }),
    };
    list_upgrade_changes(ListUpgradeChangesRequest) -> ListUpgradeChangesResponse = |_| Ok(ListUpgradeChangesResponse::default());
    hold_upgrade(HoldUpgradeRequest) -> HoldUpgradeResponse = |_| Ok(HoldUpgradeResponse { upgrade: Some(Upgrade { held: true, ..upgrade() }) });
    resume_upgrade(ResumeUpgradeRequest) -> ResumeUpgradeResponse = |_| Ok(ResumeUpgradeResponse { upgrade: Some(upgrade()) });
}
