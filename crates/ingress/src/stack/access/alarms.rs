//! Permissions required to create and change alarms. Their states and events reveal their metric, so both need its right.

use bascule_api::fields::Fields;
use bascule_api::v1::{CreateAlarmRequest, GetMetricDataRequest, UpdateAlarmRequest};
use bascule_routing::view::Resource;

use crate::handlers::resources::alarm::Alarms;
use crate::operation::OperationRequest;
use crate::stack::access::updates::Update;
use crate::stack::access::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions, resources};

fn read_metric(event_bus_name: String, rule: String, scope: &RequestScope) -> Access {
    let read = GetMetricDataRequest { event_bus_name, rule, ..GetMetricDataRequest::default() };
    Access::of(GetMetricDataRequest::OPERATION, read.resource(scope))
}

/// The permission to read the metric that a stored alarm has after an update, which may replace its bus and rule.
pub(super) fn read_after_update(
    alarm: &Resource,
    (bus, rule): (&Option<String>, &Option<String>),
    scope: &RequestScope,
) -> Access {
    let stored = Fields::read::<CreateAlarmRequest>(&alarm.spec);
    // Settings that cannot be decoded count as those for the whole account.
    let kept = |field: &str| stored.as_ref().map(|it| it.text(field)).unwrap_or_default();
    let bus = bus.clone().unwrap_or_else(|| kept("event_bus_name"));
    read_metric(bus, rule.clone().unwrap_or_else(|| kept("rule")), scope)
}

impl RequiresPermissions for CreateAlarmRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        resources::resource::<Alarms, _>(self, scope)
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let read = read_metric(self.event_bus_name.clone(), self.rule.clone(), scope);
        resources::accesses::<Alarms, _>(self, Self::OPERATION, scope).and([read])
    }
}

impl RequiresPermissions for UpdateAlarmRequest {
    fn resource(&self, scope: &RequestScope) -> NamedResource {
        resources::resource::<Alarms, _>(self, scope)
    }

    fn accesses(&self, scope: &RequestScope) -> Accesses {
        let update = Update::Alarm { bus: self.event_bus_name.clone(), rule: self.rule.clone() };
        Accesses::one(Access::of(Self::OPERATION, self.resource(scope))).updating(Some(update))
    }
}
