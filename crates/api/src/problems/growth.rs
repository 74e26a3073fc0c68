//! Says when a cluster should grow, and how far a growth has come. Neither is among the problems, because scripts wait for
//! those to end by themselves.

use crate::admin::v1::{DescribeClusterResponse, Growth, NearLimit};

/// Describes what is left of a growth, or returns `None` if none is running.
#[must_use]
pub fn progress(it: &Growth) -> Option<String> {
    if it.group_count < it.wanted_group_count {
        return Some(format!("growing from {} to {} shard groups", it.group_count, it.wanted_group_count));
    }
    let moving = format!(
        "{} of 1024 slots of ordering keys and tokens are still moving. Each waits until its events in the old group are \
         delivered, and its tokens there have expired",
        it.moving_slot_count
    );
    let waiting = format!("growing from {} to {} key groups", it.key_group_count, it.wanted_key_group_count);
    (it.moving_slot_count > 0).then_some(moving).or((it.key_group_count < it.wanted_key_group_count).then_some(waiting))
}

/// Names each stage that is near its limit, and what to add.
#[must_use]
pub fn advice(response: &DescribeClusterResponse) -> Vec<String> {
    let line = |NearLimit { node_id, stage, group }: &NearLimit| {
        let more_groups = "If its events have ordering keys or tokens, raise `--key-groups` with `bascule cluster grow`, \
                           otherwise `--groups`";
        let text = match stage.as_str() {
            "processor" => format!("node {node_id} uses most of its cores. Add cores, or a node in each zone"),
            "storage" => format!(
                "node {node_id} stores events more slowly than they come. Use faster disks, or add a node in each zone"
            ),
            "delivery" => format!("{group} on node {node_id} can hardly start more deliveries. {more_groups}"),
            "replication" => format!(
                "puts wait for the log of {group} on node {node_id}. Check the disks and the network of its nodes. {more_groups}"
            ),
            other => format!("the stage `{other}` of node {node_id}"),
        };
        format!("near its limit: {text} (docs/operate/grow.md)")
    };
    response.near_limits.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_names_the_first_step_that_is_left() {
        for ([group_count, wanted_group_count, key_group_count, wanted_key_group_count, moving_slot_count], expected) in [
            ([3, 12, 3, 6, 0], Some("growing from 3 to 12 shard groups")),
            ([12, 12, 3, 6, 0], Some("growing from 3 to 6 key groups")),
            ([12, 12, 6, 9, 70], Some("70 of 1024 slots of ordering keys and tokens are still moving")),
            ([12, 12, 6, 6, 0], None),
        ] {
            let said = progress(&Growth {
                group_count,
                wanted_group_count,
                key_group_count,
                wanted_key_group_count,
                moving_slot_count,
            });
            assert_eq!(said.as_deref().and_then(|text| text.split('.').next()), expected);
        }
    }

    #[test]
    fn advice_names_the_stage_and_what_to_add() {
        for (stage, group, expected) in [
            ("processor", "", "node 2 uses most of its cores. Add cores"),
            ("storage", "", "Use faster disks"),
            ("delivery", "shard-1", "shard-1 on node 2 can hardly start more deliveries"),
            ("replication", "shard-1", "`bascule cluster grow`"),
            ("newer", "", "the stage `newer` of node 2"),
        ] {
            let near_limits = vec![NearLimit { node_id: 2, stage: stage.to_owned(), group: group.to_owned() }];
            let lines = advice(&DescribeClusterResponse { near_limits, ..DescribeClusterResponse::default() });
            assert!(lines.len() == 1 && lines[0].contains(expected), "{lines:?}");
        }
    }
}
