//! `bascule archive`: create, list, describe, update, delete, read.
//!
//! In: names, settings, patterns and policies.
//! Out: archives and their events.
//! Never: modifies a pattern or a policy before sending it.

pub mod file;
mod read;

use bascule_api::v1::{
    ArchiveState, CreateArchiveRequest, DeleteArchiveRequest, DescribeArchiveRequest, ListArchivesRequest,
    PolicyWarning, UpdateArchiveRequest, Warning,
};
use clap::{ArgGroup, Args, Subcommand};

use crate::client::{list_all, send_change};
use crate::error::Error;
use crate::inputs::pattern;
use crate::output::CommandOutput;
use crate::output::record::Record;
use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message, required_field, written_resource};

/// The subcommands for archives.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an archive, which keeps the events that reach a bus from now on
    Create(Create),
    /// List the account's archives
    List(List),
    /// Show everything about an archive, with its exact count and size
    Describe(Describe),
    /// Update an archive; omitted settings stay unchanged
    Update(Update),
    /// Delete an archive and all its events
    Delete(Delete),
    /// Print archived events as JSON Lines, or count them
    Read(read::ReadEvents),
}

/// The settings that can be changed.
#[derive(Debug, Args)]
pub struct Settings {
    /// Keep only events that match this pattern: JSON, `@FILE`, or `-` for stdin; empty for all events
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Days to keep each event; 0, the default for a new archive, means forever
    #[arg(long, value_name = "DAYS")]
    retention_days: Option<u32>,
    /// Name or ARN of the encryption key for new events; empty for the key of the bus
    #[arg(long, value_name = "KEY")]
    kms_key_identifier: Option<String>,
    /// Resource policy: JSON, `@FILE`, or `-` for stdin; empty for none
    #[arg(long, value_name = "JSON")]
    policy: Option<String>,
    /// Description, at most 512 characters; empty for none
    #[arg(long)]
    description: Option<String>,
}

/// The archive to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name, 1 to 48 characters from `.-_A-Za-z0-9`
    name: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    #[command(flatten)]
    settings: Settings,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Which archives to list.
#[derive(Debug, Args)]
pub struct List {
    /// List only names that start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// List only the archives of the bus with this name or ARN
    #[arg(long, default_value = "", hide_default_value = true)]
    bus: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The archive to show.
#[derive(Debug, Args)]
pub struct Describe {
    /// Name or ARN
    name: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The settings to update.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true)
    .args(["pattern", "retention_days", "kms_key_identifier", "policy", "description"]))]
pub struct Update {
    /// Name
    name: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The archive to delete.
#[derive(Debug, Args)]
pub struct Delete {
    /// Name
    name: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Create(args) => create(args, ctx).await,
        Verb::List(args) => list(args, ctx).await,
        Verb::Describe(Describe { name, reading }) => {
            let client = ctx.connector.connect().await?;
            let request = DescribeArchiveRequest { name, allow_stale: reading.allow_stale };
            let response = client.read(request).await?;
            let archive = required_field(response.archive, "DescribeArchive", "archive")?;
            Ok(CliOutcome::done(CommandOutput::one(Record::of(&archive))))
        }
        Verb::Update(args) => update(args, ctx).await,
        Verb::Delete(Delete { name, writing }) => {
            let client = ctx.connector.connect().await?;
            let text = change_message(&writing, "archive", &name, "deleted");
            let response = send_change!(client, writing, DeleteArchiveRequest { name });
            Ok(CliOutcome::changed(text, Record::new(), response.control_index))
        }
        Verb::Read(args) => read::run(args, ctx).await,
    }
}

/// Reads the document that a flag names. Only an empty argument means none: an empty file is more likely a mistake.
pub(super) fn document(
    ctx: &mut CliContext,
    flag: &'static str,
    argument: Option<&str>,
) -> Result<Option<String>, Error> {
    let Some(source) = argument.filter(|text| !text.is_empty()) else { return Ok(argument.map(str::to_owned)) };
    let text = ctx.inputs.document(flag, source)?;
    if text.is_empty() {
        return Err(Error::Argument { flag, problem: format!("`{source}` is empty; pass `{flag} ''` for none") });
    }
    Ok(Some(text))
}

