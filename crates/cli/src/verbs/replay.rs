//! `bascule replay`: start, describe, list, pause, resume, cancel, delete.
//!
//! In: parsed arguments.
//! Out: replays, and their progress on stderr.
//! Never: stops a replay because the command was interrupted.

mod start;
mod wait;

use clap::{Args, Subcommand};

use bascule_api::v1::{
    CancelReplayRequest, DeleteReplayRequest, DescribeReplayRequest, ListReplaysRequest, PauseReplayRequest,
    ReplayState, ResumeReplayRequest,
};
use bascule_cli_io::client::{ApiClient, list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, replay};

use crate::verbs::replay::wait::{Change, Goal};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message, required_field};

/// The subcommands for replays.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Send archived events or dead letters to targets again
    Start(Box<start::Start>),
    /// Show a replay and its progress
    Describe {
        /// Name
        name: String,
        /// Show progress until the replay has finished; exits with 1 unless it completes without leaving events out
        #[arg(long, conflicts_with = "allow_stale")]
        wait: bool,
        /// Read options.
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// List the account's replays
    List(List),
    /// Pause a replay
    Pause(Change),
    /// Continue a paused replay, or change the rate limit of a running one
    Resume {
        /// The replay.
        #[command(flatten)]
        change: Change,
        /// New maximum of events per second
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        rate_limit_per_second: Option<u32>,
    },
    /// Stop a replay permanently; events that were already replayed are still delivered
    Cancel(Change),
    /// Delete a finished replay, which frees its name
    Delete {
        /// Name
        name: String,
        /// Write options.
        #[command(flatten)]
        writing: WriteArgs,
    },
}

/// Which replays to list.
#[derive(Debug, Args)]
pub struct List {
    /// List only names that start with this prefix
    #[arg(long)]
    prefix: Option<String>,
    /// List only replays in this state, such as RUNNING; can be repeated
    #[arg(long, value_parser = parse_state)]
    state: Vec<i32>,
    /// List only replays of this archive, or of this bus's dead letters
    #[arg(long, value_name = "ARCHIVE|BUS|ARN")]
    source_arn: Option<String>,
    #[command(flatten)]
    reading: ReadArgs,
}

fn parse_state(text: &str) -> Result<i32, &'static str> {
    let state = ReplayState::from_str_name(&format!("REPLAY_STATE_{}", text.to_ascii_uppercase()));
    state
        .map(i32::from)
        .ok_or("expected STARTING, RUNNING, PAUSING, PAUSED, CANCELLING, CANCELLED, COMPLETED or FAILED")
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    match verb {
        Verb::Start(it) => Box::pin(start::run(*it, &client, ctx)).await,
        Verb::Describe { name, wait: true, .. } => Box::pin(wait::until(Goal::Completed, &name, &client, ctx)).await,
        Verb::Describe { name, reading, .. } => {
            let request = DescribeReplayRequest { name, allow_stale: reading.allow_stale };
            let found = client.read(request).await?.replay;
            Ok(CliOutcome::done(CommandOutput::one(Record::of(&required_field(found, "DescribeReplay", "replay")?))))
        }
        Verb::List(it) => list(it, &client).await,
        Verb::Pause(it) => {
            let name = it.name.clone();
            let response = send_change!(client, it.writing, PauseReplayRequest { name });
            it.outcome("paused", Goal::Paused, (response.replay, response.control_index), &client, ctx).await
        }
        Verb::Resume { change: it, rate_limit_per_second: rate } => {
            let (name, rate_limit_per_second) = (it.name.clone(), rate.unwrap_or_default());
            let response = send_change!(client, it.writing, ResumeReplayRequest { name, rate_limit_per_second });
            it.outcome("resumed", Goal::Completed, (response.replay, response.control_index), &client, ctx).await
        }
        Verb::Cancel(it) => {
            let name = it.name.clone();
            let response = send_change!(client, it.writing, CancelReplayRequest { name });
            it.outcome("cancelled", Goal::Cancelled, (response.replay, response.control_index), &client, ctx).await
        }
        Verb::Delete { name, writing } => {
            let text = change_message(&writing, "replay", &name, "deleted");
            let response = send_change!(client, writing, DeleteReplayRequest { name });
            Ok(CliOutcome::changed(text, Record::new(), response.control_index))
        }
    }
}

async fn list(it: List, client: &ApiClient) -> Result<CliOutcome, Error> {
    let all = list_all!(
        *client,
        ListReplaysRequest {
            name_prefix: it.prefix.clone().unwrap_or_default(),
            states: it.state.clone(),
            event_source_arn: it.source_arn.clone().unwrap_or_default(),
            allow_stale: it.reading.allow_stale,
        },
        replays
    );
    Ok(CliOutcome::done(replay::list(&all)))
}
