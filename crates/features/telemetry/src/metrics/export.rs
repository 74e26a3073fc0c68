//! Gives Prometheus the totals of accounts, buses and rules, and the gauges of queues.
//!
//! While there is room, what has no series yet is listed with zeros. Prometheus cannot see the first increase of a
//! series that appears with it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};

use bascule_ingress::ports::metrics::{Definition, Level, Metric, MetricKind};
use bascule_model::uid::Uid;
use bascule_ports::backlogs::GroupBacklog;
use bascule_view::View;

use super::counting::{self, Waiting};
use super::limits::LATENCY_BUCKETS_MS;
use super::rows::Slot;
use super::series::{Places, Subject, Totals};
use super::store::Store;
use super::{Metrics, queues};

const SERIES: &str = "bascule_metric_series";
const SERIES_HELP: &str = "Series that this node keeps, by `level`: `account`, `bus`, `rule` or `queue`.";
/// The label for all buses of an account that have no series. No bus can have this name.
const OTHER_BUSES: &str = "(other)";

/// Adds the metrics to a registry, which does not keep them alive.
///
/// # Errors
/// Fails if the registry already has them.
pub fn register(metrics: &Arc<Metrics>, registry: &Registry) -> prometheus::Result<()> {
    // A registry tells collectors apart by their descriptors.
    let identity = Desc::new(SERIES.to_owned(), SERIES_HELP.to_owned(), Vec::new(), HashMap::new())?;
    registry.register(Box::new(Export { metrics: Arc::downgrade(metrics), identity }))
}

struct Export {
    metrics: Weak<Metrics>,
    identity: Desc,
}

impl Collector for Export {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.identity]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metrics) = self.metrics.upgrade() else { return Vec::new() };
        let scrape = Scrape::of(&metrics.store.lock());
        scrape.families(&metrics.views.current(), &metrics.sampled_backlogs())
    }
}

/// A copy of the totals, so that counting need not wait for the rest.
pub(super) struct Scrape {
    totals: BTreeMap<Subject, Totals>,
    /// By account.
    other_buses: BTreeMap<Subject, Totals>,
    places: Places,
    missed: [u64; Level::ALL.len()],
    size_bytes: usize,
}

/// The values that have one set of labels.
struct Labelled {
    level: Level,
    labels: Vec<LabelPair>,
    totals: Totals,
    waiting: Waiting,
}

impl Scrape {
    pub(super) fn of(store: &Store) -> Self {
        let crowded = store.series.values().filter(|series| !series.other_buses.row.tallies().is_empty());
        Self {
            totals: store.series.values().map(|series| (series.subject, series.totals.clone())).collect(),
            other_buses: crowded.map(|series| (series.subject, series.other_buses.clone())).collect(),
            places: store.places.clone(),
            missed: store.missed,
            size_bytes: store.tiers.iter().map(|tier| tier.size_bytes).sum(),
        }
    }

    pub(super) fn families(mut self, view: &View, backlogs: &[GroupBacklog]) -> Vec<MetricFamily> {
        let mut families = self.own_families();
        self.add_zeros(view);
        let mut all = self.labelled(view, counting::waiting(view, backlogs.iter().flat_map(|it| it.rules.iter())));
        all.extend(queues::exported(view, backlogs).into_iter().map(|(queue, row)| Labelled {
            level: Level::Queue,
            labels: vec![label("account", &queue.account.to_string()), label("queue", queue.settings.name.as_str())],
            totals: Totals { row, ..Totals::default() },
            waiting: Waiting::default(),
        }));
        for metric in Metric::ALL.iter().copied() {
            let Definition { description, kind, prometheus: names, .. } = *metric.definition();
            for name in names {
                let level = name.split('_').nth(1).unwrap_or_default();
                let samples = all.iter().filter(|it| it.level.word() == level).map(|it| it.sample(metric));
                let kind = match kind {
                    MetricKind::Count => MetricType::COUNTER,
                    MetricKind::Milliseconds | MetricKind::Bytes => MetricType::HISTOGRAM,
                    MetricKind::Backlog | MetricKind::BacklogAge => MetricType::GAUGE,
                };
                families.push(family(name, description, kind, samples.collect()));
            }
        }
        families.retain(|family| !family.get_metric().is_empty());
        families
    }

    fn own_families(&self) -> Vec<MetricFamily> {
        let of = |level: Level| vec![label("level", level.word())];
        let used = Level::ALL.map(|level| gauge(of(level), self.places.used(level) as u64));
        let missed = Level::ALL.map(|level| counter(of(level), self.missed[level as usize]));
        let size = vec![gauge(Vec::new(), self.size_bytes as u64)];
        vec![
            family(SERIES, SERIES_HELP, MetricType::GAUGE, used.into()),
            family(
                "bascule_metric_updates_dropped_total",
                "Updates of a metric for which this node had no free series, by `level`.",
                MetricType::COUNTER,
                missed.into(),
            ),
            family("bascule_metric_periods_bytes", "Memory for the values of past periods.", MetricType::GAUGE, size),
        ]
    }

