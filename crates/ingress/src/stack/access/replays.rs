//! Permissions required by replay requests. Starting one also needs the permissions to read and publish its events.

use bascule_api::v1::{
    CancelReplayRequest, DeleteReplayRequest, DescribeReplayRequest, ListReplaysRequest, PauseReplayRequest,
    ResumeReplayRequest, StartReplayRequest,
};
use bascule_model::arn::Arn;
use bascule_routing::replay::KIND;

use crate::operation::{Operation, OperationRequest};
use crate::stack::access::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, requires_permission,
};

requires_permission! {
    DescribeReplayRequest |request, asking| asking.resource(KIND, &request.name);
    ListReplaysRequest |_request, asking| asking.everything();
    PauseReplayRequest |request, asking| asking.resource(KIND, &request.name);
    ResumeReplayRequest |request, asking| asking.resource(KIND, &request.name);
    CancelReplayRequest |request, asking| asking.resource(KIND, &request.name);
    DeleteReplayRequest |request, asking| asking.resource(KIND, &request.name);
}

impl RequiresPermissions for StartReplayRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.resource(KIND, &self.name)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let bus = request_scope.bus(self.destination.as_ref().map_or("", |destination| &destination.arn));
        let start = |resource| Access::of(Self::OPERATION, resource);
        let accesses = Accesses::one(start(self.resource(request_scope))).and([start(bus.clone())]);
        let source = Arn::parse("EventSourceArn", &self.event_source_arn);
        if source.is_ok_and(|arn| arn.resource_of("events", "event-bus").is_some()) {
            return accesses.and([Access::of(Operation::RedriveDeadLetters, bus)]);
        }
        let archive = request_scope.resource_by_arn("archive", &self.event_source_arn);
        // A dry run needs to read too, because its counts reveal what the events contain.
        let accesses = accesses.and([start(archive.clone()), Access::of(Operation::ReadArchive, archive)]);
        accesses.and((!self.dry_run).then(|| put_any_event(bus)))
    }
}

/// The events' sources and detail types are unknown. A key that is listed twice cannot be evaluated, so a condition on
/// it never allows the request and always denies it.
fn put_any_event(bus: NamedResource) -> Access {
    let put = Access::of(Operation::PutEvents, bus).with("events:eventBusInvocation", ConditionKeyValue::Bool(false));
    ["events:source", "events:detail-type"].into_iter().fold(put, |put, key| put.with_text(key, "").with_text(key, ""))
}
