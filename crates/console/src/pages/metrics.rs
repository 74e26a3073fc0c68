//! The totals and plots of the account, a bus or a rule.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{GetMetricDataRequest, GetMetricDataResponse, Statistic};
use bascule_model::time::Millis;

use crate::html::plot::{Axis, Series, plot};
use crate::html::{format, forms, parts};
use crate::limits::WAITING_LIMIT_SECONDS;
use crate::visit::Visit;

pub(super) const PUT: &str = "EventsPublished";
pub(super) const UNMATCHED: &str = "UnmatchedEvents";
pub(super) const REFUSED: &str = "RefusedEvents";
pub(super) const FAILED: &str = "FailedInvocations";
const MATCHED: &str = "MatchedEvents";
const DELIVERED: &str = "SuccessfulInvocationAttempts";
const RETRIED: &str = "RetryInvocationAttempts";
pub(super) const PENDING: &str = "PendingEvents";
pub(super) const BACKLOG_AGE: &str = "ApproximateBacklogAge";
const LATENCY: &str = "IngestionToInvocationSuccessLatency";

/// Each range has its value in the query, its label, and its length and period in seconds.
const RANGES: [(&str, &str, u64, u64); 3] =
    [("", "Last hour", 3_600, 60), ("10m", "Last 10 minutes", 600, 10), ("24h", "Last day", 86_400, 3_600)];

/// Each percentile of the latency has its label and its tone.
const PERCENTILES: [(Statistic, &str, &str); 2] =
    [(Statistic::P50, "p50", "accent"), (Statistic::P99, "p99", "warning")];

/// The metrics of one time range.
pub(super) struct Metrics {
    request: GetMetricDataRequest,
    response: GetMetricDataResponse,
    axis: Axis,
}

fn points(response: &GetMetricDataResponse, name: &str) -> impl Iterator<Item = (u64, f64)> {
    let points = response.results.iter().filter(move |it| it.metric_name == name).flat_map(|it| &it.datapoints);
    points.map(|point| (point.timestamp.map_or(0, |time| time.seconds.unsigned_abs()), point.value))
}

impl Metrics {
    /// Empty names mean the whole account or bus.
    pub(super) async fn read(visit: &Visit<'_>, bus: &str, rule: &str) -> Result<Self, Refusal> {
        let range = visit.param("range");
        let (_, _, length, period) = RANGES.into_iter().find(|(name, ..)| *name == range).unwrap_or(RANGES[0]);
        Self::read_last(visit, (bus, rule), length, period).await
    }

    /// `length` and `period` are in seconds.
    pub(super) async fn read_last(
        visit: &Visit<'_>,
        (bus, rule): (&str, &str),
        length: u64,
        period: u64,
    ) -> Result<Self, Refusal> {
        let end = visit.now.0 / 1_000 / period * period;
        let axis = Axis { start: (end + period).saturating_sub(length), end, period };
        let arrivals: &[&str] = if rule.is_empty() { &[PUT, UNMATCHED, REFUSED] } else { &[MATCHED] };
        let names = arrivals.iter().chain(&[DELIVERED, RETRIED, FAILED, PENDING, BACKLOG_AGE, LATENCY]);
        let request = GetMetricDataRequest {
            metric_names: names.map(|name| (*name).to_owned()).collect(),
            event_bus_name: bus.to_owned(),
            rule: rule.to_owned(),
            period_seconds: period as u32,
            start_time: Some(timestamp(Millis(axis.start * 1_000))),
            ..Default::default()
        };
        Ok(Self { response: visit.call(request.clone()).await?, request, axis })
    }

    fn points(&self, name: &str) -> impl Iterator<Item = (u64, f64)> {
        points(&self.response, name)
    }

    /// The percentiles of the latency, or its average if there are none, as in a cluster that is being upgraded.
    async fn latency(&self, visit: &Visit<'_>) -> Vec<Series> {
        let average: Vec<_> = self.points(LATENCY).collect();
        let mut all = Vec::new();
        for (statistic, label, tone) in PERCENTILES {
            let metric_names = vec![LATENCY.to_owned()];
            let request = GetMetricDataRequest { metric_names, statistic: statistic.into(), ..self.request.clone() };
            let response = if average.is_empty() { None } else { visit.call(request).await.ok() };
            all.push(Series { label, tone, points: points(&response.unwrap_or_default(), LATENCY).collect() });
        }
        if average.is_empty() || all.iter().any(|series| !series.points.is_empty()) {
            return all;
        }
        vec![Series { label: "Average", tone: "accent", points: average }]
    }

    pub(super) fn total(&self, name: &str) -> u64 {
        self.points(name).map(|(_, value)| value as u64).sum()
    }

    /// The peak of a backlog in the newest period with a measurement, if that is the current or the last one.
    pub(super) fn latest(&self, name: &str) -> u64 {
        let newest = self.points(name).last().filter(|(time, _)| time + self.axis.period >= self.axis.end);
        newest.map_or(0, |(_, value)| value as u64)
    }

    pub(super) fn is_partial(&self) -> bool {
        self.response.results.iter().any(|result| result.is_partial)
    }

    fn plot(&self, title: &str, factor: f64, lines: &[(&'static str, &'static str, &str)]) -> Html {
        let series = |&(label, tone, name): &(&'static str, &'static str, &str)| Series {
            label,
            tone,
            points: self.points(name).map(|(time, value)| (time, value * factor)).collect(),
        };
        plot(title, self.axis, &lines.iter().map(series).collect::<Vec<_>>())
    }

    fn render(&self, latency: &[Series]) -> Html {
        let per_minute = 60.0 / self.axis.period as f64;
        let arrivals: &[_] = match self.request.rule.is_empty() {
            false => &[("Matched", "accent", MATCHED)],
            true => &[("Put", "accent", PUT), ("Unmatched", "warning", UNMATCHED), ("Refused", "bad", REFUSED)],
        };
        let deliveries = [("Delivered", "good", DELIVERED), ("Retried", "warning", RETRIED), ("Failed", "bad", FAILED)];
        let totals =
            [arrivals[0], deliveries[0], deliveries[2]].map(|(label, tone, name)| (label, tone, self.total(name)));
        let is_stuck = self.latest(BACKLOG_AGE) >= WAITING_LIMIT_SECONDS;
        let waiting = ("Waiting, latest peak", if is_stuck { "warning" } else { "accent" }, self.latest(PENDING));
        html! {
            (parts::notes(&self.response.notes))
            dl.tiles {
                @for (label, tone, total) in totals.into_iter().chain([waiting]) {
                    div { dt { (label) } dd class=[(total > 0).then_some(tone)] { (format::count(total)) } }
                }
            }
            .plots {
                (self.plot("Events per minute", per_minute, arrivals))
                (self.plot("Deliveries per minute", per_minute, &deliveries))
                (self.plot("Deliveries that wait", 1.0, &[("Waiting", "accent", PENDING)]))
                (plot("Milliseconds from put to delivery", self.axis, latency))
            }
        }
    }
}

pub(super) async fn section(visit: &Visit<'_>, bus: &str, rule: &str) -> Html {
    let ranges = forms::tabs(visit, "Time range", "range", &RANGES.map(|(value, label, ..)| (value, label)));
    let metrics = Metrics::read(visit, bus, rule).await;
    let latency = if let Ok(metrics) = &metrics { metrics.latency(visit).await } else { Vec::new() };
    parts::section("Traffic", metrics, |metrics| html! { (ranges) (metrics.render(&latency)) })
}
