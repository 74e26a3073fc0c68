//! Counts what became of each signal's items.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use opentelemetry::KeyValue;
use opentelemetry::metrics::Meter;

use super::destination::Signal;

/// A counter.
#[derive(Default)]
pub(super) struct Count(AtomicU64);

impl Count {
    pub(super) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of one signal. All but `failed_calls` count spans, points or records.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) exported: Count,
    pub(super) queue_full: Count,
    pub(super) rejected: Count,
    pub(super) unreachable: Count,
    pub(super) failed_calls: Count,
}

/// The series of a metric, each with its label `reason` unless that is empty.
type Series = fn(&Counts) -> Vec<(&'static str, &Count)>;

pub(super) fn register(meter: &Meter, all: &[(Signal, Arc<Counts>)]) {
    let counter = |name: &'static str, about: &'static str, series: Series| {
        let all = all.to_vec();
        let instrument = meter.u64_observable_counter(name).with_description(about).with_callback(move |observer| {
            for (signal, counts) in &all {
                for (reason, count) in series(counts) {
                    let labels = [("signal", signal.name()), ("reason", reason)].into_iter();
                    let labels = labels.filter(|(_, value)| !value.is_empty());
                    let labels: Vec<KeyValue> = labels.map(|(key, value)| KeyValue::new(key, value)).collect();
                    observer.observe(count.get(), &labels);
                }
            }
        });
        instrument.build();
    };
    counter(
        "bascule_otlp_exported",
        "Spans, metric points and log records that the collector accepted, by `signal`.",
        |counts| vec![("", &counts.exported)],
    );
    counter(
        "bascule_otlp_dropped",
        "Spans, metric points and log records that were lost, by `signal` and `reason`: `unreachable` (the retries \
         ended), `rejected` (the collector refused them, or its reply was not OTLP) or `queue_full` (the collector is \
         down or too slow).",
        |counts| {
            vec![
                ("queue_full", &counts.queue_full),
                ("rejected", &counts.rejected),
                ("unreachable", &counts.unreachable),
            ]
        },
    );
    counter("bascule_otlp_failed_calls", "Failed calls to the collector, including retries, by `signal`.", |counts| {
        vec![("", &counts.failed_calls)]
    });
}
