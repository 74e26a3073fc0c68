//! `bascule schema check` and `infer`: the commands that take events.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use bascule_api::v1::{CheckEventRequest, GetDiscoveredSchemaRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::argument;
use bascule_cli_io::inputs::events::Events;
use bascule_cli_io::inputs::{Inputs, json};
use bascule_cli_io::limits::{EVENTS_CHECKED_MAX_COUNT, EVENTS_INFERRED_MAX_COUNT};
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock, escape_json_controls};

use super::{SchemaArgs, TYPES};
use crate::verbs::resource::flags::one_of;
use crate::verbs::{CliContext, CliOutcome, ReadArgs};

/// Whole events, as targets get them.
#[derive(Debug, Args)]
struct EventArgs {
    /// Whole event: JSON, a file, or `-` for stdin; may be repeated
    #[arg(long = "event", value_name = "JSON")]
    events: Vec<String>,
    /// Whole events, as lines or an array: JSON, a file, or `-` for stdin; may be repeated
    #[arg(long = "events", value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// The events to validate, and their schema.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").args(["detail", "events", "files"]).required(true).multiple(true))]
pub struct Check {
    #[command(flatten)]
    schema: SchemaArgs,
    /// The version; defaults to the newest
    #[arg(long, value_name = "NUMBER")]
    schema_version: Option<u32>,
    /// Only the detail of an event: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON", conflicts_with_all = ["events", "files"])]
    detail: Option<String>,
    #[command(flatten)]
    given: EventArgs,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The events to infer a schema from.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").args(["events", "files"]).required(true).multiple(true))]
pub struct Infer {
    #[command(flatten)]
    given: EventArgs,
    /// The schema's language
    #[arg(long = "type", value_name = "TYPE", ignore_case = true, default_value = "openapi3", value_parser = one_of(TYPES))]
    language: i32,
}

/// The JSON of an event, and where it came from.
struct Sample {
    name: String,
    json: String,
}

fn from_argument(flag: &'static str, given: &str, number: usize, inputs: &mut Inputs) -> Result<Sample, Error> {
    let name = argument::sample_name(given, number);
    let text = inputs.document(flag, given)?;
    match json::object_problem(&text) {
        Some(problem) => Err(Error::Argument { flag, problem: format!("{name} is not a JSON object: {problem}") }),
        None => Ok(Sample { name, json: text }),
    }
}

impl EventArgs {
    /// Reads all events before any is sent. There must be 1 to `max_count`.
    fn read(&self, max_count: usize, inputs: &mut Inputs) -> Result<Vec<Sample>, Error> {
        let mut all = Vec::new();
        for (at, given) in self.events.iter().enumerate() {
            all.push(from_argument("--event", given, at + 1, inputs)?);
        }
        for path in &self.files {
            let in_file = |problem: bascule_cli_io::inputs::Problem| {
                problem.in_file(path, "give JSON objects, one after another or in an array")
            };
            let mut events = Events::new(inputs.document_lines("--events", path)?.from);
            while all.len() <= max_count
                && let Some(item) = events.next_item().map_err(in_file)?
            {
                let entry = item.origin.entry.map(|number| format!("#{number}")).unwrap_or_default();
                let name = format!("{}:{}{entry}", argument::name(path).display(), item.origin.line);
                all.push(Sample { name, json: item.json().map_err(in_file)?.to_owned() });
            }
        }
        let problem = match all.len() {
            0 => "the input has no events".to_owned(),
            count if count > max_count => format!("there are more than {max_count} events; give at most that many"),
            _ => return Ok(all),
        };
        Err(Error::Argument { flag: "--events", problem })
    }
}

pub(super) async fn check(args: Check, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let samples = match &args.detail {
        Some(detail) => vec![from_argument("--detail", detail, 1, &mut ctx.inputs)?],
        None => args.given.read(EVENTS_CHECKED_MAX_COUNT, &mut ctx.inputs)?,
    };
    let client = ctx.connector.connect().await?;
    let (mut version, count) = (args.schema_version.unwrap_or_default(), samples.len());
    let (mut lines, mut results) = (Vec::new(), Vec::new());
    for Sample { name, json } in samples {
        let (event, detail) = if args.detail.is_some() { (String::new(), json) } else { (json, String::new()) };
        let request = CheckEventRequest {
            registry_name: args.schema.registry.clone(),
            name: args.schema.name.clone(),
            schema_version: version,
            event,
            detail,
            allow_stale: args.reading.allow_stale,
        };
        let response = client.read(request).await?;
        // A version that is added in the meantime must not change what the other events are checked against.
        version = response.schema_version;
        let violation = response.violation.unwrap_or_default();
        if !response.valid {
            let text = format!("{name}: `{}`: {} (rule `{}`)", violation.path, violation.message, violation.rule);
            lines.push(OutputBlock::Line(text));
        }
        let result = Record::new().text("Event", &name).flag("Valid", response.valid);
        results.push(RecordValue::Record(result.record("Violation", Record::of(&violation))));
    }
    let invalid_count = lines.len();
    lines.push(OutputBlock::Line(format!("valid against version {version}: {} of {count}", count - invalid_count)));
    let record = Record::new().number("SchemaVersion", version.into()).number("InvalidCount", invalid_count as u64);
    let view = CommandOutput::new(lines, record.items("Results", results)).of_items("Results");
    Ok(CliOutcome::of_entries(view, invalid_count))
}

pub(super) async fn infer(args: Infer, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let events = args.given.read(EVENTS_INFERRED_MAX_COUNT, &mut ctx.inputs)?.into_iter().map(|it| it.json).collect();
    let client = ctx.connector.connect().await?;
    let response = client.read(GetDiscoveredSchemaRequest { events, r#type: args.language }).await?;
    // Nothing else is printed, so that `schema create --content -` can read it.
    let text = escape_json_controls(response.content.trim_end()) + "\n";
    Ok(CliOutcome::done(CommandOutput::new(vec![OutputBlock::Raw(text)], Record::of(&response))))
}
