//! `bascule log-delivery`: create, list, describe, update, delete, and the same for sources and destinations.
//!
//! In: the flags of the three types.
//! Out: their requests, through `verbs::resource`.
//! Never: changes the level of a bus's log, which `bus update` sets.

use clap::Subcommand;

use bascule_api::v1::{CreateLogDeliveryRequest, UpdateLogDeliveryRequest};
use bascule_cli_io::error::Error;
use bascule_plan::catalog::log_settings::DELIVERY;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::pairs;
use crate::verbs::{CliContext, CliOutcome};

pub mod destination;
pub mod source;

commands! {
    kind: DELIVERY,
    command: "log-delivery",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {},
    optional: {
        /// Top-level fields that records keep, separated by commas; empty for all
        #[arg(long, value_name = "NAMES")]
        record_fields: String => record_fields,
    },
    create: CreateLogDeliveryRequest {
        /// The delivery source
        #[arg(long, value_name = "LOG_SOURCE|ARN", required = true)]
        source: String => delivery_source_arn,
        /// The delivery destination
        #[arg(long, value_name = "LOG_DESTINATION|ARN", required = true)]
        destination: String => delivery_destination_arn,
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    list,
    describe,
    update: UpdateLogDeliveryRequest {},
    delete,
    columns: [("NAME", "Name"), ("SOURCE", "DeliverySourceArn"), ("DESTINATION", "DeliveryDestinationArn")],
    wide: [("FIELDS", "RecordFields"), ("DESCRIPTION", "Description"), ("ARN", "Arn")],
    more: Part => run_part,
}

/// The two resources that a delivery joins.
#[derive(Debug, Subcommand)]
pub enum Part {
    /// Manage sources: the records of one level in a bus's log
    #[command(subcommand)]
    Source(source::Verb),
    /// Manage destinations: the log groups that deliveries write to
    #[command(subcommand)]
    Destination(destination::Verb),
}

async fn run_part(part: Part, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match part {
        Part::Source(verb) => source::run(verb, ctx).await,
        Part::Destination(verb) => destination::run(verb, ctx).await,
    }
}
