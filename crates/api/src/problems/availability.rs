//! The lines of `cluster status` about unresponsive, unready or stalled nodes and the groups that they affect.

use std::collections::{BTreeMap, BTreeSet};

use crate::admin::v1::{DescribeClusterResponse, Group, Node, NodeSight, NodeState};
use bascule_model::uid::name_nodes;

/// Reports a lost majority, or the groups that cannot accept writes.
#[must_use]
pub fn outage(status: &DescribeClusterResponse) -> Option<String> {
    let silent = status.nodes.iter().filter(|it| !it.reachable).filter_map(|it| it.node.as_ref());
    let silent: Vec<u64> = silent.map(|node| node.id).collect();
    let own = status.seen_from_node_id;
    let advice = if !silent.is_empty() {
        "Start the nodes that are down, or check the network. If they are permanently lost, save what is left with \
         `bascule backup create`, then see `bascule cluster recover --help` and docs/operate/recovery.md"
    } else if status.groups.iter().any(|group| group.leader_node_id != 0 && group.quorum_margin < 0) {
        "Too many replicas are behind: ask again in a few seconds, and check the nodes' disks"
    } else {
        "An election may be in progress: ask again in a few seconds"
    };
    if status.majority_unconfirmed {
        let whom = if silent.is_empty() { "a majority".to_owned() } else { name_nodes(silent) };
        return Some(format!(
            "NO MAJORITY: node {own} gets no response from {whom}. This is its last known state. {advice}"
        ));
    }
    let stopped = status.groups.iter().filter(|group| group.leader_node_id == 0 || group.quorum_margin < 0);
    let stopped: Vec<&str> = stopped.map(|group| group.name.as_str()).collect();
    (!stopped.is_empty()).then(|| format!("UNAVAILABLE: no leader or no majority in {}. {advice}", stopped.join(", ")))
}

/// Reports one node that does not respond. It can be replaced only while the cluster `has_majority`.
#[must_use]
pub fn unresponsive(node: &Node, silent_ms: Option<u64>, has_majority: bool) -> String {
    let Node { id, zone, .. } = node;
    let duration = silent_ms.map_or_else(|| "yet".to_owned(), |ms| format!("for {} s", ms / 1_000));
    let if_lost =
        if has_majority { format!(". If it is lost, run `bascule cluster replace {id}`") } else { String::new() };
    format!("node {id} in zone `{zone}` has not responded {duration}. Start it, or check the network{if_lost}")
}

/// Reports a node that responds but is not ready. That is expected of one that joins or leaves.
#[must_use]
pub fn not_ready(sight: &NodeSight) -> Option<String> {
    let node = sight.node.as_ref().filter(|it| !matches!(it.state(), NodeState::Joining | NodeState::Leaving))?;
    let reason = sight.not_ready_reason.as_ref()?;
    Some(format!("NOT READY: node {}: {reason}. See its log and docs/troubleshooting.md#node-not-ready", node.id))
}

/// Reports each node that has stalled replicas.
#[must_use]
pub fn stalled(status: &DescribeClusterResponse) -> Vec<String> {
    let mut nodes: BTreeMap<u64, Vec<&Group>> = BTreeMap::new();
    for group in &status.groups {
        for replica in group.replicas.iter().filter(|it| it.stalled) {
            nodes.entry(replica.node_id).or_default().push(group);
        }
    }
    let line = |(id, groups): (u64, Vec<&Group>)| {
        let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
        let leaders: BTreeSet<u64> = groups.iter().map(|group| group.leader_node_id).collect();
        let leaders = if leaders.len() == 1 { name_nodes(leaders) } else { format!("{} in turn", name_nodes(leaders)) };
        format!(
            "STALLED: node {id} responds but stores no new entries of {}, so it does not count towards a majority \
             there. If this lasts a minute, check the disk and the log of node {id}, then restart {leaders}",
            names.join(", ")
        )
    };
    nodes.into_iter().map(line).collect()
}

/// Reports, in one line, all replicated groups that cannot survive another failure.
#[must_use]
pub fn at_risk(status: &DescribeClusterResponse) -> Option<String> {
    if status.majority_unconfirmed {
        return None;
    }
    let is_at_risk = |group: &&Group| {
        group.leader_node_id != 0
            && group.quorum_margin == 0
            && group.replicas.iter().filter(|it| it.votes).count() >= 3
    };
    let groups: Vec<&Group> = status.groups.iter().filter(is_at_risk).collect();
    let subject = match groups.as_slice() {
        [] => return None,
        [group] => format!("{} still works", group.name),
        several => format!("{} groups still work", several.len()),
    };
    let replicas = groups.iter().flat_map(|group| &group.replicas);
    let behind: BTreeSet<u64> = replicas.filter(|it| it.votes && !it.caught_up).map(|it| it.node_id).collect();
    let are = if behind.len() == 1 { "is" } else { "are" };
    Some(format!("{subject}, but would stop with one more failure: {} {are} down or behind", name_nodes(behind)))
}
