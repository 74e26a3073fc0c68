//! Takes steps from the queue, and writes their records to the destinations that their bus may use.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_authz::plain_text::{PlainOutput, PlainPermit};
use bascule_model::arn::{Arn, Scope};
use bascule_model::id::DeliveryId;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_permissions::bus_log_deliveries;
use bascule_routing::event_text::{EventText, TextPermit};
use bascule_statemachine::codec::shard::AttemptResult;
use bascule_statemachine::control::log_group;
use bascule_targets::log;
use bascule_view::{Bus, View};

use super::logged_step::{Attempted, LoggedStep, StepKind, TraceIds};
use super::queue::Batch;
use super::records::{Formatter, Record};
use super::{DeliveryLog, groups};

/// The size of the newer [`LastAttempts`] of all accounts. The older ones may have twice as much.
const LAST_ATTEMPTS_LIMIT_BYTES: usize = 4 << 20;

/// Where records go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    /// The log group with this name.
    LogGroup(&'a str),
    /// Plain lines in place of the missing log group with this name.
    Lines(&'a str, PlainPermit),
    /// The node's file.
    File(PlainPermit),
    /// The node's collector.
    Otlp(PlainPermit),
}

impl Destination<'_> {
    const fn name(self) -> &'static str {
        match self {
            Self::LogGroup(_) | Self::Lines(..) => "LOG_GROUP",
            Self::File(_) => "FILE",
            Self::Otlp(_) => "OTLP",
        }
    }
}

/// A node's destinations.
pub trait Outputs {
    /// Where [`Destination::Lines`] go.
    fn lines(&self) -> PlainOutput;

