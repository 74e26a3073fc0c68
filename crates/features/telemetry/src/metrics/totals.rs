//! Adds up the recent periods of all series of an account, on each node and then over all nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use bascule_ingress::ports::metrics::{Level, Metric, MetricKind, Totals};
use bascule_model::name::AccountId;
use bascule_model::uid::{NodeId, Uid};
use bascule_view::View;

use super::rows::{Row, Slot};
use super::series::{NODE_KEY, Subject};
use super::tiers::Tier;

/// A backlog's sample counts for this long. A leader samples about every five seconds.
const SAMPLE_AGE_LIMIT_S: u64 = 20;

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct TotalsQuestion {
    #[prost(uint64, tag = "1")]
    pub(super) account: u64,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) metrics: Vec<u32>,
    #[prost(uint64, tag = "3")]
    pub(super) from_s: u64,
    #[prost(uint64, tag = "4")]
    pub(super) now_s: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct TotalsAnswer {
    /// An older node's answer lacks this. The lower tags are those of its answer to other questions.
    #[prost(bool, tag = "2")]
    is_understood: bool,
    #[prost(message, repeated, tag = "3")]
    values: Vec<Value>,
    /// Whether some of the account's resources had no series.
    #[prost(bool, tag = "4")]
    is_incomplete: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Value {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(uint32, tag = "2")]
    metric: u32,
    /// Zero for a count.
    #[prost(uint32, tag = "3")]
    group: u32,
    #[prost(uint64, tag = "4")]
    value: u64,
}

impl TotalsQuestion {
    /// `tier` has the shortest periods.
    pub(super) fn answer(&self, tier: &Tier, view: &View) -> TotalsAnswer {
        let (account, mut is_incomplete) = (AccountId::from_number(self.account), false);
        let metrics: Vec<Metric> =
            self.metrics.iter().filter_map(|it| Metric::ALL.get(*it as usize).copied()).collect();
        let mut values = BTreeMap::<(u64, Metric, u32), u64>::new();
        for frame in tier.frames.iter().filter(|frame| frame.time_s >= self.from_s) {
            let (node, is_recent) =
                (frame.rows.get(NODE_KEY).unwrap_or_default(), frame.time_s + SAMPLE_AGE_LIMIT_S >= self.now_s);
            // A sample that found nothing leaves no row, and must still replace the one before.
            values.retain(|(_, metric, group), _| !was_sampled(&node, *metric, *group));
            for key in
                frame.rows.keys().iter().filter(|key| **key != NODE_KEY && Subject::account_of(**key, view) == account)
            {
                for (slot, tally) in frame.rows.get(*key).unwrap_or_default().tallies() {
                    is_incomplete |= Level::ALL.map(Slot::missed).contains(slot);
                    let Some(metric) = metrics.iter().copied().find(|it| Slot::of(*it) == slot.base()) else {
                        continue;
                    };
                    match metric.definition().kind {
                        MetricKind::Count => *values.entry((*key, metric, 0)).or_default() += tally.count,
                        _ if is_recent => _ = values.insert((*key, metric, slot.group()), tally.max),
                        _ => {}
                    }
                }
            }
        }
        let values =
            values.into_iter().map(|((key, metric, group), value)| Value { key, metric: metric as u32, group, value });
        TotalsAnswer { is_understood: true, values: values.collect(), is_incomplete }
    }
}

fn was_sampled(node: &Row, metric: Metric, group: u32) -> bool {
    let definition = metric.definition();
    definition.kind.is_gauge() && node.has(Slot::samples(definition.narrowest).in_group(group))
}

pub(super) fn merge(answers: Vec<(NodeId, Result<Bytes, String>)>, span_ms: u64) -> Totals {
    let (mut by_group, mut is_incomplete) = (BTreeMap::<(u64, Metric, u32), u64>::new(), false);
    let mut totals = Totals { span_ms, ..Totals::default() };
    for (node, answer) in answers {
        let Some(answer) = answer.ok().and_then(|body| TotalsAnswer::decode(body).ok()).filter(|it| it.is_understood)
        else {
            totals.notes.push(format!("the counts of node {} are missing: it did not answer, or is too old", node.0));
            continue;
        };
        is_incomplete |= answer.is_incomplete;
        for Value { key, metric, group, value } in answer.values {
            let Some(metric) = Metric::ALL.get(metric as usize).copied() else { continue };
            let known = by_group.entry((key, metric, group)).or_default();
            // A group's old and new leader may both have a sample.
            *known = if metric.definition().kind.is_gauge() { value.max(*known) } else { value.saturating_add(*known) };
        }
    }
    for ((key, metric, _), value) in by_group.into_iter().filter(|(_, value)| *value > 0) {
        let (level, id) = Subject::split_key(key);
        let known = totals.values.entry((level, Uid(id))).or_default().entry(metric).or_default();
        let is_age = metric.definition().kind == MetricKind::BacklogAge;
        *known = if is_age { value.max(*known) } else { value.saturating_add(*known) };
    }
    let no_room = "some buses, rules or queues were not counted, because a node keeps metrics for a limited number";
    totals.notes.extend(is_incomplete.then(|| no_room.to_owned()));
    totals
}
