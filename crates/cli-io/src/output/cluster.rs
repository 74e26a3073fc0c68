//! Output for cluster status: nodes, groups, rebalancing plans, and problems with their remedies.

use bascule_api::admin::v1::{
    DescribeClusterResponse, Group, GroupAssignment, JoinToken, Node, NodeDisk, Plan, PlanAction, PlanStep, Upgrade,
};
use bascule_api::problems::{self, archive_gap, damage};
use bascule_model::size;
use bascule_model::time::Millis;

use crate::output::record::{Record, RecordValue};
use crate::output::{CommandOutput, OutputBlock, rows};

/// Converts a node to a record, omitting `ModifiedIndex`.
pub fn node(node: &Node) -> Record {
    Record::of(node).without(&["ModifiedIndex"])
}

/// A list of nodes.
pub fn nodes(nodes: &[Node]) -> CommandOutput {
    let columns = [("NODE", "Id"), ("ZONE", "Zone"), ("STATE", "State"), ("ADDRESS", "Address"), ("BUILD", "Build")];
    let more = [("API", "ApiAddress"), ("NAMES", "Names"), ("JOINED", "JoinedTime"), ("CHANGED", "LastModifiedTime")];
    CommandOutput::list("Nodes", nodes.iter().map(node).collect(), &columns, &more, "no nodes are registered")
}

/// A list of join tokens.
pub fn tokens(tokens: &[JoinToken]) -> CommandOutput {
    let columns =
        [("TOKEN", "Id"), ("ZONE", "Zone"), ("GOOD UNTIL", "ExpirationTime"), ("USED BY NODE", "UsedByNodeId")];
    let more = [("CREATED", "CreationTime")];
    CommandOutput::list("JoinTokens", Record::all(tokens), &columns, &more, "no join tokens")
}

/// The name of a group.
fn name(group: u32) -> String {
    if group == 0 { "control".to_owned() } else { format!("shard-{group}") }
}

fn join_ids(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<String>>().join(", ")
}

/// Formats a plan, with one line for each group that changes.
pub fn plan_lines(plan: &Plan) -> Vec<String> {
    let line = |it: &GroupAssignment| {
        let steps = plan.steps.iter().filter(|step| step.group_id == it.group_id).map(describe_step);
        let steps = steps.collect::<Vec<String>>().join(", then ");
        let steps = if steps.is_empty() { "nothing to move".to_owned() } else { steps };
        format!("{}: {steps}", name(it.group_id))
    };
    plan.assignments.iter().map(line).collect()
}

fn describe_step(step: &PlanStep) -> String {
    let nodes = join_ids(&step.node_ids);
    match step.action() {
        PlanAction::AddLearner => format!("add learner {nodes}"),
        PlanAction::ChangeVoters => format!("set voters to {nodes}"),
        PlanAction::RemoveLearner => format!("remove learner {nodes}"),
        PlanAction::TransferLeader => format!("transfer leadership to {nodes}"),
        PlanAction::Unspecified => "a step unknown to this version".to_owned(),
    }
}

pub(super) fn date(seconds: i64) -> String {
    Millis(u64::try_from(seconds).unwrap_or_default().saturating_mul(1_000)).rfc3339_seconds()
}

/// Formats the feature level and the remaining upgrade steps.
pub fn upgrade_lines(it: &Upgrade) -> Vec<String> {
    let mut lines = vec![format!("feature level {}", it.level)];
    if it.level >= it.highest_level {
        return lines;
    }
    if !it.older_node_ids.is_empty() {
        lines.push(format!(
            "an upgrade to level {} is in progress; upgrade the nodes that still run an older build: {}",
            it.highest_level,
            join_ids(&it.older_node_ids)
        ));
    }
    if !it.silent_node_ids.is_empty() {
        lines.push(format!(
            "these nodes are not responding, so their build is unknown: {}",
            join_ids(&it.silent_node_ids)
        ));
    }
    if it.older_node_ids.is_empty() && it.next_level > it.level {
        let next = it.next_level;
        let when = it.raise_time.as_ref().map(|time| date(time.seconds));
        lines.push(match when {
            Some(when) => format!(
                "every node supports level {next}, which takes effect at {when}; until then you can roll \
                 back. To activate it now, run `bascule cluster upgrade finish`"
            ),
            None if it.held => format!(
                "every node supports level {next}, but the upgrade is on hold: run `bascule cluster upgrade \
                 resume` to continue, or `bascule cluster upgrade finish` to finish now"
            ),
            None => format!("level {next} takes effect one day after every node is known to support it"),
        });
        lines.push(
            "before that, run `bascule cluster upgrade check`: it lists what will be decided differently".to_owned(),
        );
    }
    lines
}

/// The status of each node.
pub fn node_statuses(response: &DescribeClusterResponse) -> Vec<Record> {
    response.nodes.iter().map(|it| Record::of(it).without(&["ModifiedIndex"])).collect()
}

