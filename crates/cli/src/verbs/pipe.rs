//! `bascule pipe`: create, list, describe, update, delete, start, stop, status, and the commands for common cases.
//!
//! In: arguments.
//! Out: API calls and their output, and the SQL for an outbox.
//! Never: a connection to a pipe's source.

use clap::{ArgGroup, Args};

use bascule_api::fields::Fields;
use bascule_api::v1::{
    CreatePipeRequest, GetPipeStatusRequest, ListPipesRequest, PipeHealth, StartPipeRequest, StopPipeRequest,
};
use bascule_cli_io::client::operation::Operation;
use bascule_cli_io::clock;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::{self, Column};
use bascule_plan::catalog::pipes::PIPE;
use bascule_plan::current::generic::describe;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::pipe::flags::{Settings, Source};
use crate::verbs::pipe::prerequisites::Prerequisites;
use crate::verbs::resource::{self, commands};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

mod flags;
pub mod held;
mod outbox;
mod prerequisites;
mod push;

const COLUMNS: [Column; 4] = [("NAME", "Name"), ("STATE", "DesiredState"), ("SOURCE", "Source"), ("TARGET", "Target")];
const WIDE: [Column; 5] = [
    ("ENRICHMENT", "Enrichment"),
    ("ROLE", "RoleArn"),
    ("DESCRIPTION", "Description"),
    ("CREATED", "CreationTime"),
    ("ARN", "Arn"),
];

commands! {
    ctx;
    /// Create a pipe
    ///
    /// A flag is named like its field in the API and in files, unless its help names another field.
    Create(it: Box<Create>) => create(*it, ctx).await;
    /// List the account's pipes
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// List only pipes that read their source with this connection
        #[arg(long, value_name = "CONNECTION|ARN", default_value = "", hide_default_value = true)]
        connection_arn: String,
    } reading => list(prefix, connection_arn, reading, ctx).await;
    /// Show the settings of a pipe
    Describe {
        /// Name
        name: String,
    } reading => resource::describe(&PIPE, PIPE.key("", &name), reading, ctx).await.map(|reply| reply.outcome);
    /// Update a pipe; omitted settings stay unchanged, and an empty value or 0 restores the default
    ///
    /// What a pipe reads cannot be changed. A flag that may be repeated replaces all earlier values. `--header`,
    /// `--query` and `--path-value` are one setting and are replaced together, and so are those of the enrichment.
    Update(it: Box<Update>) => update(*it, ctx).await;
    /// Delete a pipe; the records that it has not delivered stay in the source
    Delete {
        /// Name
        name: String,
    } writing => resource::delete(&PIPE, PIPE.key("", &name), &writing, ctx).await;
    /// Let a stopped pipe read its source again
    Start {
        /// Name
        name: String,
    } writing => switch(Operation::writing::<StartPipeRequest>(), "started", &name, &writing, ctx).await;
    /// Stop a pipe; records wait in the source
    Stop {
        /// Name
        name: String,
    } writing => switch(Operation::writing::<StopPipeRequest>(), "stopped", &name, &writing, ctx).await;
    /// Show how a pipe is doing, and which records are failing
    ///
    /// The exit code is 1 if its health is `BLOCKED` or `UNKNOWN`. It is 0 for `OK`, `STARTING`, `RETRYING` and
    /// `STOPPED`.
    Status {
        /// Name
        name: String,
    } => status(name, ctx).await;
    /// Post each message of a queue to a URL; creates the pipe, its role, a connection and an API destination
    ///
    /// The body of the message is the body of the request. A message is deleted once the URL has accepted it. Otherwise
    /// it returns to the queue, whose redrive policy applies. Without a flag for a login, requests carry none.
    ///
    /// Run the command again to change the URL or the login. The connection and the destination are named
    /// `pipe-NAME`. They and the role remain when the pipe is deleted.
    Push(it: Box<push::Push>) => push::run(*it, ctx).await;
    /// Put the rows of an outbox table in PostgreSQL on a bus; creates the pipe, its role and a connection
    ///
    /// Create the table first, with `bascule pipe outbox-sql`. The pipe deletes each row that the bus has accepted, even
    /// if no rule matches it. So add the rules first, or give `--stopped`.
    ///
    /// Run the command again to change the login or the bus. The connection is named `pipe-NAME`. It and the role
    /// remain when the pipe is deleted.
    Outbox(it: Box<outbox::Outbox>) => outbox::run(*it, ctx).await;
    /// Print the SQL that creates an outbox table and grants a pipe what it needs; needs no cluster
    OutboxSql(it: outbox::Sql) => outbox::sql(&it);
}

/// The pipe to create.
#[derive(Debug, Args)]
#[command(mut_arg("target", |it| it.required(true)))]
#[command(mut_arg("role_arn", |it| it.required_unless_present("create_role")))]
pub struct Create {
    /// Name, 1 to 64 characters from `.-_A-Za-z0-9`
    name: String,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    settings: Settings,
}

/// The settings to update.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(flags::SETTINGS))]
pub struct Update {
    /// Name
    name: String,
    #[command(flatten)]
    writing: WriteArgs,
    #[command(flatten)]
    settings: Settings,
}

async fn create(it: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let creates_role = it.settings.create_role;
    let settings = it.settings.read(it.name, ctx)?;
    let mut pipe = it.source.added_to(Fields::of(&settings).converted())?;
    pipe.tags = parse_pairs("--tag", &it.tags)?;
    if !creates_role {
        return Ok(resource::create(&PIPE, "pipe", Fields::of(&pipe), &it.writing, ctx).await?.outcome);
    }
    let client = ctx.connector.connect().await?;
    let mut made = Prerequisites::new(&client, &pipe.name, "create", "--create-role").await?;
    let result = Box::pin(made.create_pipe(pipe, &it.writing, ctx)).await;
    made.finish(result).await
}

async fn update(it: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let creates_role = it.settings.create_role;
    let change = it.settings.read(it.name, ctx)?;
    if !creates_role {
        return Ok(resource::update(&PIPE, Fields::of(&change), &it.writing, ctx).await?.outcome);
    }
    let client = ctx.connector.connect().await?;
    let old: CreatePipeRequest = describe(&PIPE, &PIPE.key("", &change.name), &client).await?.converted();
    let mut made = Prerequisites::new(&client, &change.name, "update", "--create-role").await?;
    let result = Box::pin(made.update_pipe(&old, change, &it.writing, ctx)).await;
    made.finish(result).await
}

async fn list(
    name_prefix: String,
    connection_arn: String,
    reading: ReadArgs,
    ctx: &CliContext,
) -> Result<CliOutcome, Error> {
    let request = ListPipesRequest { name_prefix, connection_arn, ..Default::default() };
    resource::list(&PIPE, Fields::of(&request), &COLUMNS, &WIDE, reading, ctx).await
}

async fn switch(
    operation: Operation,
    done: &str,
    name: &str,
    writing: &WriteArgs,
    ctx: &CliContext,
) -> Result<CliOutcome, Error> {
    Ok(resource::change(&PIPE, &operation, done, PIPE.key("", name), writing, ctx).await?.outcome)
}

async fn status(name: String, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let status = ctx.connector.connect().await?.read(GetPipeStatusRequest { name }).await?;
    let is_bad = matches!(status.health(), PipeHealth::Blocked | PipeHealth::Unspecified);
    let exit = if is_bad { Exit::Negative } else { Exit::Done };
    Ok(CliOutcome { exit, ..CliOutcome::done(output::pipe::status(&status, clock::now())) })
}
