//! The permissions that this feature's requests need.

use bascule_permissions::operation::Operation;
use bascule_permissions::{Access, Accesses, requires_permission};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    CreateConsoleLink: scope.everything();
    CreateBackup | DescribeCluster | DescribeClusterSettings | UpdateClusterSettings | ListNodes | CreateJoinToken
    | ListJoinTokens | DeleteJoinToken | FinishUpgrade | HoldUpgrade | ResumeUpgrade | StartRotation
    | GrowCluster | DescribeRotation | RetireOldKeys | RevokeCertificate | ListRevokedCertificates: scope.whole_cluster();
    ListIssuedCertificates | CloseFirstUseWindow | PostponeRetirement: scope.whole_cluster();
    DrainNode | ResumeNode | RemoveNode | CanStopNode: scope.cluster_node(request.node_id);
    // With a majority this is an ordinary backup, so a policy that denies those must deny it too.
    CreateEmergencyBackup: scope.whole_cluster() => {
        let ordinary = Access::of(Operation::CreateBackup, request.resource(scope));
        Accesses::one(access).and([ordinary])
    };
}
