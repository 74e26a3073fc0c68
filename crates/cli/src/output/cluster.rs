//! Output for cluster status: nodes, groups, rebalancing plans, and problems with their remedies.

use bascule_api::admin::v1::{
    CertificateOwner, DescribeClusterResponse, DiskStage, EndingCertificate, Group, GroupAssignment, JoinToken, Node,
    NodeDisk, NodeState, Plan, PlanAction, PlanStep, Upgrade,
};

use bascule_model::size;
use bascule_model::time::Millis;

use crate::output::record::{Record, RecordValue};
use crate::output::{CommandOutput, OutputBlock, archive_gap, availability, damage, rows};

/// A node whose clock is off by more than this gives up leadership of its groups.
const CLOCK_LIMIT_MS: u64 = 2_000;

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
    }
    lines
}

/// The status of each node.
pub fn node_statuses(response: &DescribeClusterResponse) -> Vec<Record> {
    response.nodes.iter().map(|it| Record::of(it).without(&["ModifiedIndex"])).collect()
}

/// The table of [`node_statuses`].
pub fn node_table(nodes: &[Record]) -> OutputBlock {
    rows(nodes, &NODE_COLUMNS)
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
    let wrong = find_problems(response);
    let head = format!("cluster {} as node {} sees it", response.cluster_id, response.seen_from_node_id);
    let mut parts = vec![OutputBlock::Line(head)];
    parts.push(match wrong.is_empty() {
        true => OutputBlock::Line("no problems found".to_owned()),
        false => OutputBlock::Block(wrong.clone()),
    });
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
    let json = match &response.upgrade {
        Some(it) => json.record("Upgrade", Record::with_empty_lists(it)),
        // Nodes with an older build do not report upgrades.
        None => json,
    };
    let archives = Record::all(&response.incomplete_archives).into_iter().map(RecordValue::Record);
    let unchecked = response.unchecked_archive_node_ids.iter().copied().map(RecordValue::Number);
    let json = json.list("IncompleteArchives", archives.collect()).list("UncheckedArchiveNodeIds", unchecked.collect());
    let json = json.list("Disks", Record::all(&response.disks).into_iter().map(RecordValue::Record).collect());
    let json = json.list("Storage", Record::all(&response.storage).into_iter().map(RecordValue::Record).collect());
    CommandOutput::new(parts, json)
}

