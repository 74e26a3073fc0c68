//! `bascule encryption-key rewrap`: moves data keys to another key until none is left.

use clap::Args;

use bascule_api::v1::RewrapDataKeysRequest;
use bascule_cli_io::client::{required_field, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::record::Record;

use super::usage;
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

/// The two keys of a rewrap.
#[derive(Debug, Args)]
pub struct Rewrap {
    /// Name or ARN of the key to give up
    name: String,
    /// Name, ARN or alias of the key that the resources have now
    #[arg(long, value_name = "KEY|ALIAS|ARN")]
    to: String,
    /// Also move the data of resources that were deleted or have no key now
    #[arg(long)]
    include_keyless: bool,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(args: Rewrap, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let Rewrap { name, to, include_keyless, mut writing } = args;
    let (client, mut moved) = (ctx.connector.connect().await?, 0);
    let last = loop {
        let response = send_change!(
            client,
            writing,
            RewrapDataKeysRequest { name: name.clone(), destination_key: to.clone(), include_keyless }
        );
        moved += u64::from(response.rewrapped_count);
        if writing.validate_only || response.remaining_count == 0 {
            break response;
        }
        // With the same id, the next call would count as a retry.
        writing.request_id = None;
    };
    let left = required_field(last.usage, "RewrapDataKeys", "usage")?;
    let text = match writing.validate_only {
        true => format!("data keys that would be rewrapped under `{to}`: {}", last.remaining_count),
        false => format!("data keys rewrapped under `{to}`: {moved}"),
    };
    let json = Record::new().number("RewrappedCount", moved).number("RemainingCount", u64::from(last.remaining_count));
    let mut outcome = CliOutcome::changed(text, json.record("Usage", Record::of(&left)), last.control_index);
    usage::blocks(&name, &left).into_iter().for_each(|block| outcome.view.add(block));
    if left.data_key_count > 0 && !writing.validate_only {
        outcome.exit = Exit::Negative;
    }
    Ok(outcome)
}
