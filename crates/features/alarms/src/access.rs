//! The permissions that this feature's requests need.

use bascule_authz::Requirement;
use bascule_handlers::resources::access;
use bascule_model::name::BusName;
use bascule_permissions::metrics::read_metric;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::requires_permission;
use bascule_permissions::updates::Update;
use bascule_permissions::{Access, Accesses, RequestScope};

use crate::Handlers;
use crate::handlers::Alarms;
use crate::stored::ALARM_EVENT;

/// An alarm puts its name and description on the default bus, so its author must not be denied that.
fn announce(scope: &RequestScope) -> Access {
    let [source, detail_type] = ALARM_EVENT;
    let put = Access::of(Operation::PutEvents, scope.bus(BusName::DEFAULT)).requiring(Requirement::NoCallerDeny);
    put.with_text("events:source", source).with_text("events:detail-type", detail_type)
}

requires_permission! {
    |request, scope, access|
    CreateAlarm: access::resource::<Alarms, _>(request, scope) => {
        let read = read_metric(request.event_bus_name.clone(), request.rule.clone(), request.queue_name.clone(), scope);
        access::accesses::<Alarms, _>(request, Self::OPERATION, scope).and([read, announce(scope)])
    };
    UpdateAlarm: access::resource::<Alarms, _>(request, scope) => {
        let (bus, rule, queue) = (request.event_bus_name.clone(), request.rule.clone(), request.queue_name.clone());
        Accesses::one(access).and([announce(scope)]).updating(Some(Update::Alarm { bus, rule, queue }))
    };
}
