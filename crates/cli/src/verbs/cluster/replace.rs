//! `bascule cluster replace`: replaces a node and waits until its replicas have moved.
//!
//! The cluster plans the moves. A new replica catches up before the old one is removed.

use std::time::Duration;

use clap::Args;

use bascule_api::admin::v1::{DescribeClusterRequest, DescribeClusterResponse, Node, NodeState, RemoveNodeRequest};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::limits::{REPLACE_POLL_MS, REPLACE_WAIT_MAX_SECONDS};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use super::{MembersArgs, cleanup_notice, nodes, plan_outcome};
use crate::verbs::streaming::write_flushed;
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// The node to replace.
#[derive(Debug, Args)]
pub struct Replace {
    /// Node id
    node: u64,
    /// Replace the node instead of only showing the plan; waits for a new node to join if one is needed
    #[arg(long)]
    yes: bool,
    /// Maximum time to wait for completion, 0 to 86400 seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 1_800,
          value_parser = clap::value_parser!(u64).range(0..=REPLACE_WAIT_MAX_SECONDS))]
    wait: u64,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The progress of a replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ReplaceStage {
    /// All `count` nodes are needed, so another must join first.
    Needed { zone: String, count: usize },
    /// These nodes were admitted but have not caught up yet.
    Joining(Vec<u64>),
    /// These groups have no leader, so their membership cannot change.
    Leaderless(Vec<String>),
    /// The node can be removed.
    Ready,
    /// The node still has replicas in these groups. If the list is empty, it is handing over its audit logs.
    Leaving(Vec<String>),
    /// The node was removed.
    Gone,
}

impl ReplaceStage {
    /// Determines the stage. `asked` means that removal was requested, so an unlisted node counts as removed.
    fn of(old: u64, asked: bool, all: &[Node], status: &DescribeClusterResponse) -> Self {
        let counts = |node: &&Node| matches!(node.state(), NodeState::Active | NodeState::Draining);
        let Some(node) = all.iter().find(|node| node.id == old) else {
            // If the node never existed, let the removal call report that.
            return if asked { Self::Gone } else { Self::Ready };
        };
        let standing = status.groups.iter().filter(|group| group.leader_node_id == 0);
        let standing: Vec<String> = standing.map(|group| group.name.clone()).collect();
        let count = all.iter().filter(counts).count();
        match node.state() {
            NodeState::Gone => Self::Gone,
            NodeState::Leaving => {
                let has = status.groups.iter().filter(|it| it.replicas.iter().any(|replica| replica.node_id == old));
                Self::Leaving(has.map(|group| group.name.clone()).collect())
            }
            _ if !standing.is_empty() => Self::Leaderless(standing),
            _ if counts(&node) && (count == 1 || count == 3) => {
                let joining = all.iter().filter(|node| node.state() == NodeState::Joining).map(|node| node.id);
                let joining: Vec<u64> = joining.collect();
                let alone = Self::Needed { zone: node.zone.clone(), count };
                if joining.is_empty() { alone } else { Self::Joining(joining) }
            }
            _ => Self::Ready,
        }
    }

    /// Formats the stage as progress lines.
    fn lines(&self, old: u64) -> Vec<String> {
        let listed = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<String>>().join(", ");
        match self {
            Self::Needed { zone, count } => vec![
                format!("node {old} cannot be removed yet: the cluster needs all {count} of its nodes"),
                "add another node first:".to_owned(),
                format!("  1. `bascule cluster token create --zone {zone}`"),
                "  2. on the new machine, run `basculed join --config FILE --token TOKEN`, then start the node"
                    .to_owned(),
            ],
            Self::Joining(ids) => vec![format!(
                "node {old} cannot be removed yet: node {} has been admitted but has not caught up; check \
                 that it is running",
                listed(ids)
            )],
            Self::Leaderless(groups) => vec![format!(
                "node {old} cannot be removed yet: there is no leader for {}, so replicas cannot move; bring \
                 back a majority",
                groups.join(", ")
            )],
            Self::Ready => vec![format!("node {old} can be removed")],
            Self::Leaving(groups) if groups.is_empty() => {
                vec![format!("node {old} has no replicas left, and is handing over its audit logs")]
            }
            Self::Leaving(groups) => vec![format!("node {old} still has a replica of {}", groups.join(", "))],
            Self::Gone => vec![format!("node {old} was removed, and every group has its voters on other nodes")],
        }
    }

    const fn word(&self) -> &'static str {
        match self {
            Self::Needed { .. } => "NEEDED",
            Self::Joining(_) => "JOINING",
            Self::Leaderless(_) => "STANDING",
            Self::Ready => "READY",
            Self::Leaving(_) => "LEAVING",
            Self::Gone => "GONE",
        }
    }

    fn record(&self, old: u64) -> Record {
        let record = Record::new().number("Id", old).text("Stage", self.word());
        record.flag("Replaceable", matches!(self, Self::Ready | Self::Leaving(_) | Self::Gone))
    }
}

