//! Samples the backlog of the groups that this node leads, and exports it as gauges. This also keeps the counts of
//! large backlogs up to date, so that a query has little left to count.
//!
//! The gauges have no labels. The backlog of each rule and queue goes to the leadership tracker, where their metrics find it.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::{oneshot, watch};

use bascule_model::ambient::TaskKind;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_ports::backlogs::{GroupBacklog, QueueBacklog};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read};

use crate::context::DeliveryContext;
use crate::leadership::Leadership;
use crate::limits::{
    BACKLOG_INTERVAL_MS, BACKLOG_PAUSE_FACTOR, BACKLOG_PAUSE_LIMIT_MS, COUNT_LIMIT_SLICES, COUNT_PAUSE_DIVISOR,
    COUNT_SLICE_MS,
};
use crate::row_counts::CountSource;
use crate::row_counts::backlog::{HasTime, quick_depth, quick_references};
use crate::rule_backlogs::RuleBacklogs;

#[derive(Default)]
struct Backlog {
    messages: u64,
    message_age_ms: u64,
    pending_age_ms: u64,
    dead_letters: u64,
    /// The time spent on counting large backlogs.
    counting_ms: u64,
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
        gauges.record(&Backlog::default());
        gauges
    }

    fn record(&self, backlog: &Backlog) {
        self.messages.record(backlog.messages, &[]);
        self.message_age.record(backlog.message_age_ms / 1_000, &[]);
        self.pending_age.record(backlog.pending_age_ms / 1_000, &[]);
        self.dead_letters.record(backlog.dead_letters, &[]);
    }

    /// Samples until `stop`. A scrape never reads the database.
    pub(crate) async fn run(
        self,
        context: Arc<DeliveryContext>,
        leadership: Arc<Leadership>,
        mut stop: watch::Receiver<bool>,
    ) {
        loop {
            let began = context.clock.boot();
            let (done, sampled) = oneshot::channel();
            let work = {
                let (context, leadership, stop) = (Arc::clone(&context), Arc::clone(&leadership), stop.clone());
                move || drop(done.send(sample(&context, &leadership, &stop)))
            };
            context.spawn.block(TaskKind::Maintenance, Box::new(work));
            let mut counting_ms = 0;
            match sampled.await {
                Ok(Ok(Some(backlog))) => {
                    self.record(&backlog);
                    counting_ms = backlog.counting_ms;
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot read the backlog; the node's totals keep their last values");
                    for group in leadership.led() {
                        leadership.set_backlog(group, leadership.term(group).unwrap_or_default(), None);
                    }
                }
                Ok(Ok(None)) | Err(_) => {}
            }
            let pause = Duration::from_millis(pause_ms(context.clock.boot().since(began), counting_ms));
            if tokio::time::timeout(pause, stop.wait_for(|stop| *stop)).await.is_ok() {
                return;
            }
        }
    }
}

/// The pause after a sample that took `took_ms`, of which it spent `counting_ms` on counting large backlogs.
fn pause_ms(took_ms: u64, counting_ms: u64) -> u64 {
    let for_sampling = took_ms.saturating_sub(counting_ms).saturating_mul(BACKLOG_PAUSE_FACTOR);
    let for_counting = (counting_ms / COUNT_PAUSE_DIVISOR).saturating_mul(BACKLOG_PAUSE_FACTOR);
    // A process that was suspended during a sample must not stop sampling for hours.
    (for_sampling.min(BACKLOG_PAUSE_LIMIT_MS).saturating_add(for_counting))
        .clamp(BACKLOG_INTERVAL_MS, BACKLOG_INTERVAL_MS * BACKLOG_PAUSE_FACTOR)
}

