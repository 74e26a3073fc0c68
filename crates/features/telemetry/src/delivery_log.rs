//! The delivery logs of buses, in EventBridge's format.
//!
//! In: the steps of events on buses whose `LogConfig` asks for them.
//! Out: JSON records, for a log group, the node's file or its collector.
//! Never: formatting or writing inside a put or a delivery, or event content without `IncludeDetail=FULL`.

mod groups;
mod logged_step;
mod queue;
mod records;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use bascule_model::ambient::Clock;
use bascule_routing::steps::{Reader, Step};
use bascule_view::{Bus, View};

use logged_step::LoggedStep;
use queue::Queue;

pub use records::Record;
pub use writer::{Destination, Outputs, Writer};

/// The most memory that the steps of all buses take while they wait.
const QUEUE_LIMIT_BYTES: usize = 32 << 20;
/// How often an idle writer looks for steps. Waking it for each step would slow down puts.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// The steps that wait for a node's [`Writer`].
pub struct DeliveryLog {
    queue: Mutex<Queue>,
    closing: Condvar,
    is_finished: watch::Sender<bool>,
    clock: Arc<dyn Clock>,
    dropped: Counter<u64>,
}

impl DeliveryLog {
    /// Creates an empty log.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, meter: &Meter) -> Self {
        let dropped = meter
            .u64_counter("bascule.delivery_log.dropped")
            .with_description("Steps that a delivery log lacks, by `reason`: `queue_full` or `write_failed`.")
            .build();
        for reason in ["queue_full", "write_failed"] {
            dropped.add(0, &[KeyValue::new("reason", reason)]);
        }
        let queue = Mutex::new(Queue::new(QUEUE_LIMIT_BYTES));
        Self { queue, closing: Condvar::new(), is_finished: watch::Sender::default(), clock, dropped }
    }

    /// Blocks for a moment if no step waits. Returns false once the log is closed and empty.
    pub fn wait(&self) -> bool {
        let mut queue = self.queue.lock();
        if queue.is_empty() && !queue.is_closed {
            self.closing.wait_for(&mut queue, IDLE_INTERVAL);
        }
        let is_finished = queue.is_closed && queue.is_empty();
        if is_finished {
            self.is_finished.send_replace(true);
        }
        !is_finished
    }

    /// Takes no more steps, and returns when those that wait are written.
    pub async fn close(&self) {
        self.queue.lock().is_closed = true;
        self.closing.notify_all();
        let _ = self.is_finished.subscribe().wait_for(|is_finished| *is_finished).await;
    }

    fn count_dropped(&self, steps: u64, reason: &'static str) {
        self.dropped.add(steps, &[KeyValue::new("reason", reason)]);
    }
}

impl Reader for DeliveryLog {
    fn read(&self, view: &View, step: Step<'_>) {
        let uid = match step {
            Step::Arrived(arrival) if arrival.bus.log.is_on() => arrival.bus.uid,
            Step::Attempted(attempted) => attempted.lane.bus,
            Step::GaveUp(gave_up) => gave_up.lane.bus,
            Step::Throttled(lane) => lane.bus,
            _ => return,
        };
        let Some(bus) = view.bus_by_uid(uid).filter(|bus| bus.log.is_on()) else { return };
        let Some(mut logged) = LoggedStep::of(view, &bus.log, step, &*self.clock) else { return };
        logged.has_customer_key |= view.keys.own_key(uid).is_some();
        let is_queued = self.queue.lock().push(bus, logged, view.sharing_accounts());
        if !is_queued {
            self.count_dropped(1, "queue_full");
        }
    }

    /// Records name the source and detail type even without event content.
    fn wants_dropped_payload(&self, _: &View, bus: &Bus) -> bool {
        bus.log.is_on()
    }

    fn wants_input(&self, bus: &Bus) -> bool {
        bus.log.exports_content()
    }
}
