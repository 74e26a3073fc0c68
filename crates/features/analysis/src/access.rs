//! The permissions that this feature's requests need.

use bascule_permissions::operation::Operation;
use bascule_permissions::{Access, Accesses, archives, requires_permission};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    ListAccess | ListFindings | ListUnusedAccess | CheckPolicy | DescribeAccountSettings | UpdateAccountSettings:
        scope.everything();
    ListUpgradeChanges: scope.whole_cluster();
    TryPattern: scope.everything() => {
        let events = if request.archive_name.is_empty() {
            [Operation::SearchEvents, Operation::GetEvent]
                .map(|it| Access::of(it, scope.bus(&request.event_bus_name)))
                .to_vec()
        } else {
            vec![Access::of(Operation::ReadArchive, archives::by_name_or_arn(scope, &request.archive_name))]
        };
        let rule = (!request.rule.is_empty())
            .then(|| Access::of(Operation::DescribeRule, scope.rule(&request.event_bus_name, &request.rule)));
        Accesses::one(access).and(events).and(rule)
    };
    TryPolicy: scope.everything() => {
        Accesses::one(access)
            .and([Access::of(Operation::LookupEvents, scope.everything())])
            .and(request.data_calls.then(|| Access::to("bascule:ReadAuditData", scope.everything())))
    };
}
