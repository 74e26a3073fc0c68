//! Finds the problems in a cluster's status, and words them for the CLI and the console alike.
//!
//! In: the response of `DescribeCluster`.
//! Out: sentences that say what is wrong and what to do.
//! Never: calls the API.

pub mod archive_gap;
mod availability;
pub mod backups;
pub mod damage;
pub mod growth;
pub mod seal;

use bascule_model::size;
use bascule_model::time::Millis;

use crate::admin::v1::{
    CertificateOwner, DescribeClusterResponse, DiskStage, DownLink, EndingCertificate, NodeDisk, NodeState,
    TargetDelivery,
};

/// A node whose clock is off by more than this gives up leadership of its groups.
const CLOCK_LIMIT_MS: u64 = 2_000;
/// A group whose time differs from every clock by more than this is reported.
const TIME_DIFFERENCE_LIMIT_SECONDS: u64 = 60;

/// Lists the cluster's problems and their remedies, most severe first.
#[must_use]
pub fn find(response: &DescribeClusterResponse) -> Vec<String> {
    let mut lines = Vec::from_iter(availability::outage(response));
    lines.extend(response.nodes.iter().filter_map(availability::not_ready));
    lines.extend(availability::stalled(response));
    lines.extend(response.incomplete_archives.iter().map(archive_gap::problem));
    lines.extend(response.disks.iter().filter_map(disk_warning));
    lines.extend(damage::problems(response));
    lines.extend(response.seals.iter().filter_map(seal::problem));
    lines.extend(response.file_problems.iter().map(|it| format!("node {} {}", it.node_id, it.problem)));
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
    lines.extend(time_ahead(response).or_else(|| time_behind(response)));
    lines.extend(response.down_links.iter().map(down_link));
    lines.extend(availability::at_risk(response));
    lines.extend(response.signer_problems.iter().map(|it| format!("node {} {}", it.node_id, it.problem)));
    lines.extend(response.ending_certificates.iter().map(expiry_warning));
    lines.extend(backups::problem(response));
    lines.extend(backups::damage(response));
    lines
}

/// Reminds of keys that are not retired. It is not among the problems, because scripts wait for those to end by themselves.
#[must_use]
pub fn old_keys(response: &DescribeClusterResponse) -> Option<String> {
    let deadline = response.key_retirement_time.as_ref().and_then(crate::time::millis);
    let deadline = deadline.map(|at| format!(", until the cluster retires them at {}", at.rfc3339_seconds()));
    let exposed = response.exposed_certificates.first().map(|serial| {
        format!(
            ". A removed node has the key of an operator certificate that still works: get another with `basculed \
             issue --operator`, then run `bascule certificate revoke {serial}`"
        )
    });
    (response.accepts_old_keys() || deadline.is_some()).then(|| {
        format!(
            "to do: the keys from before the last rotation are still accepted{}. Give clients new certificates, then \
             run `bascule cluster rotation retire` (docs/operate/rotation.md){}",
            deadline.unwrap_or_else(|| ", also from a removed node".to_owned()),
            exposed.unwrap_or_default()
        )
    })
}

/// Names the nodes whose calls to a target fail while those of others succeed, if there are any.
#[must_use]
pub fn failing_nodes(target: &TargetDelivery) -> Option<String> {
    let nodes: Vec<String> = target.failing_node_ids.iter().map(|id| format!("node {id}")).collect();
    (!nodes.is_empty()).then(|| {
        format!(
            "the calls of {} to target `{}` fail, although those of other nodes succeed: check the network, the target's \
             allow-list and the section `[delivery]` of the configuration there, or run `bascule cluster drain`",
            nodes.join(" and "),
            target.target_id
        )
    })
}

/// Reports group time that is ahead of every clock. While a clock is still that far ahead, or only the responding
/// node's clock is behind, the problem about the clock that differs from the majority names the cause.
fn time_ahead(response: &DescribeClusterResponse) -> Option<String> {
    let id = response.seen_from_node_id;
    let own = response.nodes.iter().find(|it| it.node.as_ref().is_some_and(|node| node.id == id));
    let own_seconds = own.and_then(|it| it.clock_ahead_ms).unwrap_or(0) / 1_000;
    let fastest_seconds = response.nodes.iter().filter_map(|it| it.clock_ahead_ms).max().unwrap_or(0) / 1_000;
    let ahead_seconds = response.time_ahead_seconds.saturating_add_signed(own_seconds);
    if ahead_seconds.saturating_add_signed(-fastest_seconds) <= TIME_DIFFERENCE_LIMIT_SECONDS {
        return None;
    }
    let ahead = duration(ahead_seconds);
    Some(format!(
        "a clock was ahead by at least {ahead}, and the cluster's time cannot go back. Messages and events that were \
         older than their retention period by that time were deleted. Schedules run early and timers run slowly until \
         the clocks have caught up. Search the log for `retention period` (docs/troubleshooting.md#clock-was-ahead)"
    ))
}

