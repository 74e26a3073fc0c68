//! Decides what each step, call and backlog adds to which metric.
//!
//! Only the node where something happened counts it, so the counts of all nodes can be added up.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use bascule_ingress::ports::metrics::{Level, Metric, PutCall};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_ports::backlogs::{GroupBacklog, RuleBacklog};
use bascule_routing::steps::{Arrival, ArrivalResult, Attempted, GaveUp, LetterPlace, Step};
use bascule_statemachine::codec::shard::{AttemptResult, OriginKind, Stamp};
use bascule_statemachine::shard::message_steps::StepKind;
use bascule_view::{Lane, View};

use super::percentiles;
use super::rows::{Slot, Tally};
use super::series::Subject;
use super::store::Store;

fn count(metric: Metric, count: impl Into<u64>) -> (Slot, Tally) {
    (Slot::of(metric), Tally::counted(count.into()))
}

fn measure_if(is_wanted: bool, metric: Metric, value: u64) -> (Slot, Tally) {
    (Slot::of(metric), if is_wanted { Tally::measured(value) } else { Tally::default() })
}

pub(super) fn step(store: &Mutex<Store>, view: &View, step: Step<'_>) {
    match step {
        Step::Arrived(arrival) => arrived(store, view, arrival),
        Step::Attempted(it) => attempted(store, view, it),
        Step::GaveUp(it) => gave_up(store, view, it),
        Step::Throttled(lane) => add_for_lane(store, view, lane, &[count(Metric::ThrottledRules, true)]),
        Step::Messages(steps) => {
            let metric = match steps.kind() {
                StepKind::Received => Metric::NumberOfMessagesReceived,
                StepKind::Deleted => Metric::NumberOfMessagesDeleted,
                StepKind::Failed => Metric::NumberOfMessagesFailed,
                _ => return,
            };
            add_for_queue(store, view, Uid(steps.queue), count(metric, steps.count() as u64));
        }
        Step::Enqueued(queue, messages) => {
            add_for_queue(store, view, queue, count(Metric::NumberOfMessagesSent, messages))
        }
        Step::Committed(..) => {}
    }
}

fn add_for_queue(store: &Mutex<Store>, view: &View, queue: Uid, tally: (Slot, Tally)) {
    let Some(account) = view.queue_by_uid(queue).map(|queue| queue.account) else { return };
    let mut store = store.lock();
    store.add(Subject::account(account), view.index, &[]);
    store.add(Subject::queue(account, queue), view.index, &[tally]);
}

/// Returns each matched rule with the number of its targets. A rule with only direct targets is not in `stamp.rules`.
fn matched_rules(view: &View, stamp: &Stamp) -> Vec<(Uid, u64)> {
    let uids = stamp.rules.iter().copied().chain(stamp.direct.iter().map(|direct| direct.rule)).map(Uid);
    let mut rules: Vec<_> = uids.map(|uid| (uid, view.rule(uid).map_or(0, |rule| rule.targets.len() as u64))).collect();
    rules.sort_unstable();
    rules.dedup();
    rules
}

fn arrived(store: &Mutex<Store>, view: &View, arrival: &Arrival<'_>) {
    let (rules, is_refused) = match arrival.result {
        ArrivalResult::Stored(stamp) => (matched_rules(view, stamp), false),
        ArrivalResult::Unmatched | ArrivalResult::Quarantined => (Vec::new(), false),
        ArrivalResult::Refused { .. } => (Vec::new(), true),
    };
    // An alarm on these counts must not be fed by its own events.
    let is_own = matches!(
        arrival.origin.kind(),
        OriginKind::Schedule | OriginKind::Audit | OriginKind::Alarm | OriginKind::Finding
    );
    let is_published = !is_refused && !is_own;
    // A released event was counted as published and as invalid when it was quarantined.
    let is_new = arrival.origin.kind() != OriginKind::Release;
    let is_quarantined = matches!(arrival.result, ArrivalResult::Quarantined);
    let matches = |rules: u64, targets: u64| {
        [
            count(Metric::MatchedEvents, rules > 0),
            count(Metric::TriggeredRules, rules),
            count(Metric::InvocationsCreated, targets),
        ]
    };
    let [matched, triggered, created] = matches(rules.len() as u64, rules.iter().map(|(_, targets)| targets).sum());
    let tallies = [
        count(Metric::EventsPublished, is_published && is_new),
        count(Metric::UnmatchedEvents, is_published && !is_quarantined && rules.is_empty()),
        count(Metric::RefusedEvents, is_refused),
        count(Metric::InvalidEvents, is_new && arrival.violation.is_some()),
        count(Metric::QuarantinedEvents, is_quarantined),
        matched,
        triggered,
        created,
    ];
    let (account, mut store) = (arrival.bus.account, store.lock());
    store.add(Subject::account(account), view.index, &tallies);
    store.add(Subject::bus(account, arrival.bus.uid), view.index, &tallies);
    for (rule, targets) in rules {
        store.add(Subject::rule(account, rule), view.index, &matches(1, targets));
    }
}

