//! The permissions that this feature's requests need.

use bascule_permissions::metrics;
use bascule_permissions::requires_permission;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    ListMetrics | GetMetricTotals: scope.everything();
    GetMetricData: metrics::subject(&request.event_bus_name, &request.rule, &request.queue_name, scope);
}