/// Replaces the node and reports progress.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub(super) async fn run(it: Replace, client: &ApiClient, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let only_shown = !it.yes || it.writing.validate_only;
    let writing = WriteArgs { validate_only: only_shown, ..it.writing.clone() };
    let (mut asked, mut warnings) = (false, Vec::new());
    let mut told = Vec::new();
    let mut left_ms = it.wait * 1_000;
    loop {
        let stage = poll_stage(client, it.node, asked).await?;
        match &stage {
            ReplaceStage::Ready if !asked => {
                let response =
                    send_change!(client, writing, RemoveNodeRequest { node_id: it.node, without_redundancy: false });
                let text = change_message(&writing, "node", &it.node.to_string(), "replaced");
                let outcome =
                    plan_outcome(text, response.node.as_ref(), response.plan.as_ref(), response.control_index);
                if only_shown {
                    return Ok(with_hint(outcome.with_warnings(&response.warnings), it.yes));
                }
                (asked, warnings) = (true, response.warnings);
                // Check the result immediately, without sleeping first.
                continue;
            }
            ReplaceStage::Gone => {
                let mut gone = CommandOutput::line(stage.lines(it.node).join("\n"), stage.record(it.node));
                gone.add(cleanup_notice());
                return Ok(CliOutcome::done(gone).with_warnings(&warnings));
            }
            _ if only_shown => {
                return Ok(CliOutcome { exit: Exit::Negative, ..stage_outcome(&stage, it.node, NOT_READY_HINT) });
            }
            _ if left_ms == 0 => {
                let outcome = stage_outcome(&stage, it.node, TIMEOUT_HINT).with_warnings(&warnings);
                return Ok(CliOutcome { exit: Exit::Negative, ..outcome });
            }
            _ => {}
        }
        if told != stage.lines(it.node) {
            told = stage.lines(it.node);
            if ctx.format.is_human_readable() {
                // Continue even if stderr is closed; the final result goes to stdout.
                write_flushed(&mut ctx.stderr, format!("{}\n", told.join("\n")).as_bytes()).await?;
            }
        }
        let pause_ms = left_ms.min(REPLACE_POLL_MS);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        left_ms -= pause_ms;
    }
}

const NOT_READY_HINT: &str =
    "nothing was changed: add `--yes` to wait until the node can be removed and then replace it";
const TIMEOUT_HINT: &str =
    "timed out waiting; run the same command to continue, or check progress with `bascule cluster status`";

/// Polls the stage once. The client retries if a leader is briefly missing or the queried node is leaving.
async fn poll_stage(client: &ApiClient, old: u64, asked: bool) -> Result<ReplaceStage, Error> {
    let all = nodes(client, &MembersArgs::default()).await?;
    let status = client.read(DescribeClusterRequest {}).await?;
    Ok(ReplaceStage::of(old, asked, &all, &status))
}

fn stage_outcome(stage: &ReplaceStage, old: u64, hint: &str) -> CliOutcome {
    let parts = vec![OutputBlock::Block(stage.lines(old)), OutputBlock::Line(hint.to_owned())];
    CliOutcome::done(CommandOutput::new(parts, stage.record(old)))
}

fn with_hint(mut outcome: CliOutcome, yes: bool) -> CliOutcome {
    if !yes {
        outcome
            .view
            .add(OutputBlock::Line("nothing was changed: add `--yes` to proceed; this cannot be undone".to_owned()));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use bascule_api::admin::v1::{Group, GroupReplica};

    fn nodes(states: &[(u64, NodeState)]) -> Vec<Node> {
        let node = |(id, state): &(u64, NodeState)| Node {
            id: *id,
            zone: format!("z{id}"),
            state: (*state).into(),
            ..Default::default()
        };
        states.iter().map(node).collect()
    }

    fn groups(leader: u64, voters: &[u64]) -> DescribeClusterResponse {
        let replica = |id: &u64| GroupReplica { node_id: *id, votes: true, ..Default::default() };
        let replicas = voters.iter().map(replica).collect();
        let group = Group { name: "shard-1".to_owned(), leader_node_id: leader, replicas, ..Default::default() };
        DescribeClusterResponse { groups: vec![group], ..Default::default() }
    }

    #[test]
    fn replacement_waits_for_a_new_node_and_for_replicas_to_move() {
        use NodeState::{Active, Draining, Gone, Joining, Leaving};
        let shard = || vec!["shard-1".to_owned()];
        let needed = |count| ReplaceStage::Needed { zone: "z2".to_owned(), count };
        let three = [(1, Active), (2, Active), (3, Active)];
        let with = |state| [(1, Active), (2, Active), (3, Active), (4, state)];
        type Row<'a> = (&'a [(u64, NodeState)], u64, &'a [u64], bool, ReplaceStage);
        let rows: [Row<'_>; 11] = [
            (&three, 1, &[1, 2, 3], false, needed(3)),
            (&[(2, Active)], 2, &[2], false, needed(1)),
            (&with(Joining), 1, &[1, 2, 3], false, ReplaceStage::Joining(vec![4])),
            (&with(Active), 1, &[1, 2, 3], false, ReplaceStage::Ready),
            (&with(Draining), 1, &[1, 2, 3], false, ReplaceStage::Ready),
            (&with(Active), 0, &[1, 2, 3], false, ReplaceStage::Leaderless(shard())),
            (&[(1, Active), (2, Active)], 1, &[1], false, ReplaceStage::Ready),
            (&[(1, Active), (2, Leaving), (3, Active)], 1, &[1, 2, 3], true, ReplaceStage::Leaving(shard())),
            (&[(1, Active), (2, Leaving), (3, Active)], 1, &[1, 3], true, ReplaceStage::Leaving(Vec::new())),
            (&[(1, Active), (2, Gone), (3, Active)], 1, &[1, 3], false, ReplaceStage::Gone),
            (&[(1, Active), (3, Active)], 1, &[1, 3], true, ReplaceStage::Gone),
        ];
        for (states, leader, voters, asked, expected) in rows {
            let stage = ReplaceStage::of(2, asked, &nodes(states), &groups(leader, voters));
            assert_eq!(stage, expected, "{states:?} {voters:?}");
            assert!(!stage.lines(2).is_empty());
        }
    }
}
