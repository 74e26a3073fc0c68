//! The lines of the cluster's status about damaged files, the scrub and repairs.

use crate::admin::v1::{DescribeClusterResponse, NodeStorage};

use crate::time::millis;

/// Describes damage that remains, and repairs in progress.
#[must_use]
pub fn problems(response: &DescribeClusterResponse) -> Vec<String> {
    let remedy = if response.nodes.len() < 3 {
        "The cluster has too few nodes to repair it"
    } else {
        "The node repairs itself once the other nodes are up, caught up and undamaged"
    };
    let mut lines = Vec::new();
    for it in &response.storage {
        if !it.damage.is_empty() {
            lines.push(format!(
                "node {} has damaged data: {}. {remedy}. If this stays, make a backup now and see \
                 docs/troubleshooting.md#data-damaged",
                it.node_id, it.damage
            ));
        }
        if it.repairing {
            lines.push(format!(
                "node {} is fetching its data again because it was damaged: do not stop another node until it is done",
                it.node_id
            ));
        }
    }
    lines
}

/// Says what the scrub has checked on a node, and names its last repair.
#[must_use]
pub fn summary(it: &NodeStorage) -> String {
    let date = |time| millis(time).unwrap_or_default().rfc3339_seconds();
    let scrub = match &it.scrub_time {
        _ if !it.damage.is_empty() => "the scrub found damage".to_owned(),
        Some(time) => format!("the scrub found no damage (checked since {})", date(time)),
        None => "the scrub has not checked all files since the node started".to_owned(),
    };
    let repair = it
        .repair_time
        .as_ref()
        .map(|time| format!("; repairs: {}, the last at {} because {}", it.repair_count, date(time), it.repair_cause));
    format!("node {}: {scrub}{}", it.node_id, repair.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use crate::time::timestamp;
    use bascule_model::time::Millis;

    use super::*;

    #[test]
    fn status_tells_unchecked_intact_damaged_and_repaired_nodes_apart() {
        let (node, time) = (NodeStorage { node_id: 2, ..NodeStorage::default() }, Some(timestamp(Millis(1_000))));
        let repaired = NodeStorage { repair_count: 1, repair_time: time, repair_cause: "X".to_owned(), ..node.clone() };
        for (storage, line, problem) in [
            (node.clone(), "has not checked all files", None),
            (NodeStorage { scrub_time: time, ..node.clone() }, "no damage (checked since 1970-01-01T00:00:01Z)", None),
            (
                NodeStorage { scrub_time: time, damage: "X".to_owned(), ..node },
                "found damage",
                Some("data: X. The cluster has too few"),
            ),
            (repaired.clone(), "repairs: 1, the last at 1970-01-01T00:00:01Z because X", None),
            (NodeStorage { repairing: true, ..repaired }, "repairs: 1", Some("do not stop another node")),
        ] {
            assert!(summary(&storage).contains(line), "{}", summary(&storage));
            let found = problems(&DescribeClusterResponse { storage: vec![storage], ..Default::default() }).concat();
            assert!(problem.map_or(found.is_empty(), |words| found.contains(words)), "{found}");
        }
    }
}
