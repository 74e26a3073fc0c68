//! The permissions that this feature's requests need.

use bascule_api::admin::v1::{
    CheckTargetHealthRequest, ResendEventRequest, ResumeTargetRequest, TestTargetRequest, UnblockKeyRequest,
};
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::schedules::bus_or_group;
use bascule_permissions::target_use::TargetUse;
use bascule_permissions::updates::Update;
use bascule_permissions::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, requires_permission,
};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    PurgeDeadLetters: bus_or_group(scope, &request.event_bus_name);
    RedriveDeadLetters: bus_or_group(scope, &request.event_bus_name) => {
        let on_bus = |operation| Access::of(operation, request.resource(scope));
        // Skipping the validation has the effect of turning the bus's validators off.
        let more = [Operation::UpdateValidator, Operation::UpdateEventBus]
            .into_iter()
            .filter(|_| request.skip_validation);
        Accesses::one(on_bus(Self::OPERATION)).and(more.map(on_bus))
    };
    ListDeadLetters: bus_or_group(scope, &request.event_bus_name)
        => Accesses::one(access.with("bascule:OmitEvent", ConditionKeyValue::Bool(request.omit_event)));
    // The handler adds [`Access::to_redrive`] for each target that it finds.
    RedriveDeadLetterQueue: scope.queue(&request.queue_name) => {
        let on_queue = |operation| Access::of(operation, request.resource(scope));
        Accesses::one(on_queue(Self::OPERATION))
            .and([Operation::ReceiveMessage, Operation::DeleteMessage].map(on_queue))
    };
    ListRecordedDeliveries: scope.bus(&request.event_bus_name);
    DescribeDelivery | PauseTarget | ListBlockedKeys: scope.rule(&request.event_bus_name, &request.rule);
}

macro_rules! uses_target {
    ($($request:ident: $how:ident;)+) => {$(
        impl RequiresPermissions<Handlers> for $request {
            fn resource(&self, request_scope: &RequestScope) -> NamedResource {
                request_scope.rule(&self.event_bus_name, &self.rule)
            }

            fn accesses(&self, request_scope: &RequestScope) -> Accesses {
                let own = Access::of(Self::OPERATION, self.resource(request_scope));
                Accesses::one(own).updating(Some(Update::UseTargets(Some(vec![self.target_id.clone()]), TargetUse::$how)))
            }
        }
    )+};
}

uses_target! {
    TestTargetRequest: Send;
    ResumeTargetRequest: Trigger;
    UnblockKeyRequest: Trigger;
    CheckTargetHealthRequest: Trigger;
    // The handler adds `Access::to_read_events` for the place where it finds the event.
    ResendEventRequest: Trigger;
}