/// The table of [`node_statuses`].
pub fn node_table(nodes: &[Record]) -> OutputBlock {
    let with_readiness = |node: &Record| {
        let readiness = match (node.get("Ready"), node.get("NotReadyReason")) {
            (_, Some(RecordValue::Text(reason))) => format!("no: {reason}"),
            (Some(RecordValue::Flag(true)), _) => "yes".to_owned(),
            _ => "unknown".to_owned(),
        };
        node.clone().text("Readiness", &readiness)
    };
    rows(&nodes.iter().map(with_readiness).collect::<Vec<Record>>(), &NODE_COLUMNS)
}

/// Converts a node's disk status to a record with human-readable sizes.
fn disk(it: &NodeDisk) -> Record {
    let sizes =
        [("FreeBytes", it.free_bytes), ("TotalBytes", it.total_bytes), ("RefuseBelowBytes", it.refuse_below_bytes)];
    Record::of(it).with_replaced(sizes.map(|(name, bytes)| (name, size::format(bytes))))
}

/// The greatest lag of a group's replicas, if one is known.
fn lag(group: &Group) -> Option<u64> {
    group.replicas.iter().filter_map(|replica| replica.lag_entries).max()
}

fn group(it: &Group) -> Record {
    let of = |votes: bool| {
        let nodes: Vec<u64> =
            it.replicas.iter().filter(|replica| replica.votes == votes).map(|replica| replica.node_id).collect();
        join_ids(&nodes)
    };
    let leader = if it.leader_node_id == 0 { "none".to_owned() } else { it.leader_node_id.to_string() };
    let record = Record::new()
        .text("Name", &it.name)
        .text("Leader", &leader)
        .number("Term", it.term)
        .number("CommittedIndex", it.committed_index)
        .number("AppliedIndex", it.applied_index)
        .text("QuorumMargin", &it.quorum_margin.to_string())
        .text("Voters", &of(true))
        .text("Learners", &of(false));
    match lag(it) {
        Some(lag) => record.number("LagEntries", lag),
        None => record,
    }
}

/// Shows the cluster's status, with problems first.
pub fn status(response: &DescribeClusterResponse) -> CommandOutput {
    let nodes = node_statuses(response);
    let groups: Vec<Record> = response.groups.iter().map(group).collect();
    let wrong = problems::find(response);
    let head = format!("cluster {} as node {} sees it", response.cluster_id, response.seen_from_node_id);
    let mut parts = vec![OutputBlock::Line(head)];
    parts.push(match wrong.is_empty() {
        true => OutputBlock::Line("no problems found".to_owned()),
        false => OutputBlock::Block(wrong.clone()),
    });
    parts.extend(problems::growth::advice(response).into_iter().map(OutputBlock::Line));
    parts.extend(response.growth.as_ref().and_then(problems::growth::progress).map(OutputBlock::Line));
    parts.extend(problems::old_keys(response).map(OutputBlock::Line));
    parts.extend(problems::backups::summary(response).map(OutputBlock::Line));
    parts.extend(problems::backups::local_keys(response).map(OutputBlock::Line));
    parts.extend(archive_gap::unchecked(response).map(OutputBlock::Line));
    if !nodes.is_empty() {
        parts.push(node_table(&nodes));
    }
    if !response.disks.is_empty() {
        parts.push(rows(&response.disks.iter().map(disk).collect::<Vec<Record>>(), &DISK_COLUMNS));
    }
    if !response.storage.is_empty() {
        parts.push(OutputBlock::Block(response.storage.iter().map(damage::summary).collect()));
    }
    if !response.seals.is_empty() {
        parts.push(OutputBlock::Block(response.seals.iter().map(problems::seal::summary).collect()));
    }
    parts.push(rows(&groups, &GROUP_COLUMNS));
    let moves = response.plan.as_ref().map(plan_lines).unwrap_or_default();
    if !moves.is_empty() {
        let lines = std::iter::once("pending moves:".to_owned()).chain(moves);
        parts.push(OutputBlock::Block(lines.collect()));
    }
    if let Some(it) = &response.upgrade {
        parts.push(OutputBlock::Block(upgrade_lines(it)));
    }
    let json = Record::new()
        .text("ClusterId", &response.cluster_id)
        .text("Arn", &response.arn)
        .number("SeenFromNodeId", response.seen_from_node_id)
        .items("Wrong", wrong.into_iter().map(RecordValue::Text).collect())
        .items("Nodes", nodes.into_iter().map(RecordValue::Record).collect())
        .items("Groups", groups.into_iter().map(RecordValue::Record).collect())
        .record("Plan", response.plan.as_ref().map(Record::with_empty_lists).unwrap_or_default());
    let json = if response.accepts_old_keys() { json.flag("AcceptsOldKeys", true) } else { json };
    let json = response.backups.iter().fold(json, |json, it| json.record("Backups", Record::of(it)));
    let json = if response.local_key_count > 0 { json.number("LocalKeyCount", response.local_key_count) } else { json };
    let json = response.growth.iter().fold(json, |json, it| json.record("Growth", Record::of(it)));
    let json =
        json.list("NearLimits", Record::all(&response.near_limits).into_iter().map(RecordValue::Record).collect());
    let json = match &response.upgrade {
        Some(it) => json.record("Upgrade", Record::with_empty_lists(it)),
        // Nodes with an older build do not report upgrades.
        None => json,
    };
    let archives = Record::all(&response.incomplete_archives).into_iter().map(RecordValue::Record);
    let unchecked = response.unchecked_archive_node_ids.iter().copied().map(RecordValue::Number);
    let json = json.list("IncompleteArchives", archives.collect()).list("UncheckedArchiveNodeIds", unchecked.collect());
    let json = json.list("Seals", Record::all(&response.seals).into_iter().map(RecordValue::Record).collect());
    let json = json.list("Disks", Record::all(&response.disks).into_iter().map(RecordValue::Record).collect());
    let json = json.list("Storage", Record::all(&response.storage).into_iter().map(RecordValue::Record).collect());
    CommandOutput::new(parts, json)
}

