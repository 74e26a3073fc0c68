//! One screen of `bascule top`: the problems of the cluster and its queues, the nodes, then a row of figures for each bus or rule, and each queue.
//!
//! In: what was read, and the room for it.
//! Out: a table that fits, a wide one, and JSON.
//! Never: shortens a name, or shows an unknown figure as zero.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bascule_api::admin::v1::DescribeClusterResponse;
use bascule_api::v1::{Datapoint, GetMetricDataResponse};
use bascule_model::time::Millis;

use crate::output::queue::ListedQueue;
use crate::output::record::{Record, RecordValue};
use crate::output::{CommandOutput, OutputBlock, cluster, queue, queue_status, whole_rows};

mod layout;

pub use layout::Room;

/// The shortest period that metrics have.
pub const PERIOD_SECONDS: u32 = 10;

/// How a metric's periods become one figure.
#[derive(Debug, Clone, Copy)]
enum Figure {
    /// The count of the last complete period, per second.
    Rate,
    /// The value of the last complete period.
    Value,
    /// The newest value, also from the period in progress.
    Newest,
}

/// Each column's header, JSON key, metric and figure. Rules have all but the first two.
const COLUMNS: [(&str, &str, &str, Figure); 9] = [
    ("PUT/S", "PublishedPerSecond", "EventsPublished", Figure::Rate),
    ("REFUSED/S", "RefusedPerSecond", "RefusedEvents", Figure::Rate),
    ("MATCHED/S", "MatchedPerSecond", "MatchedEvents", Figure::Rate),
    ("DELIVERED/S", "DeliveredPerSecond", "SuccessfulInvocationAttempts", Figure::Rate),
    ("RETRIED/S", "RetriedPerSecond", "RetryInvocationAttempts", Figure::Rate),
    ("FAILED/S", "FailedPerSecond", "FailedInvocations", Figure::Rate),
    ("MEAN MS", "MeanLatencyMs", "IngestionToInvocationSuccessLatency", Figure::Value),
    ("PENDING", "Pending", "PendingEvents", Figure::Newest),
    ("OLDEST S", "OldestPendingAgeInSeconds", "ApproximateBacklogAge", Figure::Newest),
];

/// What the rows are.
#[derive(Debug, Clone, Copy)]
pub enum Level {
    /// The buses of an account.
    Bus,
    /// The rules of a bus.
    Rule,
}

impl Level {
    /// The word for the rows.
    pub const fn plural(self) -> &'static str {
        match self {
            Self::Bus => "buses",
            Self::Rule => "rules",
        }
    }

    /// The metrics that a row needs.
    pub fn metric_names(self) -> Vec<String> {
        self.columns().iter().map(|(_, _, metric, _)| (*metric).to_owned()).collect()
    }

    fn columns(self) -> &'static [(&'static str, &'static str, &'static str, Figure)] {
        match self {
            Self::Bus => &COLUMNS,
            Self::Rule => &COLUMNS[2..],
        }
    }
}

/// What was read for one screen.
#[derive(Debug)]
pub struct Screen {
    /// When it was read.
    pub time: Millis,
    /// What the rows are.
    pub level: Level,
    /// The cluster's status, if it could be read.
    pub cluster: Option<DescribeClusterResponse>,
    /// Each bus or rule with its metrics, which are empty if they could not be read.
    pub rows: Vec<(String, GetMetricDataResponse)>,
    /// The queues. There are none beside the rules of a bus.
    pub queues: Vec<ListedQueue>,
    /// What the screen lacks.
    pub notes: Vec<String>,
}

/// Renders a screen, with the largest backlog first. A figure that is unknown is `-`, and absent from JSON. The table
/// fits into `room`; `-o wide` has exact figures instead.
pub fn screen(screen: &Screen, room: Room) -> CommandOutput {
    let time = screen.time.rfc3339_seconds();
    let keys = if room.has_keyboard { "; q quits" } else { "" };
    let title = format!("{time}: rates per second, of the last {PERIOD_SECONDS} seconds{keys}");
    let (mut wide, mut json) = (vec![OutputBlock::Line(title)], Record::new().text("Time", &time));
    let mut narrow = wide.clone();
    let problems = screen.cluster.as_ref().map(bascule_api::problems::find).unwrap_or_default();
    // A small terminal cuts off the table of queues, so their problems come first too.
    let of_queues = queue_status::problem_lines(&screen.queues);
    for parts in [&mut wide, &mut narrow] {
        parts.extend(problems.iter().chain(&of_queues).cloned().map(OutputBlock::Line));
    }
    if let Some(response) = &screen.cluster {
        let nodes = cluster::node_statuses(response);
        // A development node registers no nodes.
        if !nodes.is_empty() {
            wide.push(cluster::node_table(&nodes));
            narrow.extend(narrow_nodes(&nodes));
        }
        json = json.items("Problems", problems.into_iter().map(RecordValue::Text).collect());
        json = json.items("Nodes", nodes.into_iter().map(RecordValue::Record).collect());
    }
    let (exact, short, records) = figure_tables(screen);
    wide.push(exact);
    narrow.push(short);
    let (table, queues) = queue_table(&screen.queues);
    // A node that does not answer gives every row the same note.
    let of_metrics: BTreeSet<_> = screen.rows.iter().flat_map(|(_, metrics)| &metrics.notes).collect();
    let notes: Vec<String> =
        screen.notes.iter().chain(of_metrics).cloned().chain(queue::notes(&screen.queues)).collect();
    let rest = (!queues.is_empty()).then_some(table).into_iter().chain(notes.iter().cloned().map(OutputBlock::Line));
    wide.extend(rest.clone());
    narrow.extend(rest);
    let key = match screen.level {
        Level::Bus => "EventBuses",
        Level::Rule => "Rules",
    };
    let json = json.items(key, records).list("Queues", queues).texts("Notes", &notes);
    CommandOutput { wide: Some(wide), ..CommandOutput::new(vec![OutputBlock::Block(layout::fit(&narrow, room))], json) }
}