/// Reads the backlog. Returns `None` if the node is stopping, so that the databases can be closed.
fn sample(
    context: &DeliveryContext,
    leadership: &Leadership,
    stop: &watch::Receiver<bool>,
) -> Result<Option<Backlog>, Error> {
    let (view, mut backlog) = (context.view_store.current(), Backlog::default());
    let counts = &leadership.counts;
    counts.forget_unused(context.clock.boot());
    for group in leadership.led() {
        let Some(term) = leadership.term(group) else { continue };
        let (rows, now) = (context.tables.view(group)?, context.propose.time(group, term));
        let source = CountSource { tables: &*context.tables, group, term, now: context.clock.boot() };
        let mut queues = Vec::new();
        for queue in view.every_queue() {
            if *stop.borrow() {
                return Ok(None);
            }
            let mut depth = quick_depth(&*rows, queue.uid, now)?;
            if depth.more {
                backlog.counting_ms += count_in_slices(context, stop, &mut |has_time| {
                    depth = counts.depth(source, (queue.uid, now), has_time)?;
                    Ok(depth.more)
                })?;
            }
            backlog.messages += depth.visible + depth.in_flight;
            if depth.oldest_ms > 0 {
                let age_ms = now.since(Millis(depth.oldest_ms));
                backlog.message_age_ms = backlog.message_age_ms.max(age_ms);
                queues.push(QueueBacklog {
                    queue: queue.uid,
                    visible: depth.visible,
                    in_flight: depth.in_flight.saturating_sub(depth.delayed),
                    delayed: depth.delayed,
                    age_ms,
                    has_more: depth.more,
                });
            }
        }
        let (mut from, mut rules) = (Uid(0), RuleBacklogs::new(&*rows, &view, now));
        while let Some(target) = read::referenced(&*rows, from)? {
            let (mut count, mut has_more) = quick_references(&*rows, target)?;
            if has_more {
                backlog.counting_ms += count_in_slices(context, stop, &mut |has_time| {
                    (count, has_more) = counts.count_references(source, target, has_time)?;
                    Ok(has_more)
                })?;
            }
            rules.add_references(target, count + read::counts(&*rows, target)?.followers)?;
            from = Uid(target.0 + 1);
        }
        queues.sort_by_key(|queue| Reverse(queue.age_ms));
        let sample = GroupBacklog { group, rules: rules.finish()?, queues: queues.into() };
        // Without the lease, another node may already report this group.
        leadership.set_backlog(group, term, Some(sample).filter(|_| context.propose.is_confirmed_leader(group, term)));
        for bus in view.every_bus() {
            backlog.dead_letters += read::counts(&*rows, bus.uid)?.held;
        }
        if let Some(accepted) = oldest_pending(&*rows)? {
            backlog.pending_age_ms = backlog.pending_age_ms.max(now.since(accepted));
        }
    }
    Ok(Some(backlog))
}

/// Calls `count` until it says that nothing is left. Returns the milliseconds that this took.
fn count_in_slices(
    context: &DeliveryContext,
    stop: &watch::Receiver<bool>,
    count: &mut dyn FnMut(HasTime<'_>) -> Result<bool, Error>,
) -> Result<u64, Error> {
    let began = context.clock.boot();
    for _ in 0..COUNT_LIMIT_SLICES {
        let slice = context.clock.boot();
        let is_stopping = *stop.borrow();
        if is_stopping || !count(&|| context.clock.boot().since(slice) < COUNT_SLICE_MS)? {
            break;
        }
    }
    Ok(context.clock.boot().since(began))
}

/// Returns when the oldest pending event was accepted. That event is either at the watermark or the first parked
/// delivery of a target.
fn oldest_pending(rows: &dyn Read) -> Result<Option<Millis>, Error> {
    let mut oldest = read::pending_events(rows, Sequence(0), 1)?.first().map(|event| event.sequence);
    let mut from = Uid(0);
    while let Some(target) = read::referenced(rows, from)? {
        let parked = read::refs_of(rows, target, Sequence(0), 1)?.first().map(|(sequence, _)| *sequence);
        oldest = oldest.into_iter().chain(parked).min();
        from = Uid(target.0 + 1);
    }
    let Some(sequence) = oldest else { return Ok(None) };
    Ok(read::event(rows, sequence)?.map(|event| event.accepted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_sample_delays_the_next_by_at_most_half_a_minute() {
        assert_eq!([1, 200, 2_400, u64::MAX].map(|took_ms| pause_ms(took_ms, 0)), [5_000, 10_000, 30_000, 30_000]);
        assert_eq!([2_000, u64::MAX].map(|counting_ms| pause_ms(counting_ms, counting_ms)), [10_000, 250_000]);
    }
}