    /// Writes records of the bus with this ARN. It may block.
    ///
    /// # Errors
    /// Fails with the reason if the node lacks the destination, or cannot write to it.
    fn write(&mut self, to: Destination<'_>, bus: (&Arc<Bus>, &Arn), records: &[Record]) -> Result<(), String>;

    /// Returns a stored error message with its quotation, or `None` if the node cannot read any now. It may block.
    fn read_text(&self, permit: TextPermit, stored: &str) -> Option<String>;
}

/// Writes the delivery logs of a node.
#[derive(Default)]
pub struct Writer {
    last_attempts: BTreeMap<AccountId, LastAttempts>,
    /// The steps that a destination of a bus has missed since its last successful write. The text is a log group's name.
    missed: BTreeMap<(Uid, &'static str, String), u64>,
}

impl Writer {
    /// Writes some steps of one bus, if any wait.
    pub fn write_next(&mut self, log: &DeliveryLog, view: &View, outputs: &mut dyn Outputs) {
        let batch = log.queue.lock().take();
        let (Some(Batch { bus, mut steps, dropped }), Some(cluster)) = (batch, &view.cluster) else { return };
        // Newer settings apply at once. A log that has ended meanwhile still gets its last steps.
        let bus = view.bus_by_uid(bus.uid).filter(|now| now.log.is_on()).unwrap_or(&bus);
        let (scope, now, count) = (cluster.scope.of_account(bus.account), log.clock.wall(), steps.len() as u64);
        let last = self.last_attempts.entry(bus.account).or_default();
        steps.iter_mut().for_each(|step| last.join(step));
        forget_oldest(&mut self.last_attempts);
        steps.extend((dropped > 0).then(|| LoggedStep::gap(dropped, "QUEUE_FULL", now)));

        read_errors(bus, &mut steps, outputs);
        let forms = Forms::of(view, (&scope, bus), steps);
        let (to, arn, lines) = (&bus.log.destinations, Arn::bus(&scope, &bus.name), outputs.lines());
        let plain = |output| forms.plain(view, output);
        let deliveries = bus_log_deliveries::of_bus(view, bus);
        let groups = groups::by_group((bus.name.as_str(), to), &deliveries, &forms.whole);
        self.missed.retain(|(uid, _, group), _| *uid != bus.uid || group.is_empty() || groups.contains_key(group));
        let of_node = [
            plain(PlainOutput::Files)
                .filter(|_| to.file)
                .map(|(permit, records)| (Destination::File(permit), "", records)),
            plain(PlainOutput::Collector)
                .filter(|_| to.otlp)
                .map(|(permit, records)| (Destination::Otlp(permit), "", forms.exported.as_deref().unwrap_or(records))),
        ];
        // Only the bus's own group can be missing. If the bus has a key, a new group keeps its records whole.
        let as_lines = lines.permit(view, view.keys.own_key(bus.uid).is_some()).and(plain(lines));
        let of_groups = groups.iter().map(|(name, records)| {
            match as_lines.filter(|_| view.resource(log_group::KIND, bus.account, name).is_none()) {
                Some((permit, records)) => (Destination::Lines(name, permit), name.as_str(), records),
                None => (Destination::LogGroup(name), name.as_str(), &**records),
            }
        });
        for (destination, group, records) in
            of_groups.filter(|it| !it.2.is_empty()).chain(of_node.into_iter().flatten())
        {
            let (key, mut write) = ((bus.uid, destination.name(), group.to_owned()), |records: &[Record]| {
                if let Destination::LogGroup(name) | Destination::Lines(name, _) = destination {
                    log::authorize_bus(view, &arn, name, now)?;
                }
                outputs.write(destination, (bus, &arn), records)
            });
            let was_failing = self.missed.contains_key(&key);
            let noted = self.missed.get(&key).map_or(Ok(()), |missed| {
                write(&to_records(&scope, bus, &[LoggedStep::gap(*missed, "WRITE_FAILED", now)], false))
            });
            if noted.is_ok() {
                self.missed.remove(&key);
            }
            if let Err(why) = noted.and_then(|()| write(records)) {
                if !was_failing {
                    let destination = destination.name();
                    tracing::warn!(bus = %arn, destination, why, "cannot write a delivery log; its records are dropped");
                    self.missed.retain(|(uid, ..), _| view.bus_by_uid(*uid).is_some());
                }
                *self.missed.entry(key).or_default() += count + dropped;
                log.count_dropped(count, "write_failed");
            }
        }
    }
}

/// Decrypts what the errors quote, if the log has the content of events.
fn read_errors(bus: &Bus, steps: &mut [LoggedStep], outputs: &dyn Outputs) {
    let Some(permit) = TextPermit::for_delivery_log(bus) else { return };
    for step in steps.iter_mut().filter(|step| EventText::of_stored(step.stored_error()).has_quotation()) {
        let Some(whole) = outputs.read_text(permit, step.stored_error()) else { return };
        step.whole_error = Some(whole);
    }
}

/// The records of a batch, with as much of their events as each destination may have.
struct Forms {
    whole: Vec<Record>,
    /// Without the events that have a customer-managed key, if there are any.
    redacted: Option<Vec<Record>>,
    /// Without any event, if the bus is region-only. The collector can be in any region.
    exported: Option<Vec<Record>>,
}

impl Forms {
    fn of(view: &View, (scope, bus): (&Scope, &Bus), mut steps: Vec<LoggedStep>) -> Self {
        let is_full = bus.log.is_full && view.keys.key_of(bus.uid).is_none_or(|key| key.check_enabled().is_ok());
        let whole = to_records(scope, bus, &steps, is_full);
        let redacted = steps.iter().any(|step| step.has_customer_key).then(|| {
            steps.iter_mut().filter(|step| step.has_customer_key).for_each(LoggedStep::remove_event);
            to_records(scope, bus, &steps, is_full)
        });
        let exported = (bus.log.destinations.otlp && bus.region_only).then(|| {
            steps.iter_mut().for_each(LoggedStep::remove_event);
            to_records(scope, bus, &steps, false)
        });
        Self { whole, redacted, exported }
    }

