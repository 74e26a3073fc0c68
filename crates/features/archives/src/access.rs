//! The permissions that this feature's requests need.

use bascule_permissions::archives::by_name_or_arn;
use bascule_permissions::replays::{event_accesses, is_redrive};
use bascule_permissions::target_use::ReplayTargets;
use bascule_permissions::updates::Update;
use bascule_permissions::{Accesses, requires_permission};
use bascule_view::replay::KIND;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    ReadArchive: by_name_or_arn(scope, &request.name);
    DescribeReplay | PauseReplay | CancelReplay | DeleteReplay: scope.resource(KIND, &request.name);
    ListReplays: scope.everything();
    StartReplay: scope.resource(KIND, &request.name) => {
        let bus = request.destination.as_ref().map_or("", |destination| &destination.arn);
        let targets = request.destination.clone().filter(|_| !request.dry_run).map(|to| ReplayTargets {
            bus: to.arn,
            rule_arns: to.filter_arns,
            target_id: to.target_id,
            is_redrive: is_redrive(&request.event_source_arn),
        });
        let events = event_accesses(&request.event_source_arn, bus, request.dry_run, scope);
        Accesses::one(access).and(events).updating(targets.map(Update::StartReplay))
    };
    ResumeReplay: scope.resource(KIND, &request.name) => Accesses::one(access).updating(Some(Update::Resume));
}
