//! Permissions required by admin requests: dead letters, delivery status, quotas, nodes, join tokens and revocations.

use bascule_api::admin::v1::{
    CanStopNodeRequest, CreateBackupRequest, CreateConsoleLinkRequest, CreateEmergencyBackupRequest,
    CreateJoinTokenRequest, DeleteJoinTokenRequest, DescribeClusterRequest, DescribeDeliveryRequest,
    DescribeQuotasRequest, DescribeRoleTokenIssuerRequest, DescribeRotationRequest, DrainNodeRequest,
    FinishUpgradeRequest, HoldUpgradeRequest, ListDeadLettersRequest, ListJoinTokensRequest, ListNodesRequest,
    ListRevokedCertificatesRequest, RedriveDeadLettersRequest, RemoveNodeRequest, ResumeNodeRequest,
    ResumeUpgradeRequest, RetireOldKeysRequest, RevokeCertificateRequest, RotateRoleTokenKeyRequest,
    StartRotationRequest, UpdateQuotasRequest,
};
use bascule_statemachine::codec::control::schedule_runs::GROUP_PREFIX;
use bascule_statemachine::level::resources::SCHEDULE_GROUP;

use crate::operation::{Operation, OperationRequest};
use crate::stack::access::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, requires_permission,
};

requires_permission! {
    DescribeDeliveryRequest |request, asking| asking.rule(&request.event_bus_name, &request.rule);
    DescribeQuotasRequest |_request, asking| asking.everything();
    CreateConsoleLinkRequest |_request, asking| asking.everything();
    UpdateQuotasRequest |_request, asking| asking.cluster();
    CreateBackupRequest |_request, asking| asking.whole_cluster();
    DescribeClusterRequest |_request, asking| asking.whole_cluster();
    ListNodesRequest |_request, asking| asking.whole_cluster();
    CreateJoinTokenRequest |_request, asking| asking.whole_cluster();
    ListJoinTokensRequest |_request, asking| asking.whole_cluster();
    DeleteJoinTokenRequest |_request, asking| asking.whole_cluster();
    DrainNodeRequest |request, asking| asking.cluster_node(request.node_id);
    ResumeNodeRequest |request, asking| asking.cluster_node(request.node_id);
    RemoveNodeRequest |request, asking| asking.cluster_node(request.node_id);
    CanStopNodeRequest |request, asking| asking.cluster_node(request.node_id);
    FinishUpgradeRequest |_request, asking| asking.whole_cluster();
    HoldUpgradeRequest |_request, asking| asking.whole_cluster();
    ResumeUpgradeRequest |_request, asking| asking.whole_cluster();
    StartRotationRequest |_request, asking| asking.whole_cluster();
    DescribeRotationRequest |_request, asking| asking.whole_cluster();
    RetireOldKeysRequest |_request, asking| asking.whole_cluster();
    DescribeRoleTokenIssuerRequest |_request, asking| asking.everything();
    RotateRoleTokenKeyRequest |_request, asking| asking.whole_cluster();
    RevokeCertificateRequest |_request, asking| asking.whole_cluster();
    ListRevokedCertificatesRequest |_request, asking| asking.whole_cluster();
}

impl RequiresPermissions for CreateEmergencyBackupRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        scope.whole_cluster()
    }

    /// With a majority this is an ordinary backup, so a policy that denies those must deny it too.
    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let ordinary = Access::of(Operation::CreateBackup, self.resource(scope));
        Accesses::one(Access::of(Self::OPERATION, self.resource(scope))).and([ordinary])
    }
}

/// Returns the bus or the group of schedules whose dead letters a request names.
fn dead_letter_owner(request_scope: &RequestScope, name: &str) -> NamedResource {
    match name.strip_prefix(GROUP_PREFIX) {
        Some(group) => request_scope.generic(&SCHEDULE_GROUP, group),
        None => request_scope.bus(name),
    }
}

impl RequiresPermissions for RedriveDeadLettersRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        dead_letter_owner(request_scope, &self.event_bus_name)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let on_bus = |operation| Access::of(operation, self.resource(request_scope));
        // Skipping the validation has the effect of turning the bus's validators off.
        let more = [Operation::UpdateValidator, Operation::UpdateEventBus].into_iter().filter(|_| self.skip_validation);
        Accesses::one(on_bus(Self::OPERATION)).and(more.map(on_bus))
    }
}

impl RequiresPermissions for ListDeadLettersRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        dead_letter_owner(request_scope, &self.event_bus_name)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let access = Access::of(Self::OPERATION, self.resource(request_scope));
        Accesses::one(access.with("bascule:OmitEvent", ConditionKeyValue::Bool(self.omit_event)))
    }
}
