//! `bascule quota`: shows and updates per-account quotas.
//!
//! In: the subcommand and its flags.
//! Out: quotas and their use, as text or JSON.
//! Never: changes a quota that was not named.

mod account;

use clap::{ArgGroup, Args, Subcommand};

use bascule_api::admin::v1::{DescribeQuotasRequest, UpdateQuotasRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;

use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, written_resource};

/// The subcommands for quotas.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the quotas and their defaults
    Describe(ReadArgs),
    /// Update quotas; omitted quotas stay unchanged
    Update(Update),
    /// Limit what one account stores and how fast it puts
    Set(account::Set),
    /// Show what an account stores and puts, beside its limits
    Usage(account::Usage),
}

/// The quotas to change.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["event_buses_per_account",
    "rules_per_event_bus", "targets_per_rule", "connections_per_account", "api_destinations_per_account",
    "queues_per_account", "event_pattern_characters"]))]
pub struct Update {
    /// Maximum buses per account
    #[arg(long, value_name = "COUNT")]
    event_buses_per_account: Option<u32>,
    /// Maximum rules per bus
    #[arg(long, value_name = "COUNT")]
    rules_per_event_bus: Option<u32>,
    /// Maximum targets per rule
    #[arg(long, value_name = "COUNT")]
    targets_per_rule: Option<u32>,
    /// Maximum connections per account
    #[arg(long, value_name = "COUNT")]
    connections_per_account: Option<u32>,
    /// Maximum API destinations per account
    #[arg(long, value_name = "COUNT")]
    api_destinations_per_account: Option<u32>,
    /// Maximum queues per account
    #[arg(long, value_name = "COUNT")]
    queues_per_account: Option<u32>,
    /// Maximum characters in an event pattern
    #[arg(long, value_name = "COUNT")]
    event_pattern_characters: Option<u32>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    match verb {
        Verb::Set(set) => set.run(&client).await,
        Verb::Usage(usage) => usage.run(&client).await,
        Verb::Describe(reading) => {
            let request = DescribeQuotasRequest { allow_stale: reading.allow_stale };
            let response = client.read(request).await?;
            let record = Record::new()
                .record("Quotas", Record::of(&response.quotas.unwrap_or_default()))
                .record("Defaults", Record::of(&response.defaults.unwrap_or_default()));
            Ok(CliOutcome::done(CommandOutput::one(record)))
        }
        Verb::Update(update) => {
            let request = UpdateQuotasRequest {
                event_buses_per_account: update.event_buses_per_account,
                rules_per_event_bus: update.rules_per_event_bus,
                targets_per_rule: update.targets_per_rule,
                connections_per_account: update.connections_per_account,
                api_destinations_per_account: update.api_destinations_per_account,
                queues_per_account: update.queues_per_account,
                event_pattern_characters: update.event_pattern_characters,
                request_id: client.request_id(update.writing.request_id.as_ref())?,
                validate_only: update.writing.validate_only,
            };
            let response = client.write(request).await?;
            let now =
                written_resource(&update.writing, response.quotas.as_ref().map(Record::of), "UpdateQuotas", "quotas")?;
            let text = if update.writing.validate_only { "quotas would be changed" } else { "quotas changed" };
            Ok(CliOutcome::changed(text.to_owned(), now, response.control_index))
        }
    }
}
