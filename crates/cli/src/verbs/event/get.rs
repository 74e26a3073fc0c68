//! `bascule event get`: shows a pending event and the status of its deliveries.

use bascule_api::v1::GetEventRequest;
use clap::Args;

use crate::error::Error;
use crate::link::ask;
use crate::output::owed;
use crate::verbs::{Desk, Outcome};

/// The event to show.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Id of the event, as `bascule event put` printed it
    #[arg(value_name = "ID")]
    id: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(get: Arguments, desk: &mut Desk) -> Result<Outcome, Error> {
    let link = desk.dial.link().await?;
    let request = GetEventRequest { event_id: get.id, event_bus_name: get.bus };
    let answer = ask!(link, events.get_event, request).await?;
    Ok(Outcome::done(owed::event(&answer)))
}
