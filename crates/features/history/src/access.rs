//! The permissions that this feature's requests need.

use bascule_permissions::operation::Operation;
use bascule_permissions::schedules::bus_or_group;
use bascule_permissions::{Access, Accesses, requires_permission};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    ExplainEvent: bus_or_group(scope, &request.event_bus_name);
    SearchEvents: bus_or_group(scope, &request.event_bus_name) => {
        // Which events match a pattern reveals their values.
        let values = Access::of(Operation::GetEvent, access.resource.clone());
        Accesses::one(access).and((!request.event_pattern.is_empty()).then_some(values))
    };
}
