//! `bascule archive`: create, list, describe, update, delete, read.
//!
//! In: names, settings, patterns and policies.
//! Out: archives and their events.
//! Never: modifies a pattern or a policy before sending it.

mod read;

use clap::{ArgGroup, Args};

use bascule_api::fields::Fields;
use bascule_api::v1::{CreateArchiveRequest, ListArchivesRequest, UpdateArchiveRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::pattern;
use bascule_plan::catalog::ARCHIVE;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::resource::commands;
use crate::verbs::resource::{self, flags};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

commands! {
    ctx;
    /// Create an archive, which keeps the events that reach a bus from now on
    Create(args: Create) => create(args, ctx).await;
    /// List the account's archives
    List(args: List) => list(args, ctx).await;
    /// Show everything about an archive, with its exact count and size
    Describe {
        /// Name or ARN
        name: String,
    } reading => Ok(resource::describe(&ARCHIVE, ARCHIVE.key("", &name), reading, ctx).await?.outcome);
    /// Update an archive; omitted settings stay unchanged
    #[command(group = ArgGroup::new("change").required(true).multiple(true)
        .args(["pattern", "retention_days", "kms_key_identifier", "policy", "description", "max_bytes", "drop_oldest"]))]
    Update {
        /// Name
        name: String,
        #[command(flatten)]
        settings: Settings,
    } writing => {
        let request = settings.request(name, ctx)?;
        let reply = resource::update(&ARCHIVE, request.clone(), &writing, ctx).await;
        Ok(reply.map_err(|error| settings.locate(error, &request))?.outcome)
    };
    /// Delete an archive and all its events
    Delete {
        /// Name
        name: String,
    } writing => resource::delete(&ARCHIVE, ARCHIVE.key("", &name), &writing, ctx).await;
    /// Print archived events as JSON Lines, or count them
    Read(args: read::ReadEvents) => read::run(args, ctx).await;
}

/// The settings that can be changed.
#[derive(Debug, Args)]
pub struct Settings {
    /// Keep only events that match this pattern: JSON, a file, or `-` for stdin; empty for all events
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Days to keep each event; 0, the default for a new archive, means forever
    #[arg(long, value_name = "DAYS")]
    retention_days: Option<u32>,
    /// Maximum size, such as `500GiB`, or 0 for unlimited; a full archive refuses the puts that it would keep
    #[arg(long, value_name = "SIZE", value_parser = super::queue::bytes)]
    max_bytes: Option<u64>,
    /// Whether a full archive deletes its oldest events instead
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    drop_oldest: Option<bool>,
    /// Name, ARN or `alias/NAME` of the encryption key for new events; empty for the key of the bus
    #[arg(long, value_name = "KEY|ALIAS|ARN")]
    kms_key_identifier: Option<String>,
    /// Resource policy: JSON, a file, or `-` for stdin; empty for none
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

/// Reads the document that a flag names, if the flag was given.
pub(super) fn document(
    ctx: &mut CliContext,
    flag: &'static str,
    argument: Option<&str>,
) -> Result<Option<String>, Error> {
    argument.map(|text| flags::document(flag, text.to_owned(), &mut ctx.inputs)).transpose()
}

impl Settings {
    /// The update that sets what was given.
    fn request(&self, name: String, ctx: &mut CliContext) -> Result<Fields, Error> {
        Ok(Fields::of(&UpdateArchiveRequest {
            name,
            description: self.description.clone(),
            event_pattern: document(ctx, "--pattern", self.pattern.as_deref())?,
            retention_days: self.retention_days,
            max_bytes: self.max_bytes,
            drop_oldest: self.drop_oldest,
            kms_key_identifier: self.kms_key_identifier.clone(),
            policy: document(ctx, "--policy", self.policy.as_deref())?,
            ..UpdateArchiveRequest::default()
        }))
    }

    /// Adds the position to an error about the pattern.
    fn locate(&self, error: Error, request: &Fields) -> Error {
        pattern::locate(error, self.pattern.as_deref().unwrap_or_default(), &request.text("event_pattern"))
    }
}

async fn create(
    Create { name, bus, settings, tags, writing }: Create,
    ctx: &mut CliContext,
) -> Result<CliOutcome, Error> {
    let given = settings.request(name, ctx)?;
    let request = CreateArchiveRequest { event_bus_arn: bus, tags: parse_pairs("--tag", &tags)?, ..given.converted() };
    let reply = resource::create(&ARCHIVE, "archive", Fields::of(&request), &writing, ctx).await;
    Ok(reply.map_err(|error| settings.locate(error, &given))?.outcome)
}

async fn list(List { prefix, bus, reading }: List, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let request = ListArchivesRequest { name_prefix: prefix, event_bus_arn: bus, ..ListArchivesRequest::default() };
    let columns = [
        ("NAME", "ArchiveName"),
        ("STATE", "State"),
        ("EVENTS", "EventCount"),
        ("BYTES", "SizeBytes"),
        ("RETENTION DAYS", "RetentionDays"),
        ("BUS", "EventSourceArn"),
    ];
    let more = [("KEY", "KmsKeyIdentifier"), ("CREATED", "CreationTime"), ("ARN", "ArchiveArn")];
    resource::list(&ARCHIVE, Fields::of(&request), &columns, &more, reading, ctx).await
}
