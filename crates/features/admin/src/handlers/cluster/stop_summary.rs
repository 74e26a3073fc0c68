//! Explains why a node cannot be stopped, with one line per cause instead of one per group.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::{NodeId, name_nodes};
use bascule_ports::cluster::{Status, StopBlocker};

/// The causes, each with what to do. Empty if the node can be stopped. `advice` is for the nodes that do not count
/// although their replicas are current.
pub(super) fn lines(status: &Status, node: NodeId, advice: &BTreeMap<NodeId, String>) -> Vec<String> {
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
        let missing = replicas.filter(|it| it.votes && !it.caught_up && it.node != node);
        let stalled: BTreeSet<u64> = missing.clone().filter(|it| it.stalled).map(|it| it.node.0).collect();
        let behind: BTreeSet<u64> = missing.map(|it| it.node.0).collect();
        let advice = if !stalled.is_empty() {
            format!("Replication is stalled on {}: run `bascule cluster status`", name_nodes(stalled))
        } else if behind.is_empty() {
            "A cluster needs three nodes to keep working while one is stopped".to_owned()
        } else {
            let (advised, others): (Vec<u64>, Vec<u64>) =
                behind.into_iter().partition(|id| advice.contains_key(&NodeId(*id)));
            let wait = (!others.is_empty()).then(|| format!("Wait for {} to run and catch up", name_nodes(others)));
            advised.iter().filter_map(|id| advice.get(&NodeId(*id)).cloned()).chain(wait).collect::<Vec<_>>().join(". ")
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

#[cfg(test)]
mod tests {
    use bascule_model::uid::GroupId;
    use bascule_ports::cluster::{GroupStatus, Replica, Upgrade};

    use super::*;

    #[test]
    fn stop_summary_tells_a_stalled_replica_from_one_that_is_behind() {
        for (stalled, advice) in [(false, "Wait for node 3 to run"), (true, "Replication is stalled on node 3")] {
            let replica = |id: u64| Replica {
                node: NodeId(id),
                votes: true,
                lag_entries: None,
                caught_up: id != 3,
                stalled: stalled && id == 3,
            };
            let group = GroupStatus {
                leader: Some(NodeId(1)),
                replicas: (1..=3).map(replica).collect(),
                ..GroupStatus::default()
            };
            let groups = vec![(GroupId(1), group)];
            let status = Status { seen_from: NodeId(1), groups, nodes: Vec::new(), upgrade: Upgrade::default() };
            let found = lines(&status, NodeId(2), &BTreeMap::new());
            assert!(matches!(&found[..], [line] if line.contains(advice)), "{found:?}");
        }
    }
}
