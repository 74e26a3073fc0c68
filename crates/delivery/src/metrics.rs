//! Delivery metrics.

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Histogram, Meter};

use bascule_routing::put::delivery_attempts_counter;
use bascule_targets::kinds;
use bascule_targets::outcome::AttemptOutcome;

/// The values of the `outcome` label.
const OUTCOMES: [&str; 6] = ["delivered", "retryable", "held", "forbidden", "permanent", "cancelled"];

/// Counters and histograms for delivery.
pub(crate) struct DeliveryMetrics {
    attempts: Counter<u64>,
    durations: Histogram<f64>,
    broken: Counter<u64>,
    full: Counter<u64>,
    dead_letters: Counter<u64>,
    unrecorded: Counter<u64>,
}

impl DeliveryMetrics {
    pub(crate) fn new(meter: &Meter) -> Self {
        let attempts = delivery_attempts_counter(meter);
        let durations = meter
            .f64_histogram("bascule.delivery.attempt.duration")
            .with_description("Duration of a delivery attempt, by the `kind` of target.")
            .with_unit("s")
            .build();
        let broken = meter
            .u64_counter("bascule.delivery.followers.broken")
            .with_description("Times that delivery for a shard group restarted after an internal error.")
            .build();
        let full = meter
            .u64_counter("bascule.delivery.dead_letters.expired")
            .with_description(
                "Dead letters dropped because a bus's table was full. Stays 0 in a fully upgraded cluster.",
            )
            .build();
        let dead_letters = meter
            .u64_counter("bascule.delivery.dead_letters")
            .with_description("Dead letters written to a dead-letter queue or to the table of a bus.")
            .build();
        let unrecorded = meter
            .u64_counter("bascule.delivery.attempts.unrecorded")
            .with_description("Attempts that the history of events lacks, because thousands failed within a second.")
            .build();
        // A counter is exported only once it has a value, and an alert on its rate would miss the first increase.
        for counter in [&broken, &full, &dead_letters, &unrecorded] {
            counter.add(0, &[]);
        }
        for kind in kinds::labels() {
            for outcome in OUTCOMES {
                attempts.add(0, &[KeyValue::new("kind", kind), KeyValue::new("outcome", outcome)]);
            }
        }
        Self { attempts, durations, broken, full, dead_letters, unrecorded }
    }

    pub(crate) fn dead_lettered(&self, letters: u64) {
        self.dead_letters.add(letters, &[]);
    }

    pub(crate) fn unrecorded(&self, attempts: u64) {
        if attempts > 0 {
            self.unrecorded.add(attempts, &[]);
        }
    }

    pub(crate) fn count_restart(&self) {
        self.broken.add(1, &[]);
    }

    pub(crate) fn table_full(&self, letters: u64) {
        self.full.add(letters, &[]);
    }

    pub(crate) fn attempted(&self, kind: &'static str, attempted: &AttemptOutcome, took_ms: u64) {
        let outcome = match attempted {
            AttemptOutcome::Accepted | AttemptOutcome::Settled => "delivered",
            AttemptOutcome::Failed { .. } | AttemptOutcome::Unreachable { .. } => "retryable",
            AttemptOutcome::Postponed { .. } | AttemptOutcome::NoKey { .. } => "held",
            AttemptOutcome::Forbidden { .. } => "forbidden",
            AttemptOutcome::Refused { .. } | AttemptOutcome::Undecryptable => "permanent",
            AttemptOutcome::Cancelled => "cancelled",
        };
        let kind = KeyValue::new("kind", kind);
        self.durations.record(took_ms as f64 / 1_000.0, std::slice::from_ref(&kind));
        self.attempts.add(1, &[kind, KeyValue::new("outcome", outcome)]);
    }
}
