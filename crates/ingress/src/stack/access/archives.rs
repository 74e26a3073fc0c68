//! Permissions required by archive requests.

use bascule_api::v1::{
    CreateArchiveRequest, DeleteArchiveRequest, DescribeArchiveRequest, ListArchivesRequest, ReadArchiveRequest,
    UpdateArchiveRequest,
};
use bascule_statemachine::control::archive::KIND;

use crate::handlers::resources::archive::Archives;
use crate::operation::OperationRequest;
use crate::stack::access::{
    Access, Accesses, NamedResource, RequestScope, RequiresPermissions, requires_permission, resources,
};

/// A policy can grant the right to read events, so managing an archive is not enough to set one.
const PUT_POLICY: &str = "bascule:PutArchivePolicy";

pub(super) fn by_name_or_arn(scope: &RequestScope, text: &str) -> NamedResource {
    if text.starts_with("arn:") { scope.resource_by_arn(KIND, text) } else { scope.resource(KIND, text) }
}

requires_permission! {
    DescribeArchiveRequest |request, scope| by_name_or_arn(scope, &request.name);
    ReadArchiveRequest |request, scope| by_name_or_arn(scope, &request.name);
    DeleteArchiveRequest |request, scope| scope.resource(KIND, &request.name);
    ListArchivesRequest |_request, scope| scope.everything();
}

impl RequiresPermissions for CreateArchiveRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        scope.resource(KIND, &self.name)
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let with_arn = Self { event_bus_arn: scope.bus(&self.event_bus_arn).arn, ..self.clone() };
        let policy = (!self.policy.is_empty()).then(|| Access::to(PUT_POLICY, self.resource(scope)));
        resources::accesses::<Archives, _>(&with_arn, Self::OPERATION, scope).and(policy)
    }
}

impl RequiresPermissions for UpdateArchiveRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        scope.resource(KIND, &self.name)
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let policy = self.policy.is_some().then(|| Access::to(PUT_POLICY, self.resource(scope)));
        resources::accesses::<Archives, _>(self, Self::OPERATION, scope).and(policy)
    }
}
