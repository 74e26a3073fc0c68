//! The permissions that this feature's requests need.

use bascule_permissions::operation::OperationRequest;
use bascule_permissions::{Access, Accesses, requires_permission};

use crate::Handlers;
use crate::limits::PUT_PARTNER_EVENTS_LIMIT_ENTRIES;

requires_permission! {
    |request, scope, access|
    CreatePartnerEventSource | DescribePartnerEventSource | DeletePartnerEventSource | DescribeEventSource
    | ActivateEventSource | DeactivateEventSource: scope.event_source(&request.name);
    ListPartnerEventSources | ListEventSources: scope.everything();
    ListPartnerEventSourceAccounts: scope.event_source(&request.event_source_name);
    // A larger request is rejected entirely, so further entries need no authorization.
    PutPartnerEvents: scope.event_source(request.entries.first().map_or("", |entry| entry.source.as_str())) => {
        let pairs =
            request.entries.iter().zip(request.entries.iter().skip(1)).take(PUT_PARTNER_EVENTS_LIMIT_ENTRIES - 1);
        let others = pairs.filter(|(before, entry)| before.source != entry.source);
        let others = others.map(|(_, entry)| Access::of(Self::OPERATION, scope.event_source(&entry.source)));
        Accesses::one(access).and(others)
    };
}
