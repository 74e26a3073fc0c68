//! The metrics of the audit logs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bascule_audit::record::Log;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, Meter};

use crate::queue::Health;
use crate::store::{AuditStore, Handle};

type Metric = (&'static str, &'static str, fn(&Handle) -> u64);

const GAUGES: [Metric; 3] = [
    ("bascule_audit_log_bytes", "Size of the audit log, by `log`.", |it| {
        it.snapshot.borrow().segments().map(|segment| segment.file_bytes).sum()
    }),
    (
        "bascule_audit_queued_bytes",
        "Size of the audit records that wait to be written, by `log`. Apply waits at 8 MiB, and calls are refused at \
         16 MiB.",
        |it| it.queue.bytes() as u64,
    ),
    ("bascule_audit_writable", "0 while the audit log's disk is full or failing, by `log`.", |it| {
        (it.queue.health() == Health::Ok).into()
    }),
];

const COUNTERS: [Metric; 3] = [
    ("bascule_audit_records", "Records synced since the audit log was created, by `log`.", |it| {
        it.snapshot.borrow().size()
    }),
    ("bascule_audit_syncs", "Syncs of the audit log, by `log`.", |it| it.queue.syncs.load(Ordering::Relaxed)),
    (
        "bascule_audit_dropped_records",
        "Lost audit records, by `log`. They were malformed, or arrived while writing failed and 64 MiB were waiting.",
        |it| it.queue.dropped.load(Ordering::Relaxed),
    ),
];

impl AuditStore {
    /// Registers the metrics. They do not keep the logs open.
    pub fn register_metrics(self: &Arc<Self>, meter: &Meter) {
        let callback = |value: fn(&Handle) -> u64| {
            let store = Arc::downgrade(self);
            move |instrument: &dyn AsyncInstrument<u64>| {
                let Some(store) = store.upgrade() else { return };
                for log in Log::ALL {
                    instrument.observe(value(store.handle(log)), &[KeyValue::new("log", log.name())]);
                }
            }
        };
        for (name, description, value) in GAUGES {
            meter.u64_observable_gauge(name).with_description(description).with_callback(callback(value)).build();
        }
        for (name, description, value) in COUNTERS {
            meter.u64_observable_counter(name).with_description(description).with_callback(callback(value)).build();
        }
    }
}
