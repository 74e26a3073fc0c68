//! `bascule region link create` and `token`: the sender's part of setting up a link.

use clap::Args;

use bascule_api::v1::{CreateRegionLinkRequest, IssueRegionLinkTokenRequest, IssueRegionLinkTokenResponse};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::OutputBlock;
use bascule_cli_io::output::record::Record;

use crate::verbs::region::{check_step, seconds, trimmed, with_next_steps};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, written_resource};

/// The link to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name of the region to send to
    region: String,
    /// Where a node of that region has `listen.region`; repeat the flag for each node. The default port is 6474
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',', value_parser = trimmed)]
    endpoint: Vec<String>,
    /// An account of this region that may forward, or `*` for all; repeatable [default: the management account]
    #[arg(long, value_name = "ACCOUNT|ID", value_delimiter = ',', value_parser = trimmed)]
    account: Vec<String>,
    /// A bus of this region whose rules may forward; repeatable [default: all]
    #[arg(long, value_name = "NAME|ARN", value_delimiter = ',', value_parser = trimmed)]
    bus: Vec<String>,
    /// Events per second, for all forwarders together [default: no limit]
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// How long events wait while the link is down, from 60s to 14d [default: 14d]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    max_age: Option<u32>,
    /// Description, at most 512 characters
    #[arg(long)]
    description: Option<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The link to issue a token for.
#[derive(Debug, Args)]
pub struct Token {
    /// Name of the region that the link sends to
    region: String,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn create(it: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let (region, writing) = (it.region, it.writing);
    let response = send_change!(
        client,
        writing,
        CreateRegionLinkRequest {
            name: region.clone(),
            description: it.description.unwrap_or_default(),
            endpoints: it.endpoint,
            accounts: it.account,
            buses: it.bus,
            max_events_per_second: it.rate.unwrap_or_default(),
            max_event_age_seconds: it.max_age.unwrap_or_default(),
        }
    );
    let json = response.region_link.as_ref().map(Record::of);
    let json = written_resource(&writing, json, "CreateRegionLink", "region_link")?;
    let outcome =
        CliOutcome::changed(change_message(&writing, "link to", &region, "created"), json, response.control_index)
            .with_warnings(&response.warnings)
            .with_undo(&writing, format!("bascule region link revoke {region} --outgoing"));
    if writing.validate_only {
        return Ok(outcome);
    }
    let request = IssueRegionLinkTokenRequest {
        name: region.clone(),
        request_id: client.request_id(None)?,
        validate_only: false,
    };
    Ok(match client.write(request).await {
        Ok(issued) => with_token(outcome, &region, &writing, issued),
        Err(error) => with_next_steps(outcome, &writing, &[no_token_step(&region)]).with_error(error),
    })
}

pub(super) async fn token(it: Token, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let issued = send_change!(client, it.writing, IssueRegionLinkTokenRequest { name: it.region.clone() });
    let text = change_message(&it.writing, "token for the link to", &it.region, "issued");
    let outcome = CliOutcome::changed(text, Record::new().text("Name", &it.region), issued.control_index);
    Ok(with_token(outcome, &it.region, &it.writing, issued))
}

fn no_token_step(region: &str) -> String {
    format!("no token could be shown; get one with `bascule region link token {region}`")
}

fn with_token(
    mut outcome: CliOutcome,
    region: &str,
    writing: &WriteArgs,
    issued: IssueRegionLinkTokenResponse,
) -> CliOutcome {
    let expiry = Record::of(&issued).get("ExpiryTime").map(ToString::to_string).unwrap_or_default();
    let Some(token) = issued.token.map(|it| it.value).filter(|it| !it.is_empty()) else {
        return with_next_steps(outcome, writing, &[no_token_step(region)]);
    };
    outcome.view.add(OutputBlock::Raw(format!("{token}\n")));
    outcome.view.add(OutputBlock::Line(format!(
        "keep this token secret; it works once, until {expiry}, and is not shown again"
    )));
    outcome.view.json = std::mem::take(&mut outcome.view.json).secret("Token", token).text("ExpiryTime", &expiry);
    let steps = [
        format!("in `{region}`, run `bascule region link accept TOKEN`; the first time, add `--bus NAME`"),
        format!("here, {}", check_step(region)),
    ];
    with_next_steps(outcome, writing, &steps)
}
