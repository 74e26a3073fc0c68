//! The permissions that this feature's requests need.

use bascule_api::v1::{CreateScheduleRequest, ScheduleTarget, UpdateScheduleRequest};
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::schedules::{pass_role, schedule};
use bascule_permissions::updates::Update;
use bascule_permissions::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions, requires_permission};
use bascule_statemachine::level::resources::SCHEDULE_GROUP;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    DescribeSchedule | DeleteSchedule: schedule(&request.group_name, &request.name, scope);
    ListSchedules: scope.everything();
    DeleteScheduleGroup: scope.generic(&SCHEDULE_GROUP, &request.name) => {
        let schedules = Access::of(Operation::DeleteSchedule, schedule(&request.name, "*", scope));
        Accesses::one(access).and([schedules])
    };
}

macro_rules! defines_schedule {
    ($($request:ident),+) => {$(
        impl RequiresPermissions<Handlers> for $request {
            fn resource(&self, scope: &RequestScope) -> NamedResource {
                schedule(&self.group_name, &self.name, scope)
            }

            fn accesses(&self, scope: &RequestScope) -> Accesses {
                let target = self.target.clone().unwrap_or_default();
                definition_accesses(Access::of(Self::OPERATION, self.resource(scope)), target, scope)
            }
        }
    )+};
}

defines_schedule!(CreateScheduleRequest, UpdateScheduleRequest);

fn definition_accesses(own: Access, target: ScheduleTarget, scope: &RequestScope) -> Accesses {
    let pass = (!target.role_arn.is_empty()).then(|| pass_role(&target.role_arn, &own.resource, scope));
    Accesses::one(own).and(pass).updating(Some(Update::Schedule(Box::new(target))))
}