/// Combines the warnings about the pattern and the policy into one list.
fn warnings(event_pattern: &str, of_policy: Vec<PolicyWarning>) -> Vec<Warning> {
    let of_policy = of_policy.into_iter().map(|it| Warning {
        warning_message: match it.value.as_str() {
            "" => format!("policy, {}: {}", it.place, it.message),
            value => format!("policy, `{value}` at {}: {}", it.place, it.message),
        },
        warning_code: it.code,
        ..Warning::default()
    });
    pattern::warnings(event_pattern).into_iter().chain(of_policy).collect()
}

async fn create(
    Create { name, bus, settings, tags, writing }: Create,
    ctx: &mut CliContext,
) -> Result<CliOutcome, Error> {
    let event_pattern = document(ctx, "--pattern", settings.pattern.as_deref())?.unwrap_or_default();
    let policy = document(ctx, "--policy", settings.policy.as_deref())?.unwrap_or_default();
    let tags = parse_pairs("--tag", &tags)?;
    let client = ctx.connector.connect().await?;
    let request = CreateArchiveRequest {
        name: name.clone(),
        description: settings.description.unwrap_or_default(),
        event_bus_arn: bus,
        event_pattern: event_pattern.clone(),
        retention_days: settings.retention_days.unwrap_or_default(),
        kms_key_identifier: settings.kms_key_identifier.unwrap_or_default(),
        policy,
        tags,
        request_id: client.request_id(writing.request_id.as_ref())?,
        validate_only: writing.validate_only,
    };
    let locate = |error| pattern::locate(error, settings.pattern.as_deref().unwrap_or_default(), &event_pattern);
    let response = client.write(request).await.map_err(locate)?;
    let archive = written_resource(&writing, response.archive.as_ref().map(Record::of), "CreateArchive", "archive")?;
    Ok(CliOutcome::changed(change_message(&writing, "archive", &name, "created"), archive, response.control_index)
        .with_warnings(&warnings(&event_pattern, response.warnings))
        .with_undo(&writing, format!("bascule archive delete {name}")))
}

async fn update(Update { name, settings, writing }: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let event_pattern = document(ctx, "--pattern", settings.pattern.as_deref())?;
    let policy = document(ctx, "--policy", settings.policy.as_deref())?;
    let client = ctx.connector.connect().await?;
    let request = UpdateArchiveRequest {
        name: name.clone(),
        description: settings.description,
        event_pattern: event_pattern.clone(),
        retention_days: settings.retention_days,
        kms_key_identifier: settings.kms_key_identifier,
        policy,
        request_id: client.request_id(writing.request_id.as_ref())?,
        validate_only: writing.validate_only,
    };
    let event_pattern = event_pattern.unwrap_or_default();
    let locate = |error| pattern::locate(error, settings.pattern.as_deref().unwrap_or_default(), &event_pattern);
    let response = client.write(request).await.map_err(locate)?;
    let archive = written_resource(&writing, response.archive.as_ref().map(Record::of), "UpdateArchive", "archive")?;
    Ok(CliOutcome::changed(change_message(&writing, "archive", &name, "changed"), archive, response.control_index)
        .with_warnings(&warnings(&event_pattern, response.warnings)))
}

async fn list(list: List, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let all = list_all!(
        client,
        ListArchivesRequest {
            name_prefix: list.prefix.clone(),
            event_bus_arn: list.bus.clone(),
            state: ArchiveState::Unspecified.into(),
            allow_stale: list.reading.allow_stale,
        },
        archives
    );
    let columns = [
        ("NAME", "ArchiveName"),
        ("STATE", "State"),
        ("EVENTS", "EventCount"),
        ("BYTES", "SizeBytes"),
        ("RETENTION DAYS", "RetentionDays"),
        ("BUS", "EventSourceArn"),
    ];
    let more = [("KEY", "KmsKeyIdentifier"), ("CREATED", "CreationTime"), ("ARN", "ArchiveArn")];
    Ok(CliOutcome::done(CommandOutput::list("Archives", Record::all(&all), &columns, &more, "no archives")))
}