const NODE_COLUMNS: [(&str, &str); 9] = [
    ("NODE", "Id"),
    ("ZONE", "Zone"),
    ("STATE", "State"),
    ("REACHABLE", "Reachable"),
    ("SILENT MS", "SilentMs"),
    ("CLOCK MS", "ClockAheadMs"),
    ("LEADS", "LedGroupCount"),
    ("GROUPS", "GroupCount"),
    ("READY", "Readiness"),
];

const DISK_COLUMNS: [(&str, &str); 5] = [
    ("NODE", "NodeId"),
    ("DISK FREE", "FreeBytes"),
    ("DISK SIZE", "TotalBytes"),
    ("REFUSES BELOW", "RefuseBelowBytes"),
    ("STAGE", "Stage"),
];

const GROUP_COLUMNS: [(&str, &str); 7] = [
    ("GROUP", "Name"),
    ("LEADER", "Leader"),
    ("MARGIN", "QuorumMargin"),
    ("LAG", "LagEntries"),
    ("VOTERS", "Voters"),
    ("LEARNERS", "Learners"),
    ("TERM", "Term"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrade_status_shows_the_remaining_steps() {
        let begun = Upgrade { level: 0, next_level: 0, highest_level: 1, ..Upgrade::default() };
        let ready = Upgrade { next_level: 1, ..begun.clone() };
        let at = bascule_api::time::timestamp(bascule_model::time::Millis(86_400_000));
        for (upgrade, says) in [
            (Upgrade { level: 1, ..begun.clone() }, &["feature level 1"][..]),
            (
                Upgrade { older_node_ids: vec![2, 3], ..begun.clone() },
                &["feature level 0", "still run an older build: 2, 3"],
            ),
            (
                Upgrade { silent_node_ids: vec![4], ..begun },
                &["feature level 0", "are not responding, so their build is unknown: 4"],
            ),
            (
                Upgrade { raise_time: Some(at), ..ready.clone() },
                &["feature level 0", "takes effect at 1970-01-02T00:00:00Z"],
            ),
            (Upgrade { held: true, ..ready }, &["feature level 0", "the upgrade is on hold"]),
        ] {
            let mut lines = upgrade_lines(&upgrade);
            let check = lines.pop_if(|line| line.contains("upgrade check"));
            assert_eq!(check.is_some(), upgrade.older_node_ids.is_empty() && upgrade.next_level > upgrade.level);
            assert_eq!(lines.len(), says.len(), "{lines:?}");
            assert!(lines.iter().zip(says).all(|(line, says)| line.contains(says)), "{lines:?}");
        }
    }

    #[test]
    fn plan_shows_one_line_per_group() {
        let step = |group_id, action: PlanAction, node_ids: &[u64]| PlanStep {
            group_id,
            action: action.into(),
            node_ids: node_ids.to_vec(),
        };
        let assignment =
            |group_id| GroupAssignment { group_id, voter_node_ids: vec![1, 2, 4], learner_node_ids: vec![] };
        let plan = Plan {
            assignments: vec![assignment(0), assignment(2)],
            steps: vec![
                step(0, PlanAction::AddLearner, &[4]),
                step(0, PlanAction::ChangeVoters, &[1, 2, 4]),
                step(0, PlanAction::RemoveLearner, &[3]),
                step(2, PlanAction::TransferLeader, &[1]),
            ],
        };
        assert_eq!(
            plan_lines(&plan),
            [
                "control: add learner 4, then set voters to 1, 2, 4, then remove learner 3",
                "shard-2: transfer leadership to 1"
            ]
        );
    }
}
