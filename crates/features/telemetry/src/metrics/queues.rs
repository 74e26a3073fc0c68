//! Turns the samples of queues into values of periods, and into gauges for Prometheus.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bascule_ingress::ports::metrics::{Level, Metric};
use bascule_model::shares::in_turns;
use bascule_model::uid::Uid;
use bascule_ports::backlogs::{GroupBacklog, QueueBacklog};
use bascule_view::{Queue, View};

use super::limits::EXPORT_LIMIT_QUEUES;
use super::rows::{Row, Slot, Tally};
use super::series::Subject;
use super::store::Store;

/// Zeros are left out, because a sample without a tally counts as zero.
fn tallies(backlog: &QueueBacklog, is_dead_letter_queue: bool) -> Vec<(Slot, Tally)> {
    let values = [
        (
            Metric::ApproximateNumberOfDeadLetters,
            if is_dead_letter_queue { backlog.visible + backlog.in_flight } else { 0 },
        ),
        (Metric::ApproximateNumberOfMessagesVisible, backlog.visible),
        (Metric::ApproximateNumberOfMessagesNotVisible, backlog.in_flight),
        (Metric::ApproximateNumberOfMessagesDelayed, backlog.delayed),
        (Metric::ApproximateAgeOfOldestMessage, backlog.age_ms / 1_000),
    ];
    values.into_iter().filter(|it| it.1 > 0).map(|(metric, value)| (Slot::of(metric), Tally::measured(value))).collect()
}

/// Adds one sample of a group. A queue that is not in it has no messages there.
pub(super) fn count(
    store: &mut Store,
    view: &View,
    GroupBacklog { group, queues, .. }: &GroupBacklog,
    dead_letter_queues: &BTreeMap<Uid, BTreeSet<String>>,
) {
    store.add_to_node(Slot::samples(Level::Queue).in_group(group.0));
    for backlog in queues.iter() {
        let Some(account) = view.queue_by_uid(backlog.queue).map(|queue| queue.account) else { continue };
        let in_group = tallies(backlog, dead_letter_queues.contains_key(&backlog.queue))
            .into_iter()
            .map(|(slot, tally)| (slot.in_group(group.0), tally));
        let all: Vec<_> = in_group.chain(backlog.has_more.then_some((Slot::INCOMPLETE, Tally::ONE))).collect();
        store.add(Subject::account(account), view.index, &[]);
        store.add(Subject::queue(account, backlog.queue), view.index, &all);
    }
}

/// Returns the queues to export, each with a measurement per sampled group. Each account's queues with the oldest
/// messages are chosen, so that the limit does not hide a stalled one. Without a sample there are none.
pub(super) fn exported<'a>(view: &'a View, backlogs: &[GroupBacklog]) -> Vec<(&'a Queue, Row)> {
    if backlogs.is_empty() {
        return Vec::new();
    }
    let (mut rows, dead_letter_queues) = (BTreeMap::<Uid, Row>::new(), view.dead_letter_queues());
    for backlog in backlogs.iter().flat_map(|it| it.queues.iter()) {
        rows.entry(backlog.queue).or_default().add(&tallies(backlog, dead_letter_queues.contains_key(&backlog.queue)));
    }
    let mut all: Vec<(&Queue, Row)> = Vec::new();
    for queue in view.every_queue() {
        all.push((queue, rows.remove(&queue.uid).unwrap_or_default()));
    }
    let age = Slot::of(Metric::ApproximateAgeOfOldestMessage);
    all.sort_by_key(|(_, row)| (Reverse(row.get(age).max), row.tallies().is_empty()));
    let (mut all, empty): (Vec<_>, Vec<_>) =
        in_turns(all, |it| it.0.account).into_iter().partition(|(_, row)| !row.tallies().is_empty());
    all.extend(empty);
    all.truncate(EXPORT_LIMIT_QUEUES);
    all
}
