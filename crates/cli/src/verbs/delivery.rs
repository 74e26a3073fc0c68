//! `bascule delivery`: shows the delivery status of a rule's targets, and what the emulator recorded.

use clap::{Args, Subcommand};

use bascule_api::admin::v1::{DescribeDeliveryRequest, ListRecordedDeliveriesRequest};
use bascule_cli_io::client::all_pages;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::delivery;

use crate::verbs::{CliContext, CliOutcome};

/// The subcommands for deliveries.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Count the outcomes for each target of a rule
    #[command(alias = "status")]
    Describe(Describe),
    /// List what the emulator's targets in AWS would have received
    Recorded(Recorded),
}

/// The rule whose deliveries are shown.
#[derive(Debug, Args)]
pub struct Describe {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Only this target
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    target: String,
}

/// The recorded deliveries to list.
#[derive(Debug, Args)]
pub struct Recorded {
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Only those of this rule
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    rule: String,
    /// Only those of this target
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    target: String,
}

async fn recorded(filter: Recorded, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let deliveries = all_pages(|page_token| {
        let page = client.read(ListRecordedDeliveriesRequest {
            event_bus_name: filter.bus.clone(),
            rule: filter.rule.clone(),
            target_id: filter.target.clone(),
            page_size: 0,
            page_token,
        });
        async move { page.await.map(|page| (page.deliveries, page.next_page_token)) }
    })
    .await?;
    Ok(CliOutcome::done(delivery::recorded(&deliveries)))
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let describe = match verb {
        Verb::Describe(describe) => describe,
        Verb::Recorded(filter) => return recorded(filter, ctx).await,
    };
    let client = ctx.connector.connect().await?;
    let request =
        DescribeDeliveryRequest { event_bus_name: describe.bus, rule: describe.rule, target_id: describe.target };
    let response = client.read(request).await?;
    Ok(CliOutcome::done(delivery::list(&response.targets)))
}
