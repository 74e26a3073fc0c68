//! `bascule cluster remove`: starts the removal of a node, and calls it removed only once it is gone.

use std::time::Duration;

use clap::Args;

use bascule_api::admin::v1::RemoveNodeRequest;
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{Exit, explain};
use bascule_cli_io::limits::{REPLACE_POLL_MS, REPLACE_WAIT_MAX_SECONDS};
use bascule_cli_io::output::OutputBlock;

use super::{MembersArgs, cleanup_notice, nodes, plan_outcome};
use crate::verbs::{CliOutcome, WriteArgs, change_message};

const DEFAULT_WAIT_SECONDS: u64 = 30;

/// The node to remove.
#[derive(Debug, Args)]
pub struct Remove {
    /// Node id
    node: u64,
    /// Remove the node instead of only showing the plan
    #[arg(long)]
    yes: bool,
    /// Remove it even if only two nodes remain; each event is then acknowledged once it is on one disk
    #[arg(long)]
    without_redundancy: bool,
    /// How long to wait until the node is gone, or 0 to skip waiting; exits with 1 on timeout [default: wait 30 seconds,
    /// then report the state and exit with 0]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=REPLACE_WAIT_MAX_SECONDS))]
    wait: Option<u64>,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(it: Remove, client: &ApiClient) -> Result<CliOutcome, Error> {
    let (node, writing) = (it.node, WriteArgs { validate_only: it.writing.validate_only || !it.yes, ..it.writing });
    let response =
        send_change!(client, writing, RemoveNodeRequest { node_id: node, without_redundancy: it.without_redundancy });
    let report = |done: &str| {
        let text = change_message(&writing, "node", &node.to_string(), done);
        plan_outcome(text, response.node.as_ref(), response.plan.as_ref(), response.control_index)
            .with_warnings(&response.warnings)
    };
    if writing.validate_only {
        let mut outcome = report("removed");
        if !it.yes {
            let hint = "nothing was changed: add `--yes` to proceed; this cannot be undone";
            outcome.view.add(OutputBlock::Line(hint.to_owned()));
        }
        return Ok(outcome);
    }
    let limit = Duration::from_secs(it.wait.unwrap_or(DEFAULT_WAIT_SECONDS));
    let waited = if limit.is_zero() { None } else { tokio::time::timeout(limit, until_gone(client, node)).await.ok() };
    let is_gone = matches!(waited, Some(Ok(())));
    let mut outcome = report(if is_gone { "removed" } else { "is leaving: keep it running until it exits by itself" });
    outcome.view.json = outcome.view.json.flag("Removed", is_gone);
    if let Some(Err(error)) = waited {
        let line = format!(
            "cannot follow the removal: {}. Run `bascule cluster members` on a node that stays",
            explain(&error).what
        );
        outcome.view.add(OutputBlock::Line(line));
    }
    // Scripts from before this flag expect success as soon as the removal has begun.
    if !is_gone && it.wait.is_some_and(|seconds| seconds > 0) {
        outcome.exit = Exit::Negative;
    }
    outcome.view.add(cleanup_notice());
    Ok(outcome)
}

/// The client retries if a leader is briefly missing or the queried node is leaving.
async fn until_gone(client: &ApiClient, node: u64) -> Result<(), Error> {
    while nodes(client, &MembersArgs::default()).await?.iter().any(|member| member.id == node) {
        tokio::time::sleep(Duration::from_millis(REPLACE_POLL_MS)).await;
    }
    Ok(())
}
