//! `bascule event`: the subcommands, and `put`, which publishes one event or a file of events.
//!
//! In: flags, or lines of JSON with EventBridge's names.
//! Out: counts, event ids, and the lines that failed or have an unknown outcome.
//! Never: retries a request that may have been accepted.

use std::future::pending;
use std::path::PathBuf;

use clap::Args;

use bascule_api::v1::PutEventsRequestEntry;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::events::Events;
use bascule_cli_io::inputs::{self, Inputs};
use bascule_cli_io::limits::{IN_FLIGHT_COUNT, IN_FLIGHT_MAX_COUNT};

use crate::entries::{self, EntrySource};
use crate::verbs::event::progress::PublishProgress;
use crate::verbs::event::publish::{BatchReader, PublishOptions};
use crate::verbs::resource::commands;
use crate::verbs::trace_args::TraceArgs;
use crate::verbs::{CliContext, CliOutcome};

pub mod explain;
pub mod get;
pub mod progress;
pub mod publish;
pub mod search;
pub mod tail;

commands! {
    ctx;
    /// Publish one event, or many with `--file`
    Put(it: Box<Put>) => publish(*it, ctx).await;
    /// Say what became of an event, why, and what to do
    ///
    /// Shows who put the event, the rules that matched or nearly matched, and every attempt to deliver it. Exits with 1
    /// if the history does not have the event.
    Explain(args: explain::ExplainArgs) => explain::run(args, ctx).await;
    /// Find recent events by source, type, outcome and time, newest first
    Search(args: search::SearchArgs) => search::run(args, ctx).await;
    /// Show an event that has pending deliveries, and the status of each delivery
    Get(it: get::GetEventArgs) => get::run(it, ctx).await;
    /// Stream the events that one node accepts, without consuming them
    ///
    /// Shows only the events accepted by the node that you are connected to. If that node stops or becomes unreachable,
    /// the command exits with an error. Unlike `queue subscribe`, it does not reconnect, because it would miss the
    /// events accepted in between.
    Tail(it: tail::TailArgs) => tail::run(it, ctx).await;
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
    /// Detail: a JSON object, a file, or `-` for stdin
    #[arg(long, value_name = "JSON", required_unless_present = "file")]
    detail: Option<String>,
    /// Name or ARN of the bus [default: default]
    #[arg(long)]
    bus: Option<String>,
    /// Resource that the event concerns; may be repeated
    #[arg(long = "resource", value_name = "ARN")]
    resources: Vec<String>,
    /// Time of the event: an RFC 3339 time, a date in UTC, `now`, or a duration ago [default: when it is accepted]
    #[arg(long, value_parser = entries::time_flag)]
    time: Option<u64>,
    /// Ordered targets get the events with the same key in order
    #[arg(long, value_name = "KEY", conflicts_with = "file")]
    ordering_key: Option<String>,
    /// A repeat with the same token is not stored again, by default for five minutes
    #[arg(long, value_name = "TOKEN", conflicts_with = "file")]
    client_token: Option<String>,
    /// Events: JSON, a file, or `-` for stdin. Accepts JSON Lines, an array or `{"Entries": [...]}`. Entry fields:
    /// Source, DetailType, Detail, Resources, Time, EventBusName, TraceHeader, Traceparent, Tracestate, OrderingKey,
    /// ClientToken. A file is checked before anything is sent. With a pipe, publishing stops at the first unreadable
    /// entry.
    ///
    /// `Detail` is an object or a JSON string. `Time` is RFC 3339, or seconds or milliseconds since 1970. A field that
    /// is `null` counts as absent. An entry can also be a whole event, which gets a new `id`, `account` and `region`.
    #[arg(long, alias = "entries", value_name = "FILE",
        conflicts_with_all = ["source", "detail_type", "detail", "bus", "resources", "time"])]
    file: Option<PathBuf>,
    /// Number of concurrent requests; use 1 to publish entries in order. Those with an OrderingKey always are
    #[arg(long, value_name = "COUNT", default_value_t = IN_FLIGHT_COUNT, requires = "file",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(IN_FLIGHT_MAX_COUNT)))]
    in_flight: u8,
    /// Make sure that a recent configuration change applies to these events; pass the `ControlIndex` that the change
    /// returned
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    min_control_index: u64,
    #[command(flatten)]
    trace: TraceArgs,
    /// Run all checks without publishing
    #[arg(long)]
    validate_only: bool,
}

impl Put {
    fn source(self, inputs: &mut Inputs) -> Result<EntrySource, Error> {
        if let Some(file) = self.file {
            return Ok(EntrySource::File(file));
        }
        let detail = self.detail.unwrap_or_default();
        let mut wire = PutEventsRequestEntry {
            source: self.source.unwrap_or_default(),
            detail_type: self.detail_type.unwrap_or_default(),
            detail: inputs.document("--detail", &detail)?,
            resources: self.resources,
            ordering_key: self.ordering_key.unwrap_or_default(),
            client_token: self.client_token.unwrap_or_default(),
            event_bus_name: self.bus.unwrap_or_default(),
            ..Default::default()
        };
        if let Some(seconds) = self.time {
            entries::set_time(&mut wire, seconds);
        }
        Ok(EntrySource::One(Box::new(wire)))
    }
}

async fn publish(put: Put, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let plan = PublishOptions {
        in_flight_count: put.in_flight,
        validate_only: put.validate_only,
        min_control_index: put.min_control_index,
        keep_ids: put.file.is_none() || !ctx.format.is_human_readable(),
    };
    let trace = put.trace.context(ctx).await;
    match put.source(&mut ctx.inputs)? {
        EntrySource::One(mut wire) => {
            if let Some(context) = &trace {
                wire.inherit_trace(context);
            }
            let client = ctx.connector.connect().await?;
            publish::one(&client, *wire, plan).await
        }
        EntrySource::File(path) => {
            if !inputs::is_stream(&path) {
                entries::check(&path, Events::new(ctx.inputs.document_lines("--file", &path)?.from))?;
            }
            let client = ctx.connector.connect().await?;
            let lines = ctx.inputs.document_lines("--file", &path)?;
            let progress = match ctx.stderr_is_terminal {
                true => PublishProgress::on_stderr(lines.size_bytes),
                false => PublishProgress::hidden(),
            };
            // A blocking read from a pipe would delay handling Ctrl-C, so keep the default signal handler in that case.
            let waits = lines.size_bytes.is_none();
            let stop = async { if waits { pending().await } else { interrupted().await } };
            Ok(publish::all(&client, BatchReader::new(path, lines.from).with_trace(trace), plan, &progress, stop).await)
        }
    }
}

/// Completes on Ctrl-C.
async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        pending().await
    }
}
