//! Permissions required by admin requests: dead letters, delivery status, quotas, nodes, join tokens and revocations.

use bascule_api::admin::v1::{
    CanStopNodeRequest, CreateBackupRequest, CreateJoinTokenRequest, DeleteJoinTokenRequest, DescribeClusterRequest,
    DescribeDeliveryRequest, DescribeQuotasRequest, DescribeRotationRequest, DrainNodeRequest, FinishUpgradeRequest,
    HoldUpgradeRequest, ListDeadLettersRequest, ListJoinTokensRequest, ListNodesRequest,
    ListRevokedCertificatesRequest, RedriveDeadLettersRequest, RemoveNodeRequest, ResumeNodeRequest,
    ResumeUpgradeRequest, RetireOldKeysRequest, RevokeCertificateRequest, StartRotationRequest, UpdateQuotasRequest,
};

use crate::operation::Operation;
use crate::stack::access::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, requires_permission,
};

requires_permission! {
    RedriveDeadLettersRequest RedriveDeadLetters |request, asking| asking.bus(&request.event_bus_name);
    DescribeDeliveryRequest DescribeDelivery |request, asking| asking.rule(&request.event_bus_name, &request.rule);
    DescribeQuotasRequest DescribeQuotas |_request, asking| asking.everything();
    UpdateQuotasRequest UpdateQuotas |_request, asking| asking.cluster();
    CreateBackupRequest CreateBackup |_request, asking| asking.whole_cluster();
    DescribeClusterRequest DescribeCluster |_request, asking| asking.whole_cluster();
    ListNodesRequest ListNodes |_request, asking| asking.whole_cluster();
    CreateJoinTokenRequest CreateJoinToken |_request, asking| asking.whole_cluster();
    ListJoinTokensRequest ListJoinTokens |_request, asking| asking.whole_cluster();
    DeleteJoinTokenRequest DeleteJoinToken |_request, asking| asking.whole_cluster();
    DrainNodeRequest DrainNode |request, asking| asking.cluster_node(request.node_id);
    ResumeNodeRequest ResumeNode |request, asking| asking.cluster_node(request.node_id);
    RemoveNodeRequest RemoveNode |request, asking| asking.cluster_node(request.node_id);
    CanStopNodeRequest CanStopNode |request, asking| asking.cluster_node(request.node_id);
    FinishUpgradeRequest FinishUpgrade |_request, asking| asking.whole_cluster();
    HoldUpgradeRequest HoldUpgrade |_request, asking| asking.whole_cluster();
    ResumeUpgradeRequest ResumeUpgrade |_request, asking| asking.whole_cluster();
    StartRotationRequest StartRotation |_request, asking| asking.whole_cluster();
    DescribeRotationRequest DescribeRotation |_request, asking| asking.whole_cluster();
    RetireOldKeysRequest RetireOldKeys |_request, asking| asking.whole_cluster();
    RevokeCertificateRequest RevokeCertificate |_request, asking| asking.whole_cluster();
    ListRevokedCertificatesRequest ListRevokedCertificates |_request, asking| asking.whole_cluster();
}

impl RequiresPermissions for ListDeadLettersRequest {
    const OPERATION: Operation = Operation::ListDeadLetters;

    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.bus(&self.event_bus_name)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let access = Access::of(Self::OPERATION, self.resource(request_scope));
        Accesses::one(access.with("bascule:OmitEvent", ConditionKeyValue::Bool(self.omit_event)))
    }
}
