//! `bascule dead-letter`: events that could not be delivered.
//!
//! In: a bus or a queue, and filters.
//! Out: its dead letters, or how many were redriven or deleted.
//! Never: shows or purges the messages of dead-letter queues.

mod purge;
mod redrive;

use clap::{ArgGroup, Args};

use bascule_api::admin::v1::{DeadLetter, ListDeadLettersRequest};
use bascule_cli_io::client::first_items;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::explain;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::dead_letter;

use crate::verbs::resource::commands;
use crate::verbs::{CliContext, CliOutcome};

commands! {
    ctx;
    /// List the dead letters of a bus, oldest first; use `-o json` to see the event bodies
    List(args: List) => list(args, ctx).await;
    /// Deliver dead letters again, each to the target that failed; validate quarantined events again.
    ///
    /// With `--queue`, they come from a target's dead-letter queue. Without it, event IDs are also looked
    /// for in the dead-letter queues of the bus's targets.
    Redrive(args: redrive::RedriveArgs) => redrive::run(args, ctx).await;
    /// Permanently delete dead letters or quarantined events of a bus
    Purge(args: purge::PurgeArgs) => purge::run(args, ctx).await;
}

/// Which dead letters to redrive or purge.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true).args(["ids", "reason", "rule_arn", "all"]))]
struct Selection {
    /// Only these events, at most 100.
    #[arg(value_name = "EVENT_ID")]
    ids: Vec<String>,
    /// The bus's name or ARN.
    #[arg(long, default_value = "default")]
    bus: String,
    /// Take the failed runs of this group's schedules instead.
    #[arg(long, value_name = "NAME", conflicts_with = "bus")]
    schedule_group: Option<String>,
    /// Only dead letters with this error code, such as TIMEOUT.
    #[arg(long, value_name = "CODE")]
    reason: Option<String>,
    /// Only dead letters of this rule.
    #[arg(long, value_name = "RULE|ARN")]
    rule_arn: Option<String>,
    /// All dead letters.
    #[arg(long)]
    all: bool,
}

/// Adds the error that ended a series of calls, if any, to the report of what they had done.
fn stopped(outcome: CliOutcome, stop_error: Option<Error>) -> CliOutcome {
    CliOutcome { exit: stop_error.as_ref().map_or(outcome.exit, |error| explain(error).exit), stop_error, ..outcome }
}

/// Which dead letters to list.
#[derive(Debug, Args)]
pub struct List {
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// List the failed runs of this group's schedules instead
    #[arg(long, value_name = "NAME", conflicts_with = "bus")]
    schedule_group: Option<String>,
    /// List only the dead letters of this rule
    #[arg(long, value_name = "RULE|ARN", default_value = "", hide_default_value = true)]
    rule_arn: String,
    /// List only dead letters with this error code, such as QUARANTINED
    #[arg(long, value_name = "CODE", default_value = "", hide_default_value = true)]
    reason: String,
    /// Omit the event bodies
    #[arg(long)]
    omit_event: bool,
    /// Maximum number of dead letters to list [default: all]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

/// Names the bus or the group of schedules as the API does.
fn owner(bus: &str, schedule_group: Option<&str>) -> String {
    schedule_group.map_or_else(|| bus.to_owned(), bascule_cli_io::output::history::of_group)
}

/// Says where dead letters were looked for.
fn place(bus: &str, schedule_group: Option<&str>) -> String {
    schedule_group.map_or_else(|| format!("on bus `{bus}`"), |group| format!("in schedule group `{group}`"))
}

async fn list(list: List, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    // Tables do not show event bodies, so do not fetch them.
    let omit_event = list.omit_event || ctx.format.is_human_readable();
    let max_count = list.limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    // The API lists one shard group after another, so the oldest dead letter can be on any page.
    let time = |letter: &DeadLetter| letter.dead_lettered_time.map(|time| (time.seconds, time.nanos));
    let (letters, rest) = first_items(max_count, time, |page_token| {
        let request = ListDeadLettersRequest {
            event_bus_name: owner(&list.bus, list.schedule_group.as_deref()),
            rule_arn: list.rule_arn.clone(),
            error_code: list.reason.to_ascii_uppercase(),
            omit_event,
            page_size: PAGE_MAX_COUNT,
            page_token,
        };
        let page = client.read(request);
        async move { page.await.map(|page| (page.dead_letters, page.next_page_token)) }
    })
    .await?;
    Ok(CliOutcome::done(dead_letter::list(&letters, rest, &place(&list.bus, list.schedule_group.as_deref()))))
}
