//! Explains why a node cannot be stopped, with one line per cause instead of one per group.

use std::collections::BTreeSet;

use bascule_model::uid::{NodeId, name_nodes};
use bascule_statemachine::ports::cluster::{Status, StopBlocker};

/// The causes, each with what to do. Empty if the node can be stopped.
pub(super) fn lines(status: &Status, node: NodeId) -> Vec<String> {
    let (mut leaderless, mut led, mut needed_by) = (0, 0, BTreeSet::new());
    for obstacle in status.stop_blockers(node) {
        match obstacle {
            StopBlocker::NoLeader(_) => leaderless += 1,
            StopBlocker::Leads(_) => led += 1,
            StopBlocker::NoQuorum { group, .. } => drop(needed_by.insert(group)),
        }
    }
    let (id, mut lines) = (node.0, Vec::new());
    if leaderless > 0 {
        lines.push(format!("there is no leader for {}. Run `bascule cluster status`", groups(leaderless)));
    }
    if !needed_by.is_empty() {
        let replicas = status.groups.iter().filter(|(id, _)| needed_by.contains(id)).flat_map(|(_, it)| &it.replicas);
        let behind: BTreeSet<u64> =
            replicas.filter(|it| it.votes && !it.caught_up && it.node != node).map(|it| it.node.0).collect();
        let advice = if behind.is_empty() {
            "A cluster needs three nodes to keep working while one is stopped".to_owned()
        } else {
            format!("Wait for {} to run and catch up", name_nodes(behind))
        };
        lines.push(format!("without node {id}, {} would have no majority. {advice}", groups(needed_by.len())));
    }
    // The only node of a cluster cannot be drained.
    if led > 0 && status.nodes.len() > 1 {
        lines.push(format!("node {id} still leads {}. Run `bascule cluster drain {id}`", groups(led)));
    }
    lines
}

fn groups(count: usize) -> String {
    if count == 1 { "1 group".to_owned() } else { format!("{count} groups") }
}