const NODE_COLUMNS: [(&str, &str); 8] = [
    ("NODE", "Id"),
    ("ZONE", "Zone"),
    ("STATE", "State"),
    ("REACHABLE", "Reachable"),
    ("SILENT MS", "SilentMs"),
    ("CLOCK MS", "ClockAheadMs"),
    ("LEADS", "LedGroupCount"),
    ("GROUPS", "GroupCount"),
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

/// Lists the cluster's problems and their remedies, most severe first.
pub fn find_problems(response: &DescribeClusterResponse) -> Vec<String> {
    let mut lines = Vec::from_iter(availability::outage(response));
    lines.extend(availability::stalled(response));
    lines.extend(response.incomplete_archives.iter().map(archive_gap::problem));
    lines.extend(response.disks.iter().filter_map(disk_warning));
    lines.extend(damage::problems(response));
    for it in &response.nodes {
        let node = it.node.clone().unwrap_or_default();
        if !it.reachable && node.state() != NodeState::Joining {
            lines.push(availability::unresponsive(&node, it.silent_ms, !response.majority_unconfirmed));
        }
        if it.clock_ahead_ms.is_some_and(|ahead| ahead.unsigned_abs() > CLOCK_LIMIT_MS) {
            let ahead = it.clock_ahead_ms.unwrap_or_default();
            lines.push(format!(
                "the clock of node {} is off by {ahead} ms, so it gives up leadership: fix its time \
                 synchronization",
                node.id
            ));
        }
        if node.state() == NodeState::Joining {
            lines.push(format!(
                "node {} has been admitted but is not up yet: start it, or run `bascule cluster remove {}`",
                node.id, node.id
            ));
        }
        if node.state() == NodeState::Draining {
            lines.push(format!(
                "node {} is drained: run `bascule cluster resume {}` when its maintenance is done",
                node.id, node.id
            ));
        }
    }
    lines.extend(availability::at_risk(response));
    lines.extend(response.ending_certificates.iter().map(expiry_warning));
    lines
}

/// Describes a certificate that expires soon, and the remedy.
fn expiry_warning(it: &EndingCertificate) -> String {
    let seconds = it.expiration_time.as_ref().map_or(0, |time| time.seconds);
    let until = Millis(seconds.unsigned_abs().saturating_mul(1_000)).rfc3339_seconds();
    // A server certificate has no SPIFFE id.
    let identity = if it.identity.is_empty() && it.owner() == CertificateOwner::Node { "server" } else { &it.identity };
    match it.owner() {
        CertificateOwner::Authority => format!(
            "the cluster's certificate authority `{identity}` expires at {until}, and so do all certificates \
             it issued: rotate and retire it before then (docs/rotation.md)"
        ),
        CertificateOwner::Node => format!(
            "the responding node's certificate `{identity}` expires at {until} and could not be renewed: {}",
            it.reason
        ),
        _ => format!(
            "the client certificate of `{identity}` expires at {until}: issue a new one with `basculed \
             issue`; for the operator's certificate, run `basculed renew` and copy the new operator.pem and \
             operator.key"
        ),
    }
}

/// Describes a disk that is low on space.
fn disk_warning(it: &NodeDisk) -> Option<String> {
    let (free, refuse) = (size::format(it.free_bytes), size::format(it.refuse_below_bytes));
    let what = match it.stage() {
        DiskStage::Unspecified | DiskStage::Ample => return None,
        DiskStage::Low => format!("is filling up: {free} free; below {refuse} the node rejects new events"),
        DiskStage::Refusing => {
            format!("is nearly full, so the node rejects new events: {free} free, {refuse} needed")
        }
        DiskStage::Paused => format!("is full, so the node has stopped writing: {free} free"),
    };
    Some(format!("the disk of node {} {what}. Free some space or enlarge the disk", it.node_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bascule_api::admin::v1::{GroupReplica, NodeSight};

    fn node(id: u64, state: NodeState, reachable: bool, clock_ahead_ms: i64) -> NodeSight {
        let node = Node { id, zone: format!("z{id}"), state: state.into(), ..Default::default() };
        NodeSight {
            node: Some(node),
            reachable,
            silent_ms: Some(if reachable { 0 } else { 9_000 }),
            clock_ahead_ms: Some(clock_ahead_ms),
            ..Default::default()
        }
    }

    fn group(leader: u64, margin: i32, caught_up: [bool; 3]) -> Group {
        let replica = |(at, caught_up): (usize, &bool)| GroupReplica {
            node_id: at as u64 + 1,
            votes: true,
            lag_entries: Some(0),
            caught_up: *caught_up,
            stalled: false,
        };
        let replicas = caught_up.iter().enumerate().map(replica).collect();
        Group {
            id: 1,
            name: "shard-1".to_owned(),
            leader_node_id: leader,
            quorum_margin: margin,
            replicas,
            ..Default::default()
        }
    }

    #[test]
    fn cluster_problems_are_shown_with_remedies() {
        let well = || node(1, NodeState::Active, true, 0);
        let mut stalled = group(1, 0, [true, true, false]);
        stalled.replicas[2].stalled = true;
        let named = "STALLED: node 3 responds but stores no new entries of shard-1, so it does not count towards a \
                     majority there. If this lasts a minute, check the disk and the log of node 3, then restart node 1";
        for (nodes, groups, starts) in [
            (vec![well()], vec![stalled], vec![named, "shard-1 still works, but would stop"]),
            (vec![well()], vec![group(1, 1, [true; 3])], vec![]),
            (vec![well()], vec![group(0, 1, [true; 3])], vec!["UNAVAILABLE: no leader or no majority in shard-1."]),
            (vec![well()], vec![group(1, -1, [true, false, false])], vec!["UNAVAILABLE"]),
            (
                vec![well(), node(2, NodeState::Active, false, 0)],
                vec![group(1, 0, [true, false, true]); 12],
                vec![
                    "node 2 in zone `z2` has not responded for 9 s",
                    "12 groups still work, but would stop with one more failure: node 2 is down or behind",
                ],
            ),
            (vec![node(3, NodeState::Active, true, -2_001)], vec![], vec!["the clock of node 3 is off by -2001 ms"]),
            (vec![node(3, NodeState::Joining, false, 0)], vec![], vec!["node 3 has been admitted"]),
            (vec![node(3, NodeState::Draining, true, 0)], vec![], vec!["node 3 is drained"]),
        ] {
            let response = DescribeClusterResponse { nodes, groups, ..Default::default() };
            let lines = find_problems(&response);
            assert_eq!(lines.len(), starts.len(), "{lines:?}");
            for (line, start) in lines.iter().zip(starts) {
                assert!(line.starts_with(start), "{line}");
            }
        }
    }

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
            let lines = upgrade_lines(&upgrade);
            assert_eq!(lines.len(), says.len(), "{lines:?}");
            assert!(lines.iter().zip(says).all(|(line, says)| line.contains(says)), "{lines:?}");
        }
    }

    #[test]
    fn expiring_certificates_are_shown_with_remedies() {
        for (owner, start, part) in [
            (
                CertificateOwner::Caller,
                "the client certificate of `x` expires at 2026-11-23T09:30:00Z",
                "basculed renew",
            ),
            (CertificateOwner::Node, "the responding node's certificate `x` expires at 2026-", "no key"),
            (
                CertificateOwner::Authority,
                "the cluster's certificate authority `x` expires at 2026-",
                "rotate and retire",
            ),
        ] {
            let expiration_time = Some(bascule_api::time::timestamp(Millis(1_795_426_200_000)));
            let (identity, reason) = ("x".to_owned(), "no key".to_owned());
            let ending =
                EndingCertificate { owner: owner.into(), identity, reason, expiration_time, ..Default::default() };
            let lines =
                find_problems(&DescribeClusterResponse { ending_certificates: vec![ending], ..Default::default() });
            assert!(lines.len() == 1 && lines[0].starts_with(start) && lines[0].contains(part), "{lines:?}");
        }
    }

    #[test]
    fn low_disk_space_is_shown_with_sizes() {
        let mib = 1 << 20;
        for (stage, expected) in [
            (DiskStage::Ample, None),
            (DiskStage::Low, Some("the disk of node 2 is filling up: 90.0 MiB free; below 50.0 MiB")),
            (DiskStage::Refusing, Some("the disk of node 2 is nearly full, so the node rejects new events: 90.0 MiB")),
            (DiskStage::Paused, Some("the disk of node 2 is full, so the node has stopped writing")),
        ] {
            let disk = NodeDisk {
                node_id: 2,
                free_bytes: 90 * mib,
                total_bytes: 900 * mib,
                refuse_below_bytes: 50 * mib,
                stage: stage.into(),
            };
            let lines = find_problems(&DescribeClusterResponse { disks: vec![disk], ..Default::default() });
            assert_eq!(lines.len(), usize::from(expected.is_some()), "{lines:?}");
            assert!(expected.is_none_or(|expected| lines[0].starts_with(expected)), "{lines:?}");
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
