//! `bascule region link update`: changes the settings of a link or of an acceptance.

use clap::{ArgGroup, Args};

use bascule_api::v1::{UpdateRegionAcceptanceRequest, UpdateRegionLinkRequest};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;

use crate::verbs::archive::document;
use crate::verbs::region::{Direction, DirectionArgs, check_step, seconds, show, trimmed, with_next_steps};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// The settings to update.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true)
    .args(["endpoint", "account", "bus", "rate", "max_age", "pattern", "description"]))]
pub struct Update {
    /// Name of the other region
    region: String,
    #[command(flatten)]
    direction: DirectionArgs,
    /// Outgoing: replace the other region's endpoints; repeatable
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = trimmed)]
    #[arg(conflicts_with_all = ["incoming", "pattern"])]
    endpoint: Vec<String>,
    /// Replace the sender's accounts; repeatable, or `*` for all
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = trimmed)]
    account: Vec<String>,
    /// Replace this region's buses; repeatable. Outgoing: `*` for all
    #[arg(long, value_name = "NAME|ARN", value_delimiter = ',', value_parser = trimmed)]
    bus: Vec<String>,
    /// Events per second; 0 for no limit
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// Outgoing: how long events wait while the link is down, from 60s to 14d
    #[arg(long, value_name = "TIME", value_parser = seconds, conflicts_with_all = ["incoming", "pattern"])]
    max_age: Option<u32>,
    /// Incoming: the pattern that events must match: JSON, a file, or `-` for stdin; empty for none
    #[arg(long, value_name = "JSON", conflicts_with = "outgoing")]
    pattern: Option<String>,
    /// Description, at most 512 characters; empty for none
    #[arg(long)]
    description: Option<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(it: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let event_pattern = document(ctx, "--pattern", it.pattern.as_deref())?;
    let client = ctx.connector.connect().await?;
    let direction = direction(&client, &it).await?;
    let Update { region, account: accounts, bus: buses, rate: max_events_per_second, description, writing, .. } = it;
    let name = region.clone();
    let (json, warnings, index) = match direction {
        Direction::Outgoing => {
            let response = send_change!(
                client,
                writing,
                UpdateRegionLinkRequest {
                    name,
                    description,
                    endpoints: it.endpoint,
                    accounts,
                    buses,
                    max_events_per_second,
                    max_event_age_seconds: it.max_age,
                }
            );
            (response.region_link.as_ref().map(Record::of), response.warnings, response.control_index)
        }
        Direction::Incoming => {
            let response = send_change!(
                client,
                writing,
                UpdateRegionAcceptanceRequest {
                    name,
                    description,
                    accounts,
                    buses,
                    max_events_per_second,
                    event_pattern
                }
            );
            (response.region_acceptance.as_ref().map(Record::of), response.warnings, response.control_index)
        }
    };
    let text = change_message(&writing, direction.noun(), &region, "changed");
    let json = json.unwrap_or_default().text("Direction", direction.word());
    let outcome = CliOutcome::changed(text, json, index).with_warnings(&warnings);
    Ok(with_next_steps(outcome, &writing, &[check_step(&region)]))
}

/// The direction that was named, that the settings belong to, or that alone exists.
async fn direction(client: &ApiClient, it: &Update) -> Result<Direction, Error> {
    let outgoing = (!it.endpoint.is_empty() || it.max_age.is_some()).then_some(Direction::Outgoing);
    let incoming = it.pattern.as_ref().map(|_| Direction::Incoming);
    if let Some(direction) = it.direction.given().or(outgoing).or(incoming) {
        return Ok(direction);
    }
    match show::find(client, &it.region, false).await?.as_slice() {
        [(direction, _)] => Ok(*direction),
        _ => Err(Error::Argument {
            flag: "REGION",
            problem: format!("`{}` is linked in both directions; add `--outgoing` or `--incoming`", it.region),
        }),
    }
}