    /// Returns the fullest form that `output` may have.
    fn plain(&self, view: &View, output: PlainOutput) -> Option<(PlainPermit, &[Record])> {
        let whole = output.permit(view, self.redacted.is_some()).map(|permit| (permit, self.whole.as_slice()));
        whole.or_else(|| output.permit(view, false).zip(self.redacted.as_deref()))
    }
}

fn to_records(scope: &Scope, bus: &Bus, steps: &[LoggedStep], is_full: bool) -> Vec<Record> {
    let mut out = Vec::new();
    for step in steps {
        Formatter { scope, bus: &bus.name, step, is_full: is_full && step.is_full, out: &mut out }.format();
    }
    out
}

/// The failed attempts that have no retry planned. Their delivery ends as a step of its own, which has no input, trace
/// or HTTP status, once its dead letter is stored.
#[derive(Default)]
struct LastAttempts {
    newer: BTreeMap<DeliveryId, (Attempted, Option<TraceIds>)>,
    older: BTreeMap<DeliveryId, (Attempted, Option<TraceIds>)>,
    newer_bytes: usize,
    older_bytes: usize,
}

/// Keeps both generations within their limits, at the cost of the account that has the most.
fn forget_oldest(all: &mut BTreeMap<AccountId, LastAttempts>) {
    let (newer, older) = (|it: &LastAttempts| it.newer_bytes, |it: &LastAttempts| it.older_bytes);
    while all.values().map(newer).sum::<usize>() > LAST_ATTEMPTS_LIMIT_BYTES
        && let Some(largest) = all.values_mut().max_by_key(|it| newer(it))
    {
        (largest.older, largest.older_bytes) =
            (std::mem::take(&mut largest.newer), std::mem::take(&mut largest.newer_bytes));
    }
    while all.values().map(older).sum::<usize>() > 2 * LAST_ATTEMPTS_LIMIT_BYTES
        && let Some(largest) = all.values_mut().max_by_key(|it| older(it))
    {
        (largest.older, largest.older_bytes) = Default::default();
    }
    all.retain(|_, it| it.newer_bytes + it.older_bytes > 0);
}

impl LastAttempts {
    /// Keeps a failed attempt, or gives it to the end of its delivery.
    fn join(&mut self, step: &mut LoggedStep) {
        match &mut step.kind {
            StepKind::Attempted(it) if is_last(it) => {
                self.newer_bytes += it.size_bytes();
                self.newer.insert(DeliveryId::of(it.event.arrival, it.target.lane.uid), (it.clone(), step.trace));
            }
            StepKind::GaveUp(it) => {
                let id = DeliveryId::of(it.event.arrival, it.target.lane.uid);
                let (last, trace) = self.newer.remove(&id).or_else(|| self.older.remove(&id)).unzip();
                (it.last, step.trace) = (last.map(Box::new), trace.flatten());
                step.has_customer_key = it.last.as_ref().map_or(step.has_customer_key, |last| last.had_customer_key);
            }
            _ => {}
        }
    }
}

fn is_last(Attempted { attempt, .. }: &Attempted) -> bool {
    attempt.next_ms == 0 && matches!(attempt.result(), AttemptResult::Failed | AttemptResult::Refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_attempts_are_forgotten_at_the_cost_of_the_largest_account() {
        let [quiet, busy] = [1, 2].map(|number| AccountId::from_number(number).unwrap());
        let mut all = BTreeMap::from([(quiet, LastAttempts { newer_bytes: 9, older_bytes: 9, ..Default::default() })]);
        for bytes in [1, 1, 3, 1].map(|times| times * LAST_ATTEMPTS_LIMIT_BYTES) {
            all.entry(busy).or_default().newer_bytes += bytes;
            forget_oldest(&mut all);
            assert_eq!((all[&quiet].newer_bytes, all[&quiet].older_bytes), (9, 9));
            assert!(
                all.values().map(|it| it.newer_bytes + it.older_bytes).sum::<usize>() < 2 * LAST_ATTEMPTS_LIMIT_BYTES
            );
        }
    }
}
