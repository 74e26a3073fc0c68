//! The totals and plots of the account, a bus or a rule.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{GetMetricDataRequest, GetMetricDataResponse};
use bascule_model::time::Millis;

use crate::html::plot::{Axis, Series, plot};
use crate::html::{format, forms, parts};
use crate::visit::Visit;

pub(super) const PUT: &str = "EventsPublished";
pub(super) const UNMATCHED: &str = "UnmatchedEvents";
pub(super) const REFUSED: &str = "RefusedEvents";
pub(super) const FAILED: &str = "FailedInvocations";
const MATCHED: &str = "MatchedEvents";
const DELIVERED: &str = "SuccessfulInvocationAttempts";
const RETRIED: &str = "RetryInvocationAttempts";
const PENDING: &str = "PendingEvents";
const LATENCY: &str = "IngestionToInvocationSuccessLatency";

/// Each range has its value in the query, its label, and its length and period in seconds.
const RANGES: [(&str, &str, u64, u64); 3] =
    [("", "Last hour", 3_600, 60), ("10m", "Last 10 minutes", 600, 10), ("24h", "Last day", 86_400, 3_600)];

/// The metrics of one time range.
pub(super) struct Metrics {
    response: GetMetricDataResponse,
    axis: Axis,
    is_of_rule: bool,
}

impl Metrics {
    /// Empty names mean the whole account or bus.
    pub(super) async fn read(visit: &Visit<'_>, bus: &str, rule: &str) -> Result<Self, Refusal> {
        let range = visit.param("range");
        let (_, _, length, period) = RANGES.into_iter().find(|(name, ..)| *name == range).unwrap_or(RANGES[0]);
        let end = visit.now.0 / 1_000 / period * period;
        let axis = Axis { start: (end + period).saturating_sub(length), end, period };
        let arrivals: &[&str] = if rule.is_empty() { &[PUT, UNMATCHED, REFUSED] } else { &[MATCHED] };
        let names = arrivals.iter().chain(&[DELIVERED, RETRIED, FAILED, PENDING, LATENCY]);
        let request = GetMetricDataRequest {
            metric_names: names.map(|name| (*name).to_owned()).collect(),
            event_bus_name: bus.to_owned(),
            rule: rule.to_owned(),
            period_seconds: period as u32,
            start_time: Some(timestamp(Millis(axis.start * 1_000))),
            ..Default::default()
        };
        Ok(Self { response: visit.call(request).await?, axis, is_of_rule: !rule.is_empty() })
    }

    fn points(&self, name: &str) -> impl Iterator<Item = (u64, f64)> {
        let points =
            self.response.results.iter().filter(move |it| it.metric_name == name).flat_map(|it| &it.datapoints);
        points.map(|point| (point.timestamp.map_or(0, |time| time.seconds.unsigned_abs()), point.value))
    }

    pub(super) fn total(&self, name: &str) -> u64 {
        self.points(name).map(|(_, value)| value as u64).sum()
    }

    /// The most deliveries that waited in the newest period with a measurement, if that is the current or the last one.
    pub(super) fn waiting(&self) -> u64 {
        let newest = self.points(PENDING).last().filter(|(time, _)| time + self.axis.period >= self.axis.end);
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

    fn render(&self) -> Html {
        let per_minute = 60.0 / self.axis.period as f64;
        let arrivals: &[_] = match self.is_of_rule {
            true => &[("Matched", "accent", MATCHED)],
            false => &[("Put", "accent", PUT), ("Unmatched", "warning", UNMATCHED), ("Refused", "bad", REFUSED)],
        };
        let deliveries = [("Delivered", "good", DELIVERED), ("Retried", "warning", RETRIED), ("Failed", "bad", FAILED)];
        let totals =
            [arrivals[0], deliveries[0], deliveries[2]].map(|(label, tone, name)| (label, tone, self.total(name)));
        let waiting = ("Waiting, latest peak", "warning", self.waiting());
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
                (self.plot("Milliseconds from put to delivery", 1.0, &[("Average", "accent", LATENCY)]))
            }
        }
    }
}

pub(super) async fn section(visit: &Visit<'_>, bus: &str, rule: &str) -> Html {
    let ranges = forms::tabs(visit, "Time range", "range", &RANGES.map(|(value, label, ..)| (value, label)));
    parts::section("Traffic", Metrics::read(visit, bus, rule).await, |metrics| html! { (ranges) (metrics.render()) })
}
