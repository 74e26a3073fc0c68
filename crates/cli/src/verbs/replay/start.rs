//! `bascule replay start`: looks up the source's ARNs and starts a replay.

use clap::{ArgGroup, Args};

use bascule_api::time::timestamp;
use bascule_api::v1::{DescribeArchiveRequest, DescribeEventBusRequest, ReplayDestination, StartReplayRequest};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_model::time::Millis;

use crate::verbs::names::rule_arn;
use crate::verbs::replay::wait::{Change, Goal};
use crate::verbs::{CliContext, CliOutcome, required_field};

/// Arguments of `replay start`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true).args(["archive", "dead_letters"]))]
#[command(group = ArgGroup::new("which").required(true).multiple(true).args(["from", "to", "event_id", "all"]))]
pub struct Start {
    /// Replay events of this archive to its bus
    #[arg(long, value_name = "NAME")]
    archive: Option<String>,
    /// Replay dead letters of this bus, each to the target that did not get it
    #[arg(long, value_name = "BUS")]
    dead_letters: Option<String>,
    /// Only events from this time on: an RFC 3339 time, a date in UTC, `now`, or a duration ago such as `2h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only events before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    /// Only this event; can be repeated, up to 100 times
    #[arg(long, value_name = "ID")]
    event_id: Vec<String>,
    /// All events of the source
    #[arg(long, conflicts_with_all = ["from", "to", "event_id"])]
    all: bool,
    /// Only to this rule, by name or ARN; can be repeated
    #[arg(long, value_name = "NAME")]
    rule: Vec<String>,
    /// Only to this target of the rule
    #[arg(long, value_name = "ID", requires = "rule", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    target: Option<String>,
    /// Maximum events per second in the whole cluster; defaults to 1000
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    rate_limit_per_second: Option<u32>,
    /// Count the events and deliveries without sending anything, and wait for the result
    #[arg(long)]
    dry_run: bool,
    /// Description, at most 512 characters
    #[arg(long)]
    description: Option<String>,
    #[command(flatten)]
    change: Change,
}

/// Returns the ARNs of the source and of its bus.
async fn source_arns(it: &Start, client: &ApiClient) -> Result<(String, String), Error> {
    if let Some(name) = it.archive.clone() {
        let request = DescribeArchiveRequest { name, ..Default::default() };
        let found = client.read(request).await?.archive;
        return required_field(found, "DescribeArchive", "archive").map(|archive| (archive.arn, archive.event_bus_arn));
    }
    let request = DescribeEventBusRequest { name: it.dead_letters.clone().unwrap_or_default(), ..Default::default() };
    let found = client.read(request).await?.event_bus;
    required_field(found, "DescribeEventBus", "event_bus").map(|bus| (bus.arn.clone(), bus.arn))
}

pub(super) async fn run(it: Start, client: &ApiClient, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (event_source_arn, arn) = source_arns(&it, client).await?;
    let filter_arns = it.rule.iter().map(|rule| rule_arn(&arn, rule)).collect();
    let change = Change { wait: it.change.wait || it.dry_run, ..it.change };
    let response = send_change!(
        *client,
        change.writing,
        StartReplayRequest {
            name: change.name.clone(),
            description: it.description.unwrap_or_default(),
            event_source_arn,
            destination: Some(ReplayDestination { arn, filter_arns, target_id: it.target.unwrap_or_default() }),
            event_start_time: it.from.map(timestamp),
            event_end_time: it.to.map(timestamp),
            event_ids: it.event_id,
            rate_limit_per_second: it.rate_limit_per_second.unwrap_or_default(),
            dry_run: it.dry_run,
        }
    );
    let mut outcome =
        change.outcome("started", Goal::Completed, (response.replay, response.control_index), client, ctx).await?;
    if !change.wait && !change.writing.validate_only {
        let hint = format!("follow its progress with `bascule replay describe {} --wait`", change.name);
        outcome.view.add(bascule_cli_io::output::OutputBlock::Line(hint));
    }
    Ok(outcome)
}