fn attempted(store: &Mutex<Store>, view: &View, Attempted { lane, event, attempt, .. }: &Attempted<'_>) {
    let is_delivered = match attempt.result() {
        AttemptResult::Delivered => true,
        AttemptResult::Failed | AttemptResult::Refused => false,
        // The delivery waits without using up an attempt, which the backlog shows.
        _ => return,
    };
    let (is_first, start_ms) = (attempt.number <= 1, Millis(attempt.started_ms).since(event.received));
    let end_ms = start_ms.saturating_add(attempt.took_ms.into());
    let (bucket, one) = percentiles::counted(Slot::of(Metric::IngestionToInvocationSuccessLatency), end_ms);
    let tallies = [
        count(Metric::InvocationAttempts, true),
        count(Metric::RetryInvocationAttempts, !is_first),
        count(Metric::SuccessfulInvocationAttempts, is_delivered),
        count(Metric::Invocations, is_delivered),
        measure_if(is_first, Metric::IngestionToInvocationStartLatency, start_ms),
        measure_if(is_first, Metric::IngestionToInvocationCompleteLatency, end_ms),
        measure_if(is_delivered, Metric::IngestionToInvocationSuccessLatency, end_ms),
        (bucket, if is_delivered { one } else { Tally::default() }),
    ];
    add_for_lane(store, view, lane, &tallies);
}

fn gave_up(store: &Mutex<Store>, view: &View, GaveUp { lane, place, .. }: &GaveUp<'_>) {
    let is_missed = match place {
        LetterPlace::Queue => false,
        LetterPlace::Bus => lane.target.dead_letter.is_some(),
        LetterPlace::Dropped => true,
    };
    let tallies = [
        count(Metric::Invocations, true),
        count(Metric::FailedInvocations, true),
        count(Metric::InvocationsSentToDlq, *place == LetterPlace::Queue),
        count(Metric::InvocationsFailedToBeSentToDlq, is_missed),
    ];
    add_for_lane(store, view, lane, &tallies);
}

fn add_for_lane(store: &Mutex<Store>, view: &View, lane: &Lane, tallies: &[(Slot, Tally)]) {
    let Some(account) = view.bus_by_uid(lane.bus).map(|bus| bus.account) else { return };
    let mut store = store.lock();
    for subject in [Subject::account(account), Subject::bus(account, lane.bus), Subject::rule(account, lane.rule)] {
        store.add(subject, view.index, tallies);
    }
}

pub(super) fn put(store: &Mutex<Store>, call: &PutCall) {
    let tallies = [
        count(Metric::PutEventsApproximateCallCount, true),
        count(Metric::PutEventsApproximateSuccessCount, !call.is_failed),
        count(Metric::PutEventsApproximateFailedCount, call.is_failed),
        count(Metric::PutEventsApproximateThrottledCount, call.is_throttled),
        count(Metric::PutEventsEntriesCount, call.entries),
        count(Metric::PutEventsFailedEntriesCount, call.failed_entries),
        (Slot::of(Metric::PutEventsLatency), Tally::measured(call.took_ms)),
        (Slot::of(Metric::PutEventsRequestSize), Tally::measured(call.size_bytes)),
    ];
    store.lock().add(Subject::account(call.account), ControlIndex::default(), &tallies);
}

/// The deliveries that wait, and the age of the oldest.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Waiting {
    pub(super) pending: u64,
    pub(super) age_s: u64,
    has_more: bool,
}

impl Waiting {
    pub(super) fn add(&mut self, more: Self) {
        (self.pending, self.age_s) = (self.pending + more.pending, self.age_s.max(more.age_s));
        self.has_more |= more.has_more;
    }
}

/// Adds up backlogs per account, bus and rule. The accounts come first.
pub(super) fn waiting<'a>(view: &View, rules: impl Iterator<Item = &'a RuleBacklog>) -> BTreeMap<Subject, Waiting> {
    let mut all: BTreeMap<Subject, Waiting> = BTreeMap::new();
    for backlog in rules {
        let Some(account) = view.bus_by_uid(backlog.bus).map(|bus| bus.account) else { continue };
        let rule = backlog.rule.map(|rule| Subject::rule(account, rule));
        for subject in [Subject::account(account), Subject::bus(account, backlog.bus)].into_iter().chain(rule) {
            let RuleBacklog { pending, age_ms, has_more, .. } = *backlog;
            all.entry(subject).or_default().add(Waiting { pending, age_s: age_ms / 1_000, has_more });
        }
    }
    all
}

/// Adds one sample of a group. A subject that is not in it has no backlog.
pub(super) fn backlog(store: &Mutex<Store>, view: &View, GroupBacklog { group, rules, .. }: &GroupBacklog) {
    let all = waiting(view, rules.iter());
    let unnamed = rules.iter().filter(|backlog| backlog.rule.is_none());
    let accounts: BTreeSet<_> = unnamed.filter_map(|it| view.bus_by_uid(it.bus)).map(|bus| bus.account).collect();
    let sample = |metric: Metric, value: u64| (Slot::of(metric).in_group(group.0), Tally::measured(value));
    let mut store = store.lock();
    store.add_to_node(Slot::samples(Level::Rule).in_group(group.0));
    for (subject, Waiting { pending, age_s, has_more }) in all {
        let tallies = [sample(Metric::PendingEvents, pending), sample(Metric::ApproximateBacklogAge, age_s)];
        store.add(subject, view.index, &tallies);
        if has_more {
            store.add(subject, view.index, &[(Slot::INCOMPLETE, Tally::ONE)]);
        }
    }
    accounts.into_iter().for_each(|account| store.miss_rules_of(account));
}
