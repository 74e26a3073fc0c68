//! Samples the backlog of the groups that this node leads, and exports it as gauges. This also keeps the counts of
//! large backlogs up to date, so that a query has little left to count.
//!
//! In: the view, and the rows of those groups.
//! Out: gauges without labels. The backlog of each rule and queue goes to the leadership tracker, where their metrics find it.
//! Never: reads rows on a thread that serves calls.

mod readings;
mod sample;

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::{oneshot, watch};

use bascule_model::ambient::TaskKind;

use self::readings::Readings;
use self::sample::SampleError;
use crate::context::DeliveryContext;
use crate::leadership::Leadership;
use crate::limits::BACKLOG_INTERVAL_MS;

/// The sums over all groups that this node leads.
#[derive(Default)]
struct Totals {
    messages: u64,
    message_age_ms: u64,
    pending_age_ms: u64,
    dead_letters: u64,
}

/// The gauges of the backlog.
#[derive(Clone)]
pub(crate) struct BacklogGauges {
    messages: Gauge<u64>,
    message_age: Gauge<u64>,
    pending_age: Gauge<u64>,
    dead_letters: Gauge<u64>,
}

impl BacklogGauges {
    /// Registers the gauges, each at zero.
    pub(crate) fn new(meter: &Meter) -> Self {
        let gauge = |name: &'static str, what: &'static str| meter.u64_gauge(name).with_description(what).build();
        let gauges = Self {
            messages: gauge(
                "bascule_queue_messages",
                "Visible and in-flight messages of all queues, in the groups that this node leads. Sum it over the \
                 nodes.",
            ),
            message_age: gauge(
                "bascule_queue_oldest_message_age_seconds",
                "Age of the oldest message of any queue, in the groups that this node leads. Take the maximum over \
                 the nodes.",
            ),
            pending_age: gauge(
                "bascule_delivery_oldest_pending_age_seconds",
                "Age of the oldest event that waits for a target, even a paused target, in the groups that this node \
                 leads. Take the maximum over the nodes.",
            ),
            dead_letters: gauge(
                "bascule_dead_letters_stored",
                "Dead letters that buses keep, in the groups that this node leads. Sum it over the nodes.",
            ),
        };
        gauges.record(&Totals::default());
        gauges
    }

    fn record(&self, totals: &Totals) {
        self.messages.record(totals.messages, &[]);
        self.message_age.record(totals.message_age_ms / 1_000, &[]);
        self.pending_age.record(totals.pending_age_ms / 1_000, &[]);
        self.dead_letters.record(totals.dead_letters, &[]);
    }

    /// Samples until `stop`. A scrape never reads the database.
    pub(crate) async fn run(
        self,
        context: Arc<DeliveryContext>,
        leadership: Arc<Leadership>,
        mut stop: watch::Receiver<bool>,
    ) {
        let mut readings = Readings::default();
        loop {
            let (done, sampled) = oneshot::channel();
            let work = {
                let (context, leadership, stop) = (Arc::clone(&context), Arc::clone(&leadership), stop.clone());
                let mut readings = std::mem::take(&mut readings);
                move || {
                    let sampled = sample::take(&context, &leadership, &mut readings, &stop);
                    drop(done.send(sampled.map(|totals| (totals, readings))));
                }
            };
            context.spawn.block(TaskKind::Maintenance, Box::new(work));
            match sampled.await {
                Ok(Ok((totals, latest))) => {
                    self.record(&totals);
                    readings = latest;
                }
                Ok(Err(SampleError::Rows(error))) => {
                    tracing::warn!(%error, "cannot read the backlog; the node's totals keep their last values");
                    for group in leadership.led() {
                        leadership.set_backlog(group, leadership.term(group).unwrap_or_default(), None);
                    }
                }
                Ok(Err(SampleError::Stopping)) | Err(_) => {}
            }
            let pause = Duration::from_millis(BACKLOG_INTERVAL_MS);
            if tokio::time::timeout(pause, stop.wait_for(|stop| *stop)).await.is_ok() {
                return;
            }
        }
    }
}