/// With several nodes, group time follows the majority, and the clock that differs from it has its own problem.
fn time_behind(response: &DescribeClusterResponse) -> Option<String> {
    let seconds = response.time_behind_seconds;
    (response.nodes.len() == 1 && seconds > TIME_DIFFERENCE_LIMIT_SECONDS).then(|| {
        format!(
            "the clock was set forwards, and the node's time is still up to {} behind it. Schedules and reminders can \
             be late until it has caught up. If the clock is right, restart the node; if not, correct the clock \
             (docs/troubleshooting.md#clock-was-set-forwards)",
            duration(seconds)
        )
    })
}

fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3_600),
    }
}

fn down_link(it: &DownLink) -> String {
    let region = &it.region;
    let waiting = match it.pending_events {
        0 => "events may wait for it (not all shard groups could count them)".to_owned(),
        count => format!("at least {count} events wait for it"),
    };
    if it.missing {
        format!(
            "there is no link to {region}, and {waiting}: create it with `bascule region link create {region}`, or \
             remove the targets that forward there"
        )
    } else {
        format!("the link to {region} is down, and {waiting}: `bascule region link describe {region}` shows why")
    }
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
             it issued: rotate and retire it before then (docs/operate/rotation.md)"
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
    use crate::admin::v1::{Group, GroupReplica, Node, NodeSight};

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
            let lines = find(&response);
            assert_eq!(lines.len(), starts.len(), "{lines:?}");
            for (line, start) in lines.iter().zip(starts) {
                assert!(line.starts_with(start), "{line}");
            }
        }
    }

    #[test]
    fn a_single_node_reports_time_that_is_behind_its_clock() {
        for (count, time_behind_seconds, expected) in [(1, 60, false), (1, 1_200, true), (3, 1_200, false)] {
            let nodes = vec![Default::default(); count];
            let lines = find(&DescribeClusterResponse { nodes, time_behind_seconds, ..Default::default() });
            assert_eq!(lines.iter().any(|it| it.contains("up to 20 min behind")), expected, "{lines:?}");
        }
    }

    #[test]
    fn group_time_is_a_problem_only_if_it_is_ahead_of_every_clock() {
        // How far group time is ahead of the responding node 1, and how far each clock is ahead of the majority.
        for (time_ahead_seconds, clocks_ms, expected) in [
            (0, &[0][..], None),
            (60, &[0], None),
            (61, &[0], Some("61 s")),
            (3_600, &[0, 5, -5], Some("60 min")),
            (3_600, &[-3_600_000, 0, 0], None),
            (3_600, &[0, 0, 3_600_000], None),
            (0, &[3_600_000, 0, 0], None),
            (90_000, &[-3_600_000, 0, 0], Some("24 h")),
        ] {
            let nodes = (1..).zip(clocks_ms).map(|(id, ms)| node(id, NodeState::Active, true, *ms)).collect();
            let response =
                DescribeClusterResponse { nodes, seen_from_node_id: 1, time_ahead_seconds, ..Default::default() };
            let line = time_ahead(&response);
            let found = line.as_deref().and_then(|line| line.split(',').next());
            let expected = expected.map(|ahead| format!("a clock was ahead by at least {ahead}"));
            assert_eq!(found, expected.as_deref(), "{time_ahead_seconds} {clocks_ms:?}");
        }
    }

    #[test]
    fn a_link_problem_says_whether_the_link_exists_and_what_waits() {
        for (missing, pending_events, start) in [
            (false, 3, "the link to eu is down, and at least 3 events wait for it: `bascule region link describe eu`"),
            (false, 0, "the link to eu is down, and events may wait for it"),
            (true, 3, "there is no link to eu, and at least 3 events wait for it: create it"),
        ] {
            let line = down_link(&DownLink { region: "eu".to_owned(), pending_events, missing });
            assert!(line.starts_with(start), "{line}");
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
            let expiration_time = Some(crate::time::timestamp(Millis(1_795_426_200_000)));
            let (identity, reason) = ("x".to_owned(), "no key".to_owned());
            let ending =
                EndingCertificate { owner: owner.into(), identity, reason, expiration_time, ..Default::default() };
            let lines = find(&DescribeClusterResponse { ending_certificates: vec![ending], ..Default::default() });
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
            let lines = find(&DescribeClusterResponse { disks: vec![disk], ..Default::default() });
            assert_eq!(lines.len(), usize::from(expected.is_some()), "{lines:?}");
            assert!(expected.is_none_or(|expected| lines[0].starts_with(expected)), "{lines:?}");
        }
    }
}
