//! `bascule delivery describe`: shows the delivery status of a rule's targets.

use bascule_api::admin::v1::DescribeDeliveryRequest;
use clap::{Args, Subcommand};

use crate::error::Error;
use crate::output::delivery;
use crate::verbs::{CliContext, CliOutcome};

/// The subcommands for deliveries.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Count the outcomes for each target of a rule
    Describe(Describe),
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

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Verb::Describe(describe) = verb;
    let client = ctx.connector.connect().await?;
    let request =
        DescribeDeliveryRequest { event_bus_name: describe.bus, rule: describe.rule, target_id: describe.target };
    let response = client.read(request).await?;
    Ok(CliOutcome::done(delivery::list(&response.targets)))
}
