//! `bascule cluster`: init, join, status, members, token, grow, drain, resume, restart, upgrade, remove, replace,
//! recover, rotation.
//!
//! In: ids of nodes and tokens.
//! Out: the cluster's status, and the replica moves that a change causes.
//! Never: removes a node without showing the plan, or shows a token twice.

use clap::{Args, Subcommand};

use bascule_api::admin::v1::{DescribeClusterRequest, ListNodesRequest, Node, Plan, ResumeNodeRequest};
use bascule_cli_io::client::{ApiClient, list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{OutputBlock, cluster};

use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

pub mod drain;
pub mod grow;
pub mod offline;
pub mod recover;
pub mod remove;
pub mod replace;
pub mod restart;
pub mod rotation;
pub mod settings;
pub mod token;
pub mod upgrade;

/// Cleanup instructions shown after removing or replacing a node, which does not erase its own keys.
const CLEANUP_NOTICE: [&str; 6] = [
    "once the node is removed, the other nodes reject its certificate and close its connections within seconds",
    "the cluster then rotates its root key and CA, unless it is still at feature level 0:",
    "  1. wait for that with `bascule cluster rotation status --wait 600`",
    "  2. when that succeeds, save `keys.root` again from a node that stays, unless you have a recovery key: older copies do not open new data or new backups",
    "  3. destroy the removed node's data folder, keys and `tls.folder`, but not those of its replacement",
    "  4. replace all access keys, and give clients new certificates before the old keys are retired: see docs/troubleshooting.md#node-removed",
];

/// Returns the cleanup instructions for a removed node.
fn cleanup_notice() -> OutputBlock {
    OutputBlock::Block(CLEANUP_NOTICE.map(str::to_owned).to_vec())
}

/// The subcommands for the cluster.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Initialize a new cluster on this machine (runs `basculed init`)
    Init(offline::Init),
    /// Join this machine to an existing cluster (runs `basculed join`)
    Join(offline::Join),
    /// Show the status of nodes and groups, any problems, and how to fix them
    Status,
    /// Show or change the security settings of the whole cluster
    Settings(settings::Settings),
    /// List nodes
    Members(MembersArgs),
    /// Manage the tokens that let new nodes join
    #[command(subcommand)]
    Token(token::Verb),
    /// Add shard groups, and show the progress until replicas and ordering keys have moved
    ///
    /// This cannot be undone. Without a number, the command only shows the progress of an earlier growth. The cluster
    /// continues if you stop the command.
    #[command(after_help = "Exit codes: 0 the growth has ended; 1 it continues in the background.")]
    Grow(grow::Grow),
    /// Prepare a node for shutdown: transfer leadership to other nodes and wait until stopping is safe. The node keeps
    /// its replicas
    ///
    /// If the command exits with 1, the node stays drained and must keep running.
    Drain(drain::Drain),
    /// Let a drained node lead again
    Resume(NodeArgs),
    /// Restart nodes one at a time, draining each and waiting for it to recover
    ///
    /// A restart does not begin while a node that the majority needs stays drained. Resume that node, or list it first
    /// in `--nodes`.
    Restart(restart::Restart),
    /// Move a node's replicas away and remove it permanently; without `--yes`, only show the plan
    ///
    /// In JSON, `Removed` says whether the node is gone. `State` is the state at the start.
    Remove(remove::Remove),
    /// Finish or postpone an upgrade. Finishing requires the new build on every node
    #[command(subcommand)]
    Upgrade(upgrade::Verb),
    /// Replace a node with another and wait until its replicas have moved; without `--yes`, only show the plan
    Replace(replace::Replace),
    /// Continue with this node alone after a majority is permanently lost (runs `basculed recover`); without `--yes`,
    /// only show what may be missing
    ///
    /// The command needs `authority.key` in `tls.folder`, because it replaces the cluster CA. If it is interrupted, the
    /// node refuses to start until you run it again with `--yes`.
    ///
    /// The command refuses on a node that is damaged, is being repaired, was removed, or never received data. Recover
    /// another node then, or restore a backup.
    Recover(recover::Recover),
    /// Replace the root key, the cluster CA or the node certificates while the cluster runs
    #[command(subcommand)]
    Rotation(rotation::Verb),
}

/// Which nodes to list.
#[derive(Debug, Default, Args)]
pub struct MembersArgs {
    /// Include removed nodes
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The node to resume.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Node id
    node: u64,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        // These run locally and need no context.
        Verb::Init(it) => Err(offline::init(&it, &ctx.variable)),
        Verb::Join(it) => Err(offline::join(&it, &ctx.variable)),
        Verb::Recover(it) => recover::run(&it, &ctx.variable),
        Verb::Status => {
            let client = ctx.connector.connect().await?;
            let response = client.read(DescribeClusterRequest {}).await?;
            Ok(CliOutcome::done(cluster::status(&response)))
        }
        Verb::Members(it) => Ok(CliOutcome::done(cluster::nodes(&nodes(&ctx.connector.connect().await?, &it).await?))),
        Verb::Settings(it) => settings::run(it, &ctx.connector.connect().await?).await,
        Verb::Token(verb) => token::run(verb, &ctx.connector.connect().await?).await,
        Verb::Grow(it) => {
            let client = ctx.connector.connect().await?;
            Box::pin(grow::run(it, &client, ctx)).await
        }
        Verb::Drain(it) => Box::pin(drain::run(it, &ctx.connector.connect().await?)).await,
        Verb::Resume(it) => {
            let client = ctx.connector.connect().await?;
            let request = send_change!(client, it.writing, ResumeNodeRequest { node_id: it.node });
            let text = change_message(&it.writing, "node", &it.node.to_string(), "resumed");
            Ok(plan_outcome(text, request.node.as_ref(), request.plan.as_ref(), request.control_index))
        }
        Verb::Restart(it) => Box::pin(restart::run(it, ctx)).await,
        Verb::Upgrade(verb) => upgrade::run(verb, &ctx.connector.connect().await?).await,
        Verb::Rotation(verb) => Box::pin(rotation::run(verb, ctx)).await,
        Verb::Remove(it) => Box::pin(remove::run(it, &ctx.connector.connect().await?)).await,
        Verb::Replace(it) => {
            let client = ctx.connector.connect().await?;
            Box::pin(replace::run(it, &client, ctx)).await
        }
    }
}

async fn nodes(client: &ApiClient, which: &MembersArgs) -> Result<Vec<Node>, Error> {
    Ok(list_all!(client, ListNodesRequest { include_gone: which.all, allow_stale: which.reading.allow_stale }, nodes))
}

/// Shows a node's state change and the resulting plan.
fn plan_outcome(text: String, node: Option<&Node>, plan: Option<&Plan>, control_index: u64) -> CliOutcome {
    let plan = plan.cloned().unwrap_or_default();
    let json = node.map(cluster::node).unwrap_or_default().record("Plan", Record::with_empty_lists(&plan));
    let mut outcome = CliOutcome::changed(text, json, control_index);
    let lines = cluster::plan_lines(&plan);
    let part =
        if lines.is_empty() { OutputBlock::Line("nothing to move".to_owned()) } else { OutputBlock::Block(lines) };
    outcome.view.add(part);
    outcome
}
