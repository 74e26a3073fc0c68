//! Metrics of the rotation of the cluster's keys.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use crate::services::base::BaseServices;

/// Registers the gauges.
pub(super) fn watch(meter: &Meter, services: &BaseServices) {
    let view_store = Arc::downgrade(&services.view_store);
    meter
        .u64_observable_gauge("bascule_rotation_steps_remaining")
        .with_description("Steps that the rotation of the cluster's keys has yet to finish; 0 if none is running.")
        .with_callback(move |observer| {
            let cluster = view_store.upgrade().and_then(|views| views.current().cluster.clone());
            observer.observe(cluster.map_or(0, |cluster| cluster.rotation.steps.len() as u64), &[]);
        })
        .build();
    let view_store = Arc::downgrade(&services.view_store);
    meter
        .u64_observable_gauge("bascule_rotation_retirement_timestamp_seconds")
        .with_description(
            "When the cluster retires the keys that a removed node has, in Unix time; 0 if there are none.",
        )
        .with_callback(move |observer| {
            let exposure = view_store.upgrade().and_then(|views| views.current().issued.state.exposure.clone());
            observer.observe(exposure.map_or(0, |exposure| exposure.deadline_ms / 1_000), &[]);
        })
        .build();
    let status = Arc::clone(&services.key_status);
    meter
        .u64_observable_gauge("bascule_rotation_old_keys_accepted")
        .with_description("1 while certificates or sessions from before a rotation are accepted.")
        .with_callback(move |observer| observer.observe(u64::from(status.summary().accepts_old_keys()), &[]))
        .build();
}
