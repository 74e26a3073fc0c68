//! The permissions that this feature's requests need.

use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry, StreamEventsRequest};
use bascule_model::limits::PUT_EVENTS_LIMIT_ENTRIES;
use bascule_permissions::operation::Operation;
use bascule_permissions::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, requires_permission,
};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    TailEvents | GetEvent: scope.bus(&request.event_bus_name);
}

// A row would build an access that puts do not use.
impl RequiresPermissions<Handlers> for PutEventsRequest {
    /// Returns the first entry's bus. An empty request uses the default bus, so that an unauthorized caller is still
    /// denied.
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.bus(self.entries.first().map_or("", |entry| entry.event_bus_name.as_str()))
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let accesses = put_all(self, request_scope);
        if self.authorize_all || self.entries.is_empty() || self.entries.len() > PUT_EVENTS_LIMIT_ENTRIES {
            accesses
        } else {
            accesses.per_entry()
        }
    }
}

/// Applies to the message that opens the stream. Every message is also authorized as a PutEvents call.
impl RequiresPermissions<Handlers> for StreamEventsRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        self.put.as_ref().unwrap_or(&PutEventsRequest::default()).resource(request_scope)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        put_all(self.put.as_ref().unwrap_or(&PutEventsRequest::default()), request_scope)
    }
}

fn put_all(request: &PutEventsRequest, request_scope: &RequestScope) -> Accesses {
    let Some((first, more)) = request.entries.split_first() else {
        return Accesses::one(Access::of(Operation::PutEvents, request.resource(request_scope)));
    };
    // A larger request is rejected entirely, so further entries need no authorization.
    let mut previous = PutFields::of(first);
    let mut accesses = Accesses::one(put(previous, request_scope));
    for fields in more.iter().take(PUT_EVENTS_LIMIT_ENTRIES - 1).map(PutFields::of) {
        accesses = if fields == previous { accesses.and_again() } else { accesses.and([put(fields, request_scope)]) };
        previous = fields;
    }
    accesses
}

/// The fields of an entry on which its permission depends.
#[derive(Clone, Copy, PartialEq, Eq)]
struct PutFields<'a> {
    bus: &'a str,
    source: &'a str,
    detail_type: &'a str,
}

impl<'a> PutFields<'a> {
    fn of(entry: &'a PutEventsRequestEntry) -> Self {
        Self { bus: &entry.event_bus_name, source: &entry.source, detail_type: &entry.detail_type }
    }
}

fn put(fields: PutFields<'_>, request_scope: &RequestScope) -> Access {
    Access::of(Operation::PutEvents, request_scope.bus(fields.bus))
        .with_text("events:source", fields.source)
        .with_text("events:detail-type", fields.detail_type)
        // False for API callers; true when a rule forwards the event.
        .with("events:eventBusInvocation", ConditionKeyValue::Bool(false))
}
