//! The metrics of the rows in memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use opentelemetry::metrics::{AsyncInstrument, Meter};

use crate::buffered::BufferedTables;

type Metric = (&'static str, &'static str, fn(&BufferedTables) -> u64);

const GAUGES: [Metric; 2] = [
    ("bascule_storage_row_memory_bytes", "Memory used by rows that are not yet in the table database.", |it| {
        it.used_bytes() as u64
    }),
    ("bascule_storage_row_memory_limit_bytes", "The value of `storage.row_memory_mib`, in bytes.", |it| {
        it.limit_bytes as u64
    }),
];

const COUNTERS: [Metric; 2] = [
    (
        "bascule_storage_rows_written",
        "Rows and deletions written from memory to the table database. Low unless events wait or are archived.",
        |it| it.store.written_rows.load(Ordering::Relaxed),
    ),
    (
        "bascule_storage_row_memory_stalls",
        "Times that a group waited at the memory limit. If it keeps growing, the disk is too slow or the limit is too \
         low.",
        |it| it.store.stalls.load(Ordering::Relaxed),
    ),
];

impl BufferedTables {
    /// Registers the metrics. They do not keep the tables open.
    pub fn register_metrics(self: &Arc<Self>, meter: &Meter) {
        let callback = |value: fn(&Self) -> u64| {
            let tables = Arc::downgrade(self);
            move |instrument: &dyn AsyncInstrument<u64>| {
                if let Some(tables) = tables.upgrade() {
                    instrument.observe(value(&tables), &[]);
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
