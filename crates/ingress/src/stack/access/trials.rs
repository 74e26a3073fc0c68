//! Permissions required to try a pattern or a policy. A trial also needs the rights to read what it examines.

use bascule_api::iam::v1::TryPolicyRequest;
use bascule_api::v1::TryPatternRequest;

use crate::operation::{Operation, OperationRequest};
use crate::stack::access::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions, archives};

impl RequiresPermissions for TryPatternRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        scope.everything()
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let events = if self.archive_name.is_empty() {
            [Operation::SearchEvents, Operation::GetEvent]
                .map(|it| Access::of(it, scope.bus(&self.event_bus_name)))
                .to_vec()
        } else {
            vec![Access::of(Operation::ReadArchive, archives::by_name_or_arn(scope, &self.archive_name))]
        };
        let rule = (!self.rule.is_empty())
            .then(|| Access::of(Operation::DescribeRule, scope.rule(&self.event_bus_name, &self.rule)));
        Accesses::one(Access::of(Self::OPERATION, self.resource(scope))).and(events).and(rule)
    }
}

impl RequiresPermissions for TryPolicyRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        scope.everything()
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        Accesses::one(Access::of(Self::OPERATION, self.resource(scope)))
            .and([Access::of(Operation::LookupEvents, scope.everything())])
            .and(self.data_calls.then(|| Access::to("bascule:ReadAuditData", scope.everything())))
    }
}