/// The buses or rules: with exact figures, with short ones, and for JSON.
fn figure_tables(screen: &Screen) -> (OutputBlock, OutputBlock, Vec<RecordValue>) {
    let (columns, mut sorted) = (screen.level.columns(), Vec::from_iter(&screen.rows));
    let pending = |metrics| figure(metrics, "PendingEvents", Figure::Newest).unwrap_or_default();
    sorted.sort_by(|(_, a), (_, b)| pending(b).total_cmp(&pending(a)));
    let (mut exact_rows, mut short_rows, mut records) = (Vec::new(), Vec::new(), Vec::new());
    for (name, metrics) in sorted {
        let (mut exact, mut short, mut record) =
            (vec![name.clone()], vec![name.clone()], Record::new().text("Name", name));
        for &(header, key, metric, kind) in columns {
            let value = figure(metrics, metric, kind).map(|value| (value * 10.0).round() / 10.0);
            exact.push(value.map_or_else(|| "-".to_owned(), |value| value.to_string()));
            short.push(match (value, header.split_once(' ')) {
                (None, _) => "-".to_owned(),
                (Some(value), Some((_, "MS"))) => layout::short_duration(value),
                (Some(value), Some(_)) => layout::short_duration(value * 1_000.0),
                (Some(value), None) => layout::short(value),
            });
            record = record.measure(key, value);
        }
        exact_rows.push(exact);
        short_rows.push(short);
        records.push(RecordValue::Record(record));
    }
    let first = match screen.level {
        Level::Bus => "BUS",
        Level::Rule => "RULE",
    };
    let head: Vec<&'static str> = [first].into_iter().chain(columns.iter().map(|it| it.0)).collect();
    let without_units = head.iter().map(|it| it.split([' ', '/']).next().unwrap_or_default()).collect();
    let short = OutputBlock::Rows { head: without_units, rows: short_rows };
    (OutputBlock::Rows { head, rows: exact_rows }, short, records)
}

/// The table of nodes with its long texts moved: the zone beside the id, and why a node is not ready below the table.
fn narrow_nodes(nodes: &[Record]) -> Vec<OutputBlock> {
    let OutputBlock::Rows { mut head, mut rows } = cluster::node_table(nodes) else { return Vec::new() };
    let mut reasons = Vec::new();
    head.retain(|it| *it != "ZONE");
    for (row, node) in rows.iter_mut().zip(nodes) {
        let [id, zone, .., ready] = &mut row[..] else { continue };
        if let Some(RecordValue::Text(reason)) = node.get("NotReadyReason") {
            reasons.push(OutputBlock::Line(format!("node {id} is not ready: {reason}")));
            "no".clone_into(ready);
        }
        if zone != "-" {
            *id += &format!(" ({zone})");
        }
        row.remove(1);
    }
    [vec![OutputBlock::Rows { head, rows }], reasons].concat()
}

/// The queues as a table and for JSON: dead letters first, then other problems, then by the oldest message.
fn queue_table(queues: &[ListedQueue]) -> (OutputBlock, Vec<RecordValue>) {
    let mut sorted: Vec<_> = queues.iter().collect();
    sorted.sort_by_key(|it| Reverse((queue_status::severity(it), it.counts.oldest_message_age_seconds)));
    let records: Vec<_> = sorted
        .iter()
        .map(|it| queue_status::add_to(queue::counted(Record::new().text("Name", &it.queue.name), &it.counts), it))
        .collect();
    let table = whole_rows(
        &records,
        &[&[("QUEUE", "Name")][..], &queue::COUNT_COLUMNS, queue_status::columns(queues)].concat(),
    );
    (table, records.into_iter().map(RecordValue::Record).collect())
}

