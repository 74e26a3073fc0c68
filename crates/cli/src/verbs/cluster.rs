//! `bascule cluster`: init, join, status, members, token, drain, resume, restart, upgrade, remove, replace.
//!
//! In: ids of nodes and tokens.
//! Out: the cluster's status, and the replica moves that a change causes.
//! Never: removes a node without showing the plan, or shows a token twice.

use bascule_api::admin::v1::{
    DescribeClusterRequest, ListNodesRequest, Node, Plan, RemoveNodeRequest, ResumeNodeRequest,
};
use clap::{Args, Subcommand};

use crate::error::Error;
use crate::link::{Link, ask, change, listed};
use crate::output::record::Record;
use crate::output::{Part, cluster};
use crate::verbs::{Desk, Outcome, Reading, Writing, said};

pub mod drain;
pub mod offline;
pub mod replace;
pub mod restart;
pub mod token;
pub mod upgrade;

/// Cleanup instructions shown after removing or replacing a node, which does not erase its own keys.
const KEPT: [&str; 4] = [
    "once the node is removed, the other nodes reject its certificate and close its connections within seconds",
    "its machine still holds the cluster's root key and CA key, and removing a node does not rotate them:",
    "  1. stop basculed on that machine, and destroy its data folder, its `keys.root` and its `tls.folder`",
    "  2. if the keys may have been copied, see docs/troubleshooting.md#node-removed",
];

/// Returns the cleanup instructions for a removed node.
fn kept() -> Part {
    Part::Block(KEPT.map(str::to_owned).to_vec())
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
    /// List nodes
    Members(Members),
    /// Manage the tokens that let new nodes join
    #[command(subcommand)]
    Token(token::Verb),
    /// Move all leadership off a node, and wait until it can be stopped; it keeps its replicas
    Drain(drain::Drain),
    /// Let a drained node lead again
    Resume(Turn),
    /// Restart nodes one at a time, draining each and waiting for it to recover
    Restart(restart::Restart),
    /// Move a node's replicas away and remove it permanently; without `--yes`, only show the plan
    Remove(Remove),
    /// Finish an upgrade once every node runs the new build, or hold it
    #[command(subcommand)]
    Upgrade(upgrade::Verb),
    /// Replace a node with another and wait until its replicas have moved; without `--yes`, only show the plan
    Replace(replace::Replace),
}

/// Which nodes to list.
#[derive(Debug, Default, Args)]
pub struct Members {
    /// Include removed nodes
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    reading: Reading,
}

/// The node to resume.
#[derive(Debug, Args)]
pub struct Turn {
    /// Node id
    node: u64,
    #[command(flatten)]
    writing: Writing,
}

/// The node to remove.
#[derive(Debug, Args)]
pub struct Remove {
    /// Node id
    node: u64,
    /// Remove the node instead of only showing the plan
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    writing: Writing,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    match verb {
        // These run locally and need no context.
        Verb::Init(it) => Err(offline::init(&it, &desk.variable)),
        Verb::Join(it) => Err(offline::join(&it, &desk.variable)),
        Verb::Status => {
            let link = desk.dial.link().await?;
            let answer = ask!(link, cluster.describe_cluster, DescribeClusterRequest {}).await?;
            Ok(Outcome::done(cluster::status(&answer)))
        }
        Verb::Members(it) => Ok(Outcome::done(cluster::nodes(&nodes(&desk.dial.link().await?, &it).await?))),
        Verb::Token(verb) => token::run(verb, &desk.dial.link().await?).await,
        Verb::Drain(it) => Box::pin(drain::run(it, &desk.dial.link().await?)).await,
        Verb::Resume(it) => {
            let link = desk.dial.link().await?;
            let request = change!(link, it.writing, cluster.resume_node(ResumeNodeRequest { node_id: it.node }));
            let text = said(&it.writing, "node", &it.node.to_string(), "resumed");
            Ok(moved(text, request.node.as_ref(), request.plan.as_ref(), request.control_index))
        }
        Verb::Restart(it) => Box::pin(restart::run(it, desk)).await,
        Verb::Upgrade(verb) => upgrade::run(verb, &desk.dial.link().await?).await,
        Verb::Remove(it) => remove(it, &desk.dial.link().await?).await,
        Verb::Replace(it) => {
            let link = desk.dial.link().await?;
            Box::pin(replace::run(it, &link, desk)).await
        }
    }
}

async fn nodes(link: &Link, which: &Members) -> Result<Vec<Node>, Error> {
    Ok(listed!(
        link,
        cluster.list_nodes(ListNodesRequest { include_gone: which.all, allow_stale: which.reading.allow_stale }).nodes
    ))
}

async fn remove(it: Remove, link: &Link) -> Result<Outcome, Error> {
    let writing = Writing { validate_only: it.writing.validate_only || !it.yes, ..it.writing };
    let answer = change!(link, writing, cluster.remove_node(RemoveNodeRequest { node_id: it.node }));
    let text = said(&writing, "node", &it.node.to_string(), "removed");
    let mut outcome = moved(text, answer.node.as_ref(), answer.plan.as_ref(), answer.control_index);
    if !writing.validate_only {
        outcome.view.add(kept());
    }
    if !it.yes {
        outcome.view.add(Part::Line("nothing was changed: add `--yes` to proceed; this cannot be undone".to_owned()));
    }
    Ok(outcome)
}

/// Shows a node's state change and the resulting plan.
fn moved(text: String, node: Option<&Node>, plan: Option<&Plan>, control_index: u64) -> Outcome {
    let plan = plan.cloned().unwrap_or_default();
    let json = node.map(cluster::node).unwrap_or_default().record("Plan", Record::with_empty_lists(&plan));
    let mut outcome = Outcome::changed(text, json, control_index);
    let lines = cluster::plan_lines(&plan);
    let part = if lines.is_empty() { Part::Line("nothing to move".to_owned()) } else { Part::Block(lines) };
    outcome.view.add(part);
    outcome
}
