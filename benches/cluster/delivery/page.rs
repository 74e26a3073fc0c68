//! Compares the results with the goals, and formats both as tables for the terminal and as a report.

use std::fmt::{self, Write as _};
use std::time::Duration;

use bascule_bench_cluster::events;
use bascule_bench_cluster::machine;
use bascule_bench_cluster::run::said;
use bascule_bench_cluster::spread::{Spread, fine, whole};

use crate::arguments::Arguments;
use crate::measure::Sample;
use crate::rows::Series;

/// Reads one figure from a sample.
type Figure = fn(&Sample) -> f64;

/// The columns of the table of measurements.
const COLUMNS: [(&str, Figure); 14] = [
    ("puts/s", |sample| sample.put_rate),
    ("arrivals/s", |sample| sample.arrival_rate),
    ("p50, µs", |sample| sample.p50_us),
    ("p99, µs", |sample| sample.p99_us),
    ("µs/event, nodes and consumers", processor_time),
    ("busiest node", |sample| per_event(sample, sample.cost.spent.busiest * 1e6)),
    ("consumers", |sample| per_event(sample, sample.cost.consumers * 1e6)),
    ("producers and receiver", |sample| per_event(sample, (sample.cost.spent.clients - sample.cost.consumers) * 1e6)),
    ("written bytes/event", written_bytes),
    ("stored bytes/event", stored_bytes),
    ("new connections", |sample| sample.cost.connections as f64),
    ("duplicates", |sample| sample.duplicates as f64),
    ("idle side, % of a core", |sample| share(sample, sample.cost.spent.beside)),
    ("others and broker, % of a core", |sample| share(sample, sample.cost.spent.strangers)),
];

fn per_event(sample: &Sample, total: f64) -> f64 {
    total / sample.events as f64
}

fn share(sample: &Sample, seconds: f64) -> f64 {
    seconds * 100.0 / sample.cost.took.as_secs_f64()
}

fn processor_time(sample: &Sample) -> f64 {
    per_event(sample, (sample.cost.spent.servers + sample.cost.consumers) * 1e6)
}

fn written_bytes(sample: &Sample) -> f64 {
    per_event(sample, sample.cost.spent.written_bytes)
}

fn stored_bytes(sample: &Sample) -> f64 {
    per_event(sample, sample.cost.stored_bytes)
}

/// A limit on the median of a ratio.
#[derive(Clone, Copy)]
enum Goal {
    AtLeast(f64),
    AtMost(f64),
    /// The most that the ratio may differ from 1.
    Within(f64),
}

impl Goal {
    fn judge(self, ratio: f64) -> String {
        let (limit, is_reached) = match self {
            Self::AtLeast(least) => (format!("≥ {least}"), ratio >= least),
            Self::AtMost(most) => (format!("≤ {most}"), ratio <= most),
            Self::Within(margin) => (format!("1 ± {margin}"), (ratio - 1.0).abs() < margin),
        };
        format!("{limit}: {}", if is_reached { "reached" } else { "NOT REACHED" })
    }
}

/// Formats the report.
pub fn text(arguments: &Arguments, results: &[Series], took: Duration) -> String {
    let Arguments { nodes, rounds, rate, backlog, backlog_rounds, .. } = arguments;
    let acks = if arguments.acks_each { "each message" } else { "up to 500 messages at once" };
    let content = events::description();
    format!(
        "# Deliveries of {nodes} nodes beside three of NATS JetStream\n\n\
         `./x bench delivery {}` at {}, {}; it took {} s.\n\n\
         Events are {content}, and all connections use TLS. Bascule has 12 shard groups and 1,000 other rules, with audit and history on.\n\
         NATS has one stream of three replicas with `sync_interval: always`, and a pull consumer that acknowledges {acks}.\n\
         `live` and `fill` put batches of 10 at full speed, 16 at a time. `latency` and `dead-target` put {rate} single events per second.\n\
         A backlog has {backlog} events. Live load has {rounds} rounds and backlogs have {backlog_rounds}, interleaved. The tables show\n\
         medians and ranges, with ratios taken within a round. Every event arrived.\n\n{}",
        said().join(" "),
        machine::commit(),
        machine::described(),
        took.as_secs(),
        tables(results),
    )
}

