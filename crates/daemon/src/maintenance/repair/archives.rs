//! Decides whether a repair would fill a gap in this node's archives, or open another one.

use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_ports::cluster::{Cluster, Status};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::archive_check::{ArchiveReport, is_missing};
use bascule_statemachine::shard::archive_gap::Gap;

/// Describes a gap that this node alone has, unless another replica may lack events that this node stores.
pub fn repairable_gap(status: &Status, cluster: &dyn Cluster, tables: &dyn Tables) -> Option<String> {
    let (here, mut found) = (status.seen_from, None);
    for (id, group) in status.groups.iter().filter(|(id, _)| *id != GroupId::CONTROL) {
        if group.leader.is_none() || group.replicas.iter().any(|replica| !replica.caught_up) {
            return None;
        }
        if group.replicas.iter().all(|replica| replica.node != here) {
            continue;
        }
        let report = |node| cluster.archive_report(node, *id).unwrap_or_default();
        let others = group.replicas.iter().filter(|replica| replica.node != here);
        let others: Vec<ArchiveReport> = others.map(|replica| report(replica.node)).collect();
        // Reports lag behind the rows in memory, so a gap that has expired everywhere is last reported by one node.
        let remains = |(archive, gap): &(Uid, Gap)| {
            tables.view(*id).is_ok_and(|rows| is_missing(&*rows, *archive, gap.position) == Ok(true))
        };
        if let Some((archive, gap)) = own_gaps(&report(here), &others)?.into_iter().find(remains) {
            found = Some(format!("in {id}, the archive with uid {} lacks {gap}", archive.0));
        }
    }
    found
}

/// Returns the last report of a node about its archives in a group.
pub type Reports<'a> = &'a dyn Fn(NodeId, GroupId) -> Option<ArchiveReport>;

/// Whether another replica lacks archived events that this node has. A repair could then copy that gap.
pub fn has_more_than_another(status: &Status, reports: Reports<'_>) -> bool {
    pairs(status, reports).any(|(own, other)| !lacks_all_of(&own, &other))
}

/// Whether any replica of this node's groups lacks archived events. The files that a repair set aside may have them.
pub fn has_any_gap(status: &Status, reports: Reports<'_>) -> bool {
    pairs(status, reports).any(|(_, report)| !report.gaps.is_empty())
}

/// Pairs this node's report of each of its groups with that of every replica, its own included.
fn pairs<'a>(status: &'a Status, reports: Reports<'a>) -> impl Iterator<Item = (ArchiveReport, ArchiveReport)> {
    let here = status.seen_from;
    let groups = status.groups.iter().filter(move |(_, group)| group.replicas.iter().any(|it| it.node == here));
    groups.flat_map(move |(id, group)| {
        let report = move |node| reports(node, *id).unwrap_or_default();
        group.replicas.iter().map(move |replica| (report(here), report(replica.node)))
    })
}

fn lacks_all_of(own: &ArchiveReport, other: &ArchiveReport) -> bool {
    other.gaps.iter().all(|(archive, gap)| own.gaps.get(archive) == Some(gap))
}

/// Returns the gaps that no other replica has. Returns `None` if a copy from one of them might have a new gap.
fn own_gaps(own: &ArchiveReport, others: &[ArchiveReport]) -> Option<Vec<(Uid, Gap)>> {
    let is_safe = |other: &ArchiveReport| other.is_complete && lacks_all_of(own, other);
    let is_own = |archive: &Uid| others.iter().all(|other| !other.gaps.contains_key(archive));
    let gaps = own.gaps.iter().filter(|(archive, _)| is_own(archive)).map(|(archive, gap)| (*archive, *gap));
    (!others.is_empty() && others.iter().all(is_safe)).then(|| gaps.collect())
}

#[cfg(test)]
mod tests {
    use bascule_ports::cluster::{GroupStatus, Replica, Upgrade};
    use bascule_statemachine::shard::archive_gap::TimeSpan;
    use bascule_statemachine::shard::archive_read::Position;

    use super::*;

    /// A complete report, from archives and their numbers of missing events.
    fn lacks(gaps: &[(u64, u64)]) -> ArchiveReport {
        let span = TimeSpan::from_ms(0, 0);
        let gap = |events| Gap { position: Position::default(), events, accepted: span, times: span };
        let gaps = gaps.iter().map(|(archive, events)| (Uid(*archive), gap(*events))).collect();
        ArchiveReport { gaps, is_complete: true }
    }

    #[test]
    fn a_repair_spares_archived_events_that_another_replica_lacks() {
        let group = |id, nodes: [u64; 3]| {
            let replica =
                |node| Replica { node: NodeId(node), votes: true, lag_entries: None, caught_up: true, stalled: false };
            (GroupId(id), GroupStatus { replicas: nodes.map(replica).to_vec(), ..GroupStatus::default() })
        };
        let groups = vec![group(1, [1, 2, 3]), group(2, [1, 3, 4]), group(3, [2, 3, 4])];
        let status = Status { seen_from: NodeId(1), groups, nodes: Vec::new(), upgrade: Upgrade::default() };
        // The gaps as node, group, archive and events; whether node 1 must keep running; whether its old files stay.
        for (gaps, has_more, has_gap) in [
            (vec![], false, false),
            (vec![(2, 1, 7, 5), (3, 1, 7, 5)], true, true),
            (vec![(4, 2, 7, 5)], true, true),
            (vec![(1, 1, 7, 5)], false, true),
            (vec![(1, 1, 7, 5), (2, 1, 7, 5), (3, 1, 7, 5)], false, true),
            (vec![(1, 1, 7, 2), (2, 1, 7, 5)], true, true),
            (vec![(1, 1, 7, 5), (2, 1, 8, 5)], true, true),
            (vec![(1, 1, 7, 5), (3, 2, 7, 5)], true, true),
            (vec![(2, 3, 7, 5)], false, false),
        ] {
            let reports = |node: NodeId, group: GroupId| {
                let gap = gaps.iter().find(|gap: &&(u64, u32, u64, u64)| (gap.0, gap.1) == (node.0, group.0));
                gap.map(|gap| lacks(&[(gap.2, gap.3)]))
            };
            assert_eq!(has_more_than_another(&status, &reports), has_more, "{gaps:?}");
            assert_eq!(has_any_gap(&status, &reports), has_gap, "{gaps:?}");
        }
    }

    #[test]
    fn a_gap_is_repaired_only_if_every_other_replica_is_known_to_be_better() {
        let whole = || lacks(&[]);
        for (own, others, expected) in [
            (whole(), vec![whole(), whole()], Some(0)),
            (lacks(&[(7, 5)]), vec![whole(), whole()], Some(1)),
            (lacks(&[(7, 5), (8, 1)]), vec![lacks(&[(8, 1)]), lacks(&[(8, 1)])], Some(1)),
            (lacks(&[(7, 5)]), vec![whole(), lacks(&[(7, 5)])], Some(0)),
            (lacks(&[(7, 5)]), vec![whole(), lacks(&[(7, 2)])], None),
            (lacks(&[(7, 5)]), vec![whole(), lacks(&[(8, 1)])], None),
            (lacks(&[(7, 5)]), vec![whole(), ArchiveReport::default()], None),
            (lacks(&[(7, 5)]), vec![], None),
        ] {
            assert_eq!(own_gaps(&own, &others).map(|gaps| gaps.len()), expected, "{own:?} and {others:?}");
        }
    }
}
