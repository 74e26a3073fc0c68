//! `bascule event`: the subcommands, and `put`, which publishes one event or a file of events.
//!
//! In: flags, or lines of JSON with EventBridge's names.
//! Out: counts, event ids, and the lines that failed or have an unknown outcome.
//! Never: retries a request that may have been accepted.

use std::future::pending;
use std::path::PathBuf;

use bascule_api::v1::PutEventsRequestEntry;
use clap::{Args, Subcommand};

use crate::entries::{self, Source};
use crate::error::Error;
use crate::inputs::events::Events;
use crate::inputs::{self, Inputs};
use crate::limits::{IN_FLIGHT_COUNT, IN_FLIGHT_MAX_COUNT};
use crate::verbs::event::progress::Progress;
use crate::verbs::event::publish::{Feed, Plan};
use crate::verbs::{Desk, Outcome};

pub mod get;
pub mod progress;
pub mod publish;
pub mod tail;

/// The subcommands for events.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Publish one event, or many with `--file`
    Put(Box<Put>),
    /// Show an event that has pending deliveries, and the status of each delivery
    Get(get::Arguments),
    /// Stream events as they are accepted, without consuming them
    ///
    /// Shows only the events accepted by the node that you are connected to. If that node stops or becomes unreachable,
    /// the command exits with an error. Unlike `queue subscribe`, it does not reconnect, because it would miss the
    /// events accepted in between.
    Tail(tail::Arguments),
}

/// The events to publish.
#[derive(Debug, Args)]
pub struct Put {
    /// Source of the event, such as `com.example.orders`
    #[arg(long, required_unless_present = "file")]
    source: Option<String>,
    /// Type of the event, such as `OrderPlaced`
    #[arg(long, value_name = "TYPE", required_unless_present = "file")]
    detail_type: Option<String>,
    /// Detail: a JSON object, `@FILE`, or `-` for stdin
    #[arg(long, value_name = "JSON", required_unless_present = "file")]
    detail: Option<String>,
    /// Name or ARN of the bus [default: default]
    #[arg(long)]
    bus: Option<String>,
    /// Resource that the event concerns; may be repeated
    #[arg(long = "resource", value_name = "ARN")]
    resources: Vec<String>,
    /// Time of the event, in RFC 3339 format [default: the time it is accepted]
    #[arg(long, value_parser = entries::seconds)]
    time: Option<u64>,
    /// File of entries (Source, DetailType, Detail, Resources, Time, EventBusName, TraceHeader) as JSON Lines, a JSON array or
    /// `{"Entries": [...]}`; `-` for stdin. A file is checked before anything is sent; a pipe stops at the first unreadable entry
    #[arg(long, alias = "entries", value_name = "FILE",
        conflicts_with_all = ["source", "detail_type", "detail", "bus", "resources", "time"])]
    file: Option<PathBuf>,
    /// Number of concurrent requests; use 1 to publish entries in order
    #[arg(long, value_name = "COUNT", default_value_t = IN_FLIGHT_COUNT, requires = "file",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(IN_FLIGHT_MAX_COUNT)))]
    in_flight: u8,
    /// Route the events with configuration at least as new as this index; pass a change's `ControlIndex` to make sure
    /// that the change applies
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    min_control_index: u64,
    /// Run all checks without publishing
    #[arg(long)]
    validate_only: bool,
}

impl Put {
    fn source(self, inputs: &mut Inputs) -> Result<Source, Error> {
        if let Some(file) = self.file {
            return Ok(Source::File(file));
        }
        let detail = self.detail.unwrap_or_default();
        let mut wire = PutEventsRequestEntry {
            source: self.source.unwrap_or_default(),
            detail_type: self.detail_type.unwrap_or_default(),
            detail: inputs.document("--detail", &detail)?,
            resources: self.resources,
            event_bus_name: self.bus.unwrap_or_default(),
            ..Default::default()
        };
        if let Some(seconds) = self.time {
            entries::at(&mut wire, seconds);
        }
        Ok(Source::One(Box::new(wire)))
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    match verb {
        Verb::Put(put) => publish(*put, desk).await,
        Verb::Get(get) => get::run(get, desk).await,
        Verb::Tail(tail) => tail::run(tail, desk).await,
    }
}

async fn publish(put: Put, desk: &mut Desk) -> Result<Outcome, Error> {
    let plan = Plan {
        in_flight_count: put.in_flight,
        validate_only: put.validate_only,
        min_control_index: put.min_control_index,
        keep_ids: put.file.is_none() || !desk.format.is_for_people(),
    };
    match put.source(&mut desk.inputs)? {
        Source::One(wire) => {
            let link = desk.dial.link().await?;
            publish::one(&link, *wire, plan).await
        }
        Source::File(path) => {
            if !inputs::is_stream(&path) {
                entries::check(&path, Events::new(desk.inputs.lines("--file", &path)?.from))?;
            }
            let link = desk.dial.link().await?;
            let lines = desk.inputs.lines("--file", &path)?;
            let progress = match desk.watched {
                true => Progress::on_stderr(lines.size_bytes),
                false => Progress::hidden(),
            };
            // A blocking read from a pipe would delay handling Ctrl-C, so keep the default signal handler in that case.
            let waits = lines.size_bytes.is_none();
            let stop = async { if waits { pending().await } else { interrupted().await } };
            Ok(publish::all(&link, Feed::new(path, lines.from), plan, &progress, stop).await)
        }
    }
}

/// Completes on Ctrl-C.
async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        pending().await
    }
}
