//! `bascule queue policy`: put, show, delete.

use std::path::PathBuf;

use bascule_api::v1::{DeleteQueuePolicyRequest, DescribeQueueRequest, PutQueuePolicyRequest};
use clap::{Args, Subcommand};

use crate::client::send_change;
use crate::error::Error;
use crate::explain::Exit;
use crate::output::policy;
use crate::output::record::Record;

use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message, required_field, written_resource};

/// The subcommands for the resource policy of a queue.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Replace the policy of a queue
    Put(Put),
    /// Show the policy of a queue; exits with 1 if it has none
    Show(Show),
    /// Delete the policy of a queue; succeeds even if there is none
    Delete(Delete),
}

/// The queue and its new policy.
#[derive(Debug, Args)]
pub struct Put {
    /// Name or ARN of the queue
    name: String,
    /// File with the policy, at most 10,240 characters, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    document: PathBuf,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The queue whose policy is shown.
#[derive(Debug, Args)]
pub struct Show {
    /// Name or ARN of the queue
    name: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The queue whose policy is deleted.
#[derive(Debug, Args)]
pub struct Delete {
    /// Name or ARN of the queue
    name: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Put(it) => put(it, ctx).await,
        Verb::Show(it) => {
            let client = ctx.connector.connect().await?;
            let request = DescribeQueueRequest { queue_name: it.name, allow_stale: it.reading.allow_stale };
            let response = client.read(request).await?;
            let found = required_field(response.queue, "DescribeQueue", "queue")?;
            let exit = if found.policy.is_empty() { Exit::Negative } else { Exit::Done };
            let view = policy::of_resource(&format!("queue `{}`", found.name), &found.policy);
            Ok(CliOutcome { exit, ..CliOutcome::done(view) })
        }
        Verb::Delete(it) => {
            let client = ctx.connector.connect().await?;
            let response = send_change!(client, it.writing, DeleteQueuePolicyRequest { queue_name: it.name.clone() });
            let json =
                written_resource(&it.writing, response.queue.as_ref().map(Record::of), "DeleteQueuePolicy", "queue")?;
            let text = change_message(&it.writing, "policy of queue", &it.name, "deleted");
            Ok(CliOutcome::changed(text, json, response.control_index))
        }
    }
}

async fn put(put: Put, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let document = ctx.inputs.policy("--document", &put.document)?;
    let client = ctx.connector.connect().await?;
    let response =
        send_change!(client, put.writing, PutQueuePolicyRequest { queue_name: put.name.clone(), policy: document });
    let json = written_resource(&put.writing, response.queue.as_ref().map(Record::of), "PutQueuePolicy", "queue")?;
    let text = change_message(&put.writing, "policy of queue", &put.name, "written");
    Ok(CliOutcome::changed(text, json, response.control_index).with_policy_warnings(response.warnings))
}
