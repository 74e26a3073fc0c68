//! Lists the features, and starts those of their workers that run beside delivery.
//!
//! To add a feature, copy the manifest and `lib.rs` of `crates/features/alarms`. Name the crate here and in the
//! workspace's `Cargo.toml`, also among its profiles. `./x test tidy` then asks for the rest.

#[cfg(test)]
mod permission_tests;

use std::sync::Arc;

use opentelemetry::metrics::Meter;
use tokio::sync::watch;

use bascule_delivery::service::Service;
use bascule_ingress::routes::{self, Feature};
use bascule_statemachine::ports::query::LeaderQueries;

/// Every feature of the API.
pub const ALL: &[Feature] = &[
    bascule_admin::FEATURE,
    bascule_alarms::FEATURE,
    bascule_analysis::FEATURE,
    bascule_archives::FEATURE,
    bascule_audit_logs::FEATURE,
    bascule_buses::FEATURE,
    bascule_deliveries::FEATURE,
    bascule_destinations::FEATURE,
    bascule_events::FEATURE,
    bascule_findings::FEATURE,
    bascule_history::FEATURE,
    bascule_iam::FEATURE,
    bascule_keys::FEATURE,
    bascule_logs::FEATURE,
    bascule_partners::FEATURE,
    bascule_pipes::FEATURE,
    bascule_queues::FEATURE,
    bascule_quotas::FEATURE,
    bascule_regions::FEATURE,
    bascule_rules::FEATURE,
    bascule_scheduler::FEATURE,
    bascule_schemas::FEATURE,
    bascule_telemetry::FEATURE,
    bascule_webhooks::FEATURE,
    bascule_ingress::sessions::FEATURE,
];

// If compilation stops here, the named operation is in no feature's `feature!` list, or in two.
const _: () = if let Some(operation) = routes::wrongly_routed(ALL) {
    assert!(operation.name().is_empty(), "{}", operation.name());
};

/// Starts the workers that share the dispatchers' context. They stop with them.
pub fn start_workers(
    delivery: &Service,
    leaders: &Arc<dyn LeaderQueries>,
    meter: &Meter,
    stop: &watch::Receiver<bool>,
) {
    let context = delivery.context();
    bascule_archives::worker::start(context, Arc::clone(leaders), meter, stop);
    bascule_queues::worker::start(context, Arc::clone(leaders), stop);
    bascule_scheduler::worker::start(context, meter, stop);
}
