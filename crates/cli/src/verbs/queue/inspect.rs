//! `bascule queue peek` and `status`: look at a queue's messages and consumers without changing anything.

use clap::Args;

use bascule_api::v1::{DescribeQueueStatusRequest, PeekMessagesRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::{queue, queue_status};

use crate::verbs::{CliContext, CliOutcome};

/// The options of `queue peek`.
#[derive(Debug, Args)]
pub struct Peek {
    /// Name or ARN
    name: String,
    /// Maximum number of messages, 1 to 100
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
    max_messages: u32,
}

/// Shows the oldest messages.
///
/// # Errors
/// Fails if the API call fails.
pub async fn peek(peek: Peek, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let request = PeekMessagesRequest { queue_name: peek.name, max_messages: peek.max_messages };
    let response = ctx.connector.connect().await?.read(request).await?;
    Ok(CliOutcome::done(queue::peeked(&response)))
}

/// The options of `queue status`.
#[derive(Debug, Args)]
pub struct Status {
    /// Name or ARN
    name: String,
}

/// Shows the problem and the consumers.
///
/// # Errors
/// Fails if the API call fails.
pub async fn status(Status { name }: Status, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let response = ctx.connector.connect().await?.read(DescribeQueueStatusRequest { queue_name: name.clone() }).await?;
    Ok(CliOutcome::done(queue_status::status(&name, &response)))
}
