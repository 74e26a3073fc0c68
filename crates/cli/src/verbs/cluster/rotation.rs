//! `bascule cluster rotation`: rotates the cluster's own keys, shows the progress, and retires the old keys.
//!
//! In: the parsed subcommand.
//! Out: API calls, and the progress of the rotation.
//! Never: retires or destroys a key without `--yes`.

mod root_keys;

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use bascule_api::admin::v1::{
    DescribeRotationRequest, DestroyOldRootKeysRequest, PostponeRetirementRequest, RetireOldKeysRequest,
    StartRotationRequest,
};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{OutputBlock, rotation};

use crate::verbs::streaming::write_flushed;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

const POLL_MS: u64 = 500;
const WAIT_LIMIT_SECONDS: u64 = 86_400;
const TIMEOUT_HINT: &str =
    "timed out waiting; the rotation continues when the nodes above are running, repaired or removed";
const RETIRE_HINT: &str = "the old keys can be retired. That ends older sessions, and locks out clients that lack a \
                           certificate from the active CA or do not trust it. Add `--yes` to proceed; this cannot be undone";

/// The subcommands for rotations.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Start a rotation and show its progress. Clients keep working
    Start {
        /// What to rotate
        #[arg(required = true, value_name = "WHAT")]
        what: Vec<Rotated>,
        /// With `ca`: keep the keys of the CA and of role tokens at this key provider from now on, or with `local` on the nodes
        #[arg(long, value_name = "PROVIDER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        signer: Option<String>,
        #[command(flatten)]
        change: RotationArgs,
    },
    /// Move all data keys to the active root key; exits with 1 if something still needs an earlier one
    Rewrap(WriteArgs),
    /// Remove the earlier root keys from all nodes after a rewrap; without `--yes`, only check
    DestroyRootKeys {
        /// Destroy the keys instead of only checking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        change: RotationArgs,
    },
    /// Show the progress, the nodes that are awaited, and the keys in use
    Status {
        /// How long to wait for the rotation to finish, also for one that a removal is about to start; exits with 1 on timeout
        #[arg(long, value_name = "SECONDS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=WAIT_LIMIT_SECONDS))]
        wait: u64,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Stop accepting certificates and sessions that were issued under earlier keys; without `--yes`, only check
    Retire {
        /// Retire the keys instead of only checking
        #[arg(long)]
        yes: bool,
        /// Proceed although other clients still use an earlier CA, and lock them out
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: RotationArgs,
    },
    /// Move the deadline at which the cluster retires the keys that a removed node has
    Postpone {
        /// The new deadline, in days from now; at most 90
        #[arg(long, value_name = "COUNT")]
        days: u32,
        /// Why the keys are still needed, for the audit log
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        writing: WriteArgs,
    },
}

/// What can be rotated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Rotated {
    /// The root key, the keys for rows and sessions, and all data keys
    RootKey,
    /// The cluster CA and the node certificates
    Ca,
    /// The certificates that nodes present to peers and clients
    NodeCertificates,
}

/// The arguments of both changes.
#[derive(Debug, Args)]
pub struct RotationArgs {
    /// How long to wait for all nodes, or 0 to skip waiting; exits with 1 on timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u64).range(..=WAIT_LIMIT_SECONDS))]
    wait: u64,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = &ctx.connector.connect().await?;
    let (change, control_index, checked) = match verb {
        // A stale view may not have the rotation yet, so a wait never uses one.
        Verb::Status { wait, reading } => return follow(client, ctx, wait, reading.allow_stale && wait == 0).await,
        Verb::Rewrap(writing) => return root_keys::rewrap(client, writing).await,
        Verb::DestroyRootKeys { yes, mut change } => {
            change.writing.validate_only |= !yes;
            let response = send_change!(client, change.writing, DestroyOldRootKeysRequest {});
            let outcome = conclude(client, ctx, &change, response.control_index, root_keys::DESTROY_HINT).await?;
            return Ok(root_keys::with_backups(outcome, response));
        }
        Verb::Start { what, signer, change } => {
            let [root_key, authority, node_certificates] =
                [Rotated::RootKey, Rotated::Ca, Rotated::NodeCertificates].map(|it| what.contains(&it));
            let signer = signer.unwrap_or_default();
            let response = send_change!(
                client,
                change.writing,
                StartRotationRequest { root_key, authority, node_certificates, signer }
            );
            (change, response.control_index, "the rotation can be started")
        }
        Verb::Postpone { days, reason, writing } => {
            let response = send_change!(client, writing, PostponeRetirementRequest { days, reason });
            let json = Record::of(&response).only(&["RetirementTime"]);
            let text = match json.get("RetirementTime") {
                Some(time) => format!("the retirement is postponed until {time}"),
                None => "the retirement can be postponed".to_owned(),
            };
            return Ok(CliOutcome::changed(text, json, response.control_index));
        }
        Verb::Retire { yes, force, mut change } => {
            change.writing.validate_only |= !yes;
            let response = send_change!(client, change.writing, RetireOldKeysRequest { force });
            (change, response.control_index, RETIRE_HINT)
        }
    };
    conclude(client, ctx, &change, control_index, checked).await
}

/// Waits for a change that has started. `checked` is the text for a dry run.
async fn conclude(
    client: &ApiClient,
    ctx: &mut CliContext,
    change: &RotationArgs,
    control_index: u64,
    checked: &str,
) -> Result<CliOutcome, Error> {
    if change.writing.validate_only || change.wait == 0 {
        let text =
            if change.writing.validate_only { checked } else { "started; see `bascule cluster rotation status`" };
        return Ok(CliOutcome::changed(text.to_owned(), Record::new(), control_index));
    }
    let mut outcome = follow(client, ctx, change.wait, false).await?;
    outcome.view.json = outcome.view.json.number("ControlIndex", control_index);
    Ok(outcome)
}

/// Prints each change of the progress to stderr until the rotation ends or `wait` seconds have passed.
async fn follow(client: &ApiClient, ctx: &mut CliContext, wait: u64, allow_stale: bool) -> Result<CliOutcome, Error> {
    let (mut shown, mut left_ms) = (Vec::new(), wait * 1_000);
    loop {
        let status = client.read(DescribeRotationRequest { allow_stale }).await?;
        if !status.in_progress || left_ms == 0 {
            let mut outcome = CliOutcome::done(rotation::status(&status));
            if status.in_progress && wait > 0 {
                outcome.exit = Exit::Negative;
                outcome.view.add(OutputBlock::Line(TIMEOUT_HINT.to_owned()));
            }
            return Ok(outcome);
        }
        let lines = rotation::progress(&status);
        if lines != shown && ctx.format.is_human_readable() {
            write_flushed(&mut ctx.stderr, format!("{}\n", lines.join("\n")).as_bytes()).await?;
            shown = lines;
        }
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
        left_ms = left_ms.saturating_sub(POLL_MS);
    }
}