/// Formats the tables.
pub fn tables(results: &[Series]) -> String {
    let mut out = String::new();
    // Writing to a String cannot fail.
    let _ = comparisons(&mut out, results).and_then(|()| measurements(&mut out, results));
    out
}

fn comparisons(out: &mut String, results: &[Series]) -> fmt::Result {
    let each = |name: &str, side: &str, figure: Figure| -> Vec<f64> {
        let series = results.iter().find(|series| series.name == name && series.side == side);
        series.map(|series| series.samples.iter().map(figure).collect()).unwrap_or_default()
    };
    writeln!(out, "| comparison | first | second | ratio | goal |\n|---|---|---|---|---|")?;
    for to in ["webhook", "queue", "fan-out", "broker"] {
        let goal = |goal| (to == "webhook").then_some(goal);
        let against_peer: [(&str, &str, Figure, Option<Goal>); 7] = [
            ("live", "arrivals/s", |sample| sample.arrival_rate, goal(Goal::AtLeast(1.0))),
            ("live", "processor µs/event", processor_time, None),
            ("latency", "p50 in µs", |sample| sample.p50_us, None),
            ("latency", "p99 in µs", |sample| sample.p99_us, goal(Goal::AtMost(1.0))),
            ("fill", "stored bytes/event", stored_bytes, None),
            ("drain", "arrivals/s", |sample| sample.arrival_rate, None),
            ("drain", "processor µs/event", processor_time, None),
        ];
        for (step, what, figure, goal) in against_peer {
            let name = format!("{to}-{step}");
            let sides = ["bascule", "nats"].map(|side| each(&name, side, figure));
            compare(out, &format!("{name}, {what}: bascule, nats"), sides, goal)?;
        }
        let written = ["bascule", "nats"].map(|side| {
            let [fill, drain] = ["fill", "drain"].map(|step| each(&format!("{to}-{step}"), side, written_bytes));
            fill.iter().zip(drain).map(|(fill, drain)| fill + drain).collect()
        });
        let what = format!("{to} backlog, written bytes/event in fill and drain: bascule, nats");
        compare(out, &what, written, Some(Goal::AtMost(1.0)))?;
        for (side, goal) in [("bascule", Some(Goal::AtLeast(2.0))), ("nats", None)] {
            let drain = each(&format!("{to}-drain"), side, |sample| sample.arrival_rate);
            let fill = each(&format!("{to}-fill"), side, |sample| sample.put_rate);
            compare(out, &format!("{to} backlog of {side}, events/s: drain, fill"), [drain, fill], goal)?;
        }
    }
    let sides = ["dead", "healthy"].map(|side| each("dead-target", side, |sample| sample.p99_us));
    compare(out, "dead-target, the others' p99 in µs: dead, healthy", sides, Some(Goal::Within(0.1)))?;
    writeln!(out)
}

fn compare(out: &mut String, what: &str, [first, second]: [Vec<f64>; 2], goal: Option<Goal>) -> fmt::Result {
    if first.is_empty() {
        return Ok(());
    }
    let ratio = Spread::of(first.iter().zip(&second).map(|(first, second)| first / second));
    let verdict = goal.zip(ratio).map(|(goal, ratio)| goal.judge(ratio.median)).unwrap_or_default();
    let (first, second) = (whole(Spread::of(first)), whole(Spread::of(second)));
    writeln!(out, "| {what} | {first} | {second} | {} | {verdict} |", fine(ratio))
}

fn measurements(out: &mut String, results: &[Series]) -> fmt::Result {
    let titles = COLUMNS.map(|(title, _)| title).join(" | ");
    writeln!(out, "| measurement | side | {titles} |\n|{}", "---|".repeat(COLUMNS.len() + 2))?;
    for Series { name, side, samples } in results {
        let cells = COLUMNS.map(|(_, figure)| whole(Spread::of(samples.iter().map(figure))));
        writeln!(out, "| {name} | {side} | {} |", cells.join(" | "))?;
    }
    writeln!(out)
}