fn figure(metrics: &GetMetricDataResponse, metric: &str, kind: Figure) -> Option<f64> {
    let start = |point: &Datapoint| point.timestamp.map(|time| time.seconds);
    // Counts have a value in every period, so the newest of all is in progress by the cluster's clock.
    let in_progress = metrics.results.iter().flat_map(|result| &result.datapoints).filter_map(start).max()?;
    let points = &metrics.results.iter().find(|result| result.metric_name == metric)?.datapoints;
    let complete = points.iter().find(|point| start(point) == Some(in_progress - i64::from(PERIOD_SECONDS)));
    match kind {
        Figure::Rate => Some(complete?.value / f64::from(PERIOD_SECONDS)),
        Figure::Value => Some(complete?.value),
        Figure::Newest => Some(points.last()?.value),
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::time::timestamp;
    use bascule_api::v1::{MetricDataResult, Queue, QueueProblem, QueueStatus};

    use super::*;
    use crate::output::OutputFormat;

    fn metrics(series: &[(&str, &[(u64, f64)])]) -> GetMetricDataResponse {
        let point =
            |&(second, value): &(u64, f64)| Datapoint { timestamp: Some(timestamp(Millis(second * 1_000))), value };
        let results = series.iter().map(|(name, points)| MetricDataResult {
            metric_name: (*name).to_owned(),
            datapoints: points.iter().map(point).collect(),
            ..MetricDataResult::default()
        });
        GetMetricDataResponse {
            results: results.collect(),
            notes: vec!["node 3 is silent".to_owned()],
            period_seconds: 10,
        }
    }

    #[test]
    fn large_figures_and_long_names_fit_80_columns() {
        let points = [(20, 9_876_543_210.1), (30, 987_654_321.0)];
        let busy = metrics(&COLUMNS.map(|(_, _, metric, _)| (metric, &points[..])));
        let rows = vec![("default".to_owned(), busy.clone()), ("b".repeat(256), busy)];
        let status = Some(QueueStatus {
            problem: QueueProblem::DeadLetters.into(),
            summary: "s ".repeat(99),
            ..QueueStatus::default()
        });
        let queues = vec![ListedQueue {
            queue: Queue { name: "q".repeat(80), ..Queue::default() },
            status,
            ..ListedQueue::default()
        }];
        let read =
            Screen { time: Millis(0), level: Level::Bus, cluster: None, rows, queues, notes: vec!["n ".repeat(99)] };
        let node = Record::new().number("Id", 1).text("Zone", &"z".repeat(63)).text("NotReadyReason", &"r ".repeat(99));
        let room = Room { width_chars: 80, height_lines: None, has_keyboard: true };
        let [OutputBlock::Block(lines)] = &screen(&read, room).parts[..] else { panic!() };
        let lines = [lines.clone(), layout::fit(&narrow_nodes(&[node]), room)].concat();
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{lines:#?}");
        // The last column of each table is not cut off.
        for end in ["q quits", "OLDEST", "11431d", "DEAD_LETTERS", "READY", " no"] {
            assert!(lines.iter().any(|line| line.ends_with(end)), "{end}: {lines:#?}");
        }
    }

    #[test]
    fn rows_show_the_last_complete_period_with_the_largest_backlog_first() {
        let latency = "IngestionToInvocationSuccessLatency";
        let calm = metrics(&[("MatchedEvents", &[(10, 990.0), (20, 25.0), (30, 1.0)]), (latency, &[(20, 1.26)])]);
        let late =
            metrics(&[("MatchedEvents", &[(30, 1.0)]), (latency, &[(10, 9.0)]), ("PendingEvents", &[(30, 7.0)])]);
        let rows = [("calm", calm), ("late\u{1b}", late), ("denied", GetMetricDataResponse::default())];
        let rows = rows.map(|(name, metrics)| (name.to_owned(), metrics)).to_vec();
        let read =
            Screen { time: Millis(0), level: Level::Rule, cluster: None, rows, queues: Vec::new(), notes: Vec::new() };
        let shown = screen(&read, Room { width_chars: 80, height_lines: None, has_keyboard: false });
        let text = |format| {
            let mut bytes = Vec::new();
            shown.write(format, false, &mut bytes).unwrap();
            String::from_utf8(bytes).unwrap()
        };
        let table = text(OutputFormat::Table);
        let lines: Vec<_> =
            table.lines().skip(3).map(|it| it.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let rows = ["late\\u{1b} - - - - - 7 -", "calm 2.5 - - - 1.3ms - -", "denied - - - - - - -"];
        assert_eq!(lines, [&rows[..], &["", "node 3 is silent"]].concat());
        let json = text(OutputFormat::Jsonl);
        assert!(
            json.contains(r#"{"Name":"calm","MatchedPerSecond":2.5,"MeanLatencyMs":1.3},{"Name":"denied"}"#),
            "{json}"
        );
    }
}
