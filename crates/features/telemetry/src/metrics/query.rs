//! Turns queries into a question to all nodes, answers it from one node's frames, and merges the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use bascule_ingress::ports::metrics::{
    Level, Metric, MetricData, MetricKind, MetricQuery, READ_LIMIT_QUERIES, Statistic, check_query,
};
use bascule_model::name::{AccountId, BusName};
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::control::topology::Cluster;
use bascule_view::View;

use super::limits::{RESOLUTIONS, series_limits};
use super::percentiles;
use super::rows::{PackedRows, Row, Slot, Tally};
use super::series::{NODE_KEY, Subject};
use super::tiers::Tiers;
use super::totals::TotalsQuestion;

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Question {
    #[prost(message, repeated, tag = "1")]
    selections: Vec<Selection>,
    /// Asks for totals instead.
    #[prost(message, optional, tag = "2")]
    pub(super) totals: Option<TotalsQuestion>,
}

/// One metric of one subject.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Selection {
    #[prost(uint32, tag = "1")]
    level: u32,
    #[prost(uint64, tag = "2")]
    account: u64,
    #[prost(uint64, tag = "3")]
    id: u64,
    #[prost(uint32, tag = "4")]
    metric: u32,
    #[prost(uint64, tag = "5")]
    period_s: u64,
    /// The start of the first period.
    #[prost(uint64, tag = "6")]
    from_s: u64,
    /// The end of the last period.
    #[prost(uint64, tag = "7")]
    to_s: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Answer {
    /// One per selection.
    #[prost(message, repeated, tag = "1")]
    found: Vec<Found>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Found {
    /// The node has dropped what it counted before this time.
    #[prost(uint64, tag = "1")]
    kept_from_s: u64,
    /// A row for each period that the node observed, by its start.
    #[prost(message, required, tag = "2")]
    periods: PackedRows,
}

impl Question {
    pub(super) const fn for_totals(totals: TotalsQuestion) -> Self {
        Self { selections: Vec::new(), totals: Some(totals) }
    }

    /// The keys of the rows that the answer needs.
    pub(super) fn keys(&self) -> BTreeSet<u64> {
        let subjects = self.selections.iter().filter_map(Selection::subject);
        subjects.flat_map(|subject| [subject.key(), Subject::account(subject.account).key()]).collect()
    }

    pub(super) fn answer(&self, tiers: &Tiers) -> Answer {
        let selections = self.selections.iter().take(READ_LIMIT_QUERIES);
        Answer { found: selections.map(|selection| selection.find(tiers).unwrap_or_default()).collect() }
    }
}

impl Selection {
    fn subject(&self) -> Option<Subject> {
        let (level, account) = (*Level::ALL.get(self.level as usize)?, AccountId::from_number(self.account)?);
        Some(Subject { level, account, id: self.id })
    }

    /// Returns `None` for what this build does not know.
    fn find(&self, tiers: &Tiers) -> Option<Found> {
        let (subject, metric) = (self.subject()?, *Metric::ALL.get(self.metric as usize)?);
        let coarsest =
            RESOLUTIONS.iter().rposition(|it| self.period_s > 0 && self.period_s.is_multiple_of(it.step_s))?;
        let (tier, mut periods) = (&tiers[coarsest], BTreeMap::<u64, Row>::new());
        for frame in tier.frames.iter().filter(|frame| (self.from_s..self.to_s).contains(&frame.time_s)) {
            let period = periods.entry(frame.time_s - frame.time_s % self.period_s).or_default();
            let mut copy = |key: u64, base: Slot| {
                let row = frame.rows.get(key).unwrap_or_default();
                row.tallies().iter().filter(|(slot, _)| slot.base() == base).for_each(|tally| period.add(&[*tally]));
            };
            copy(subject.key(), Slot::of(metric));
            if metric.definition().kind.is_gauge() {
                copy(NODE_KEY, Slot::samples(subject.level));
            }
            if !subject.is_complete(&|key, slot| frame.rows.get(key).map(|row| row.has(slot))) {
                period.add(&[(Slot::INCOMPLETE, Tally::ONE)]);
            }
        }
        let periods = PackedRows::of(periods.iter().map(|(start_s, row)| (*start_s, row)));
        Some(Found { kept_from_s: tier.kept_from_s, periods })
    }
}

/// A valid query about something that exists.
struct Resolved {
    subject: Subject,
    metric: Metric,
    statistic: Statistic,
    selection: Selection,
}

/// The queries of one read, each resolved or with the reason why it has no points.
pub(super) struct Plan {
    queries: Vec<Result<Resolved, String>>,
    cluster: Option<Arc<Cluster>>,
}

fn resolve(view: &View, query: &MetricQuery) -> Result<Resolved, String> {
    let (metric, statistic) = check_query(query).map_err(|fault| fault.to_string())?;
    let (account, name) = (query.account, query.bus.as_deref().unwrap_or(BusName::DEFAULT));
    let bus = || view.bus(account, name).ok_or_else(|| format!("the bus `{name}` does not exist"));
    let subject = match (&query.bus, query.rule.as_deref()) {
        (None, None) => match query.queue.as_deref() {
            Some(queue) => {
                let missing = || format!("the queue `{queue}` does not exist");
                Subject::queue(account, view.queue(account, queue).ok_or_else(missing)?.uid)
            }
            None => Subject::account(account),
        },
        (Some(_), None) => Subject::bus(account, bus()?.uid),
        (_, Some(rule)) => {
            let missing = || format!("the rule `{rule}` does not exist on the bus `{name}`");
            Subject::rule(account, bus()?.rules.get(rule).ok_or_else(missing)?.uid)
        }
    };
    let period_s = u64::from(query.period_s);
    let selection = Selection {
        level: subject.level as u32,
        account: account.number(),
        id: subject.id,
        metric: metric as u32,
        period_s,
        from_s: query.from.0 / (period_s * 1_000) * period_s,
        to_s: query.to.0.div_ceil(period_s * 1_000) * period_s,
    };
    Ok(Resolved { subject, metric, statistic, selection })
}

impl Plan {
    pub(super) fn of(view: &View, queries: &[MetricQuery]) -> Self {
        let within_limit = |(at, query): (usize, &MetricQuery)| match at < READ_LIMIT_QUERIES {
            true => resolve(view, query),
            false => Err(format!("at most {READ_LIMIT_QUERIES} metrics can be read at once")),
        };
        Self { queries: queries.iter().enumerate().map(within_limit).collect(), cluster: view.cluster.clone() }
    }

    pub(super) fn question(&self) -> Question {
        Question { selections: self.queries.iter().flatten().map(|query| query.selection).collect(), totals: None }
    }

    pub(super) fn merge(self, answers: Vec<(NodeId, Result<Bytes, String>)>) -> Vec<MetricData> {
        let (mut answered, mut silent) = (Vec::new(), Vec::new());
        for (node, answer) in answers {
            match answer.and_then(|body| Answer::decode(body).map_err(|error| error.to_string())) {
                Ok(answer) => answered.push((node, answer.found.into_iter())),
                Err(why) => silent.push((node, why)),
            }
        }
        let data = |query: Result<Resolved, String>| match query {
            Ok(query) => {
                let found: Vec<_> =
                    answered.iter_mut().map(|(node, it)| (*node, it.next().unwrap_or_default())).collect();
                query.merge(&found, silent.clone(), self.cluster.as_deref())
            }
            Err(note) => MetricData { notes: vec![note], ..MetricData::default() },
        };
        self.queries.into_iter().map(data).collect()
    }
}

impl Resolved {
    fn merge(&self, found: &[(NodeId, Found)], silent: Vec<(NodeId, String)>, cluster: Option<&Cluster>) -> MetricData {
        let kept_from_s = found.iter().map(|(_, found)| found.kept_from_s).max().unwrap_or(0);
        let mut periods = BTreeMap::<u64, Row>::new();
        for (_, Found { periods: rows, .. }) in found {
            for start_s in rows.keys().iter().filter(|start_s| **start_s >= kept_from_s) {
                periods.entry(*start_s).or_default().add(rows.get(*start_s).unwrap_or_default().tallies());
            }
        }
        let (mut data, mut is_incomplete) = (MetricData::default(), false);
        for (start_s, row) in &periods {
            is_incomplete |= row.has(Slot::INCOMPLETE);
            let groups = cluster.map(|it| it.groups_at(Millis(start_s.saturating_mul(1_000)))).unwrap_or_default();
            // What was counted is still a lower bound, but zero would claim that nothing happened.
            let value = self.value(row, groups).filter(|value| *value > 0.0 || !row.has(Slot::INCOMPLETE));
            data.points.extend(value.map(|value| (Millis(start_s.saturating_mul(1_000)), value)));
        }
        // A backlog needs only the leaders, so it is complete again once a silent node's groups have new ones.
        let is_gauge = self.metric.definition().kind.is_gauge();
        let needs_silent = !is_gauge || periods.is_empty() || data.points.len() < periods.len();
        data.is_partial = is_incomplete || found.is_empty() || (needs_silent && !silent.is_empty());
        data.silent = silent;
        if is_incomplete {
            data.notes.push(no_room(self.subject.level));
        }
        if self.selection.from_s < kept_from_s {
            data.notes.push(format!(
                "periods of {} seconds reach back only to {}; whole minutes and whole hours are kept longer",
                self.selection.period_s,
                Millis(kept_from_s.saturating_mul(1_000)).rfc3339_seconds()
            ));
        }
        // The newest period may not have begun on every node.
        for (node, found) in found {
            if periods.keys().rev().skip(1).any(|start_s| found.periods.keys().binary_search(start_s).is_err()) {
                data.notes.push(format!("node {} did not run in some of the periods, or lost their counts", node.0));
            }
        }
        data
    }

    fn value(&self, row: &Row, groups: &[GroupId]) -> Option<f64> {
        let (slot, kind) = (Slot::of(self.metric), self.metric.definition().kind);
        let value = match kind {
            MetricKind::Count => row.get(slot).count as f64,
            MetricKind::Milliseconds if self.statistic == Statistic::P50 => percentiles::estimate(row, slot, 0.5)?,
            MetricKind::Milliseconds if self.statistic == Statistic::P99 => percentiles::estimate(row, slot, 0.99)?,
            MetricKind::Milliseconds | MetricKind::Bytes => statistic(row.get(slot), self.statistic)?,
            MetricKind::Backlog | MetricKind::BacklogAge => {
                let mut all = None;
                for GroupId(group) in groups {
                    let (tally, count) = (
                        row.get(slot.in_group(*group)),
                        row.get(Slot::samples(self.subject.level).in_group(*group)).count,
                    );
                    // The samples that found nothing waiting are not in the tally.
                    let min = if tally.count < count { 0 } else { tally.min };
                    let (one, others) = (statistic(Tally { count, min, ..tally }, self.statistic)?, all.unwrap_or(0.0));
                    all = Some(if kind == MetricKind::Backlog { one + others } else { one.max(others) });
                }
                all?
            }
        };
        Some((value * 1_000.0).round() / 1_000.0)
    }
}

/// Returns `None` if nothing was measured, except for the number of measurements.
fn statistic(tally: Tally, statistic: Statistic) -> Option<f64> {
    match statistic {
        Statistic::SampleCount => Some(tally.count as f64),
        _ if tally.count == 0 => None,
        Statistic::Sum | Statistic::Unspecified => Some(tally.sum as f64),
        Statistic::Average => Some(tally.sum as f64 / tally.count as f64),
        Statistic::Minimum => Some(tally.min as f64),
        Statistic::Maximum => Some(tally.max as f64),
        Statistic::P50 | Statistic::P99 => None,
    }
}

fn no_room(level: Level) -> String {
    let (on_node, in_account) = series_limits(level);
    let limit = match level {
        Level::Account => format!("{on_node} accounts"),
        Level::Bus => format!("{on_node} buses, at most {in_account} per account; the account's metrics include it"),
        Level::Rule => format!("{on_node} rules, at most {in_account} per account; the bus's metrics include it"),
        Level::Queue => format!("{on_node} queues, at most {in_account} per account"),
    };
    format!(
        "this {} may not have been counted in some periods, because a node keeps metrics for {limit}. \
         A large backlog takes time to count. Older periods are dropped if the account exceeds its share of their memory",
        level.word()
    )
}
