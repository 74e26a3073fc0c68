//! `bascule quota`: shows and updates per-account quotas.

use bascule_api::admin::v1::{DescribeQuotasRequest, UpdateQuotasRequest};
use clap::{ArgGroup, Args, Subcommand};

use crate::error::Error;
use crate::link::{ask, tell};
use crate::output::View;
use crate::output::record::Record;
use crate::verbs::{Desk, Outcome, Reading, Writing, shown};

/// The subcommands for quotas.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the quotas and their defaults
    Describe(Reading),
    /// Update quotas; omitted quotas stay unchanged
    Update(Update),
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
    writing: Writing,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    let link = desk.dial.link().await?;
    match verb {
        Verb::Describe(reading) => {
            let request = DescribeQuotasRequest { allow_stale: reading.allow_stale };
            let answer = ask!(link, quotas.describe_quotas, request).await?;
            let record = Record::new()
                .record("Quotas", Record::of(&answer.quotas.unwrap_or_default()))
                .record("Defaults", Record::of(&answer.defaults.unwrap_or_default()));
            Ok(Outcome::done(View::one(record)))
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
                request_id: link.request_id(update.writing.request_id.as_ref())?,
                validate_only: update.writing.validate_only,
            };
            let answer = tell!(link, quotas.update_quotas, request).await?;
            let now = shown(&update.writing, answer.quotas.as_ref().map(Record::of), "UpdateQuotas", "quotas")?;
            let text = if update.writing.validate_only { "quotas would be changed" } else { "quotas changed" };
            Ok(Outcome::changed(text.to_owned(), now, answer.control_index))
        }
    }
}