    fn add_zeros(&mut self, view: &View) {
        let mut add = |subject: Subject| {
            let is_listed = self.totals.contains_key(&subject) || self.places.take(subject);
            if is_listed {
                self.totals.entry(subject).or_default();
            }
            is_listed
        };
        for bus in view.every_bus() {
            if add(Subject::account(bus.account)) && add(Subject::bus(bus.account, bus.uid)) {
                for rule in bus.rules.values() {
                    if !add(Subject::rule(bus.account, rule.uid)) {
                        break;
                    }
                }
            }
        }
    }

    /// Names each subject. Deleted ones are left out.
    fn labelled(self, view: &View, mut waiting: BTreeMap<Subject, Waiting>) -> Vec<Labelled> {
        let mut all = Vec::new();
        for (subject, totals) in self.totals {
            let mut labels = vec![label("account", &subject.account.to_string())];
            match (subject.level, view.bus_by_uid(Uid(subject.id)), view.rule(Uid(subject.id))) {
                (Level::Account, ..) => {}
                (Level::Bus, Some(bus), _) => labels.push(label("bus", bus.name.as_str())),
                (Level::Rule, _, Some(rule)) => {
                    labels.extend([label("bus", rule.settings.bus.as_str()), label("rule", rule.name.as_str())]);
                }
                _ => continue,
            }
            all.push(Labelled {
                level: subject.level,
                labels,
                totals,
                waiting: waiting.remove(&subject).unwrap_or_default(),
            });
        }
        for (Subject { account, .. }, totals) in self.other_buses {
            let labels = vec![label("account", &account.to_string()), label("bus", OTHER_BUSES)];
            let mut others = Labelled { level: Level::Bus, labels, totals, waiting: Waiting::default() };
            let buses = Subject::bus(account, Uid(0))..=Subject::bus(account, Uid(u64::MAX));
            waiting.range(buses).for_each(|(_, more)| others.waiting.add(*more));
            all.push(others);
        }
        all
    }
}

impl Labelled {
    fn sample(&self, metric: Metric) -> proto::Metric {
        let (labels, tally) = (self.labels.clone(), self.totals.row.get(Slot::of(metric)));
        let sum = match metric.definition().kind {
            MetricKind::Count => return counter(labels, tally.count),
            MetricKind::Backlog if self.level == Level::Queue => return gauge(labels, tally.sum),
            MetricKind::BacklogAge if self.level == Level::Queue => return gauge(labels, tally.max),
            MetricKind::Backlog => return gauge(labels, self.waiting.pending),
            MetricKind::BacklogAge => return gauge(labels, self.waiting.age_s),
            MetricKind::Milliseconds => tally.sum as f64 / 1_000.0,
            MetricKind::Bytes => tally.sum as f64,
        };
        let mut histogram = proto::Histogram::default();
        histogram.set_sample_count(tally.count);
        histogram.set_sample_sum(sum);
        // Buckets for every latency or rule would multiply the size of a scrape.
        if metric == Metric::IngestionToInvocationSuccessLatency && self.level == Level::Bus {
            let mut below = 0;
            let bucket = |(bound_ms, count): (u64, u64)| {
                below += count;
                let mut bucket = proto::Bucket::default();
                bucket.set_upper_bound(bound_ms as f64 / 1_000.0);
                bucket.set_cumulative_count(below);
                bucket
            };
            histogram.set_bucket(LATENCY_BUCKETS_MS.into_iter().zip(self.totals.buckets).map(bucket).collect());
        }
        let mut sample = proto::Metric::from_label(labels);
        sample.set_histogram(histogram);
        sample
    }
}

fn label(name: &str, value: &str) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}

fn counter(labels: Vec<LabelPair>, value: u64) -> proto::Metric {
    let (mut sample, mut counter) = (proto::Metric::from_label(labels), proto::Counter::default());
    counter.set_value(value as f64);
    sample.set_counter(counter);
    sample
}

fn gauge(labels: Vec<LabelPair>, value: u64) -> proto::Metric {
    let (mut sample, mut gauge) = (proto::Metric::from_label(labels), proto::Gauge::default());
    gauge.set_value(value as f64);
    sample.set_gauge(gauge);
    sample
}

fn family(name: &str, description: &str, kind: MetricType, samples: Vec<proto::Metric>) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(format!("{description}."));
    family.set_field_type(kind);
    family.set_metric(samples);
    family
}
