//! The plots of a queue: its depth, its age and its rates.

use maud::{Html, html};

use bascule_api::time::timestamp;
use bascule_api::v1::{GetMetricDataRequest, GetMetricDataResponse};
use bascule_model::time::Millis;

use crate::html::plot::{Axis, Series, plot};
use crate::html::{forms, parts};
use crate::visit::Visit;

/// The label, the tone and the metric of a line.
type Line = (&'static str, &'static str, &'static str);

const DEPTH: [Line; 3] = [
    ("Visible", "accent", "ApproximateNumberOfMessagesVisible"),
    ("In flight", "warning", "ApproximateNumberOfMessagesNotVisible"),
    ("Delayed", "plain", "ApproximateNumberOfMessagesDelayed"),
];
const AGE: [Line; 1] = [("Oldest", "accent", "ApproximateAgeOfOldestMessage")];
const FLOW: [Line; 2] = [("Sent", "accent", "NumberOfMessagesSent"), ("Deleted", "good", "NumberOfMessagesDeleted")];
/// The first line is drawn on top, so failures show even when every receive fails.
const WORK: [Line; 2] =
    [("Failed", "bad", "NumberOfMessagesFailed"), ("Received", "accent", "NumberOfMessagesReceived")];

/// Each range has its value in the query, its label, and its length and period in seconds.
const RANGES: [(&str, &str, u64, u64); 3] =
    [("", "Last 10 minutes", 600, 10), ("1h", "Last hour", 3_600, 60), ("24h", "Last day", 86_400, 3_600)];

pub(super) async fn section(visit: &Visit<'_>, queue: &str) -> Html {
    let range = visit.param("range");
    let (_, _, length, period) = RANGES.into_iter().find(|(name, ..)| *name == range).unwrap_or(RANGES[0]);
    let end = visit.now.0 / 1_000 / period * period;
    let axis = Axis { start: (end + period).saturating_sub(length), end, period };
    let lines = DEPTH.iter().chain(&AGE).chain(&FLOW).chain(&WORK);
    let request = GetMetricDataRequest {
        metric_names: lines.map(|(.., metric)| (*metric).to_owned()).collect(),
        queue_name: queue.to_owned(),
        period_seconds: period as u32,
        start_time: Some(timestamp(Millis(axis.start * 1_000))),
        ..Default::default()
    };
    let per_minute = 60.0 / period as f64;
    parts::section("Traffic", visit.call(request).await, |response| {
        html! {
            (forms::tabs(visit, "Time range", "range", &RANGES.map(|(value, label, ..)| (value, label))))
            (parts::notes(&response.notes))
            .plots {
                (plot("Messages in the queue", axis, &series(&response, &DEPTH, 1.0)))
                (plot("Age of the oldest message, in seconds", axis, &series(&response, &AGE, 1.0)))
                (plot("Messages per minute", axis, &series(&response, &FLOW, per_minute)))
                (plot("Receives per minute", axis, &series(&response, &WORK, per_minute)))
            }
        }
    })
}

fn series(response: &GetMetricDataResponse, lines: &[Line], factor: f64) -> Vec<Series> {
    let one = |&(label, tone, metric): &Line| {
        let points = response.results.iter().filter(|it| it.metric_name == metric).flat_map(|it| &it.datapoints);
        let points = points.map(|it| (it.timestamp.map_or(0, |time| time.seconds.unsigned_abs()), it.value * factor));
        Series { label, tone, points: points.collect() }
    };
    lines.iter().map(one).collect()
}
