//! Combines what the replicas have reported about gaps in their archives. No rows are read for this.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::admin::v1::IncompleteArchive;
use bascule_api::time::timestamp;
use bascule_api::v1::ArchiveGap;
use bascule_model::uid::{NodeId, Uid};
use bascule_ports::cluster::Cluster;
use bascule_routing::keys::owners::Owner;
use bascule_statemachine::shard::archive_check::ArchiveReport;
use bascule_statemachine::shard::archive_gap::Gap;
use bascule_view::View;

use crate::limits::INCOMPLETE_ARCHIVES_LIMIT_COUNT;

/// What one archive lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MissingEvents {
    /// Covers the gaps of the least complete replica of each group.
    pub(super) gap: Gap,
    /// The events that even the most complete replica of their group lacks.
    pub(super) lost_events: u64,
    pub(super) nodes: BTreeSet<NodeId>,
}

impl MissingEvents {
    /// Describes them to the archive's owner.
    pub(super) fn reason(&self) -> String {
        match self.lost_events {
            0 => format!("some replicas lack {}, which reads may skip until those are repaired", self.gap),
            lost if lost == self.gap.events => format!("it lacks {}, which reads and replays skip", self.gap),
            lost => {
                format!("some replicas lack {}, and all lack {lost} of them; reads and replays skip gaps", self.gap)
            }
        }
    }
}

/// The gaps in all archives, as far as the replicas have checked them.
#[derive(Debug, Default)]
pub struct KnownGaps {
    pub(super) archives: BTreeMap<Uid, MissingEvents>,
    /// The nodes whose check has not finished, or that report none.
    pub unchecked: BTreeSet<NodeId>,
}

impl KnownGaps {
    /// Collects the reports of the nodes that each shard group is assigned to.
    pub fn collect(view: &View, cluster: &dyn Cluster) -> Self {
        let mut known = Self::default();
        let has_any = view.every_archive().next().is_some() || view.every_log_group().next().is_some();
        let Some(stored) = view.cluster.as_ref().filter(|_| has_any) else { return known };
        let members = view.members.nodes().map(|node| node.id).filter(|node| view.members.is_member(*node));
        // A node without a peer listener is not registered as a member.
        let nodes: BTreeSet<NodeId> = members.chain([cluster.local_node()]).collect();
        for group in stored.groups.iter().copied() {
            let assignment = view.members.assignment(group);
            let nodes = nodes.iter().copied().filter(|node| assignment.is_none_or(|it| it.includes(*node)));
            let reports = nodes.map(|node| (node, cluster.archive_report(node, group).unwrap_or_default()));
            known.add_group(&reports.collect::<Vec<_>>());
        }
        known
    }

    fn add_group(&mut self, replicas: &[(NodeId, ArchiveReport)]) {
        self.unchecked.extend(replicas.iter().filter(|(_, report)| !report.is_complete).map(|(node, _)| *node));
        let archives: BTreeSet<Uid> = replicas.iter().flat_map(|(_, report)| report.gaps.keys().copied()).collect();
        for archive in archives {
            let gaps: Vec<(NodeId, Gap)> =
                replicas.iter().filter_map(|(node, report)| Some((*node, *report.gaps.get(&archive)?))).collect();
            let Some(gap) = gaps.iter().map(|(_, gap)| *gap).max_by_key(|gap| gap.events) else { continue };
            // A replica that was not checked is no proof that the events still exist.
            let is_whole = replicas.iter().any(|(_, report)| report.is_complete && !report.gaps.contains_key(&archive));
            let fewest = gaps.iter().map(|(_, gap)| gap.events).min().filter(|_| !is_whole);
            let entry = self.archives.entry(archive).and_modify(|missing| missing.gap = missing.gap.merge(gap));
            let missing = entry.or_insert(MissingEvents { gap, lost_events: 0, nodes: BTreeSet::new() });
            missing.lost_events = missing.lost_events.saturating_add(fewest.unwrap_or(0));
            missing.nodes.extend(gaps.iter().map(|(node, _)| *node));
        }
    }

    /// Lists the archives that lack events, for the cluster's status.
    pub fn incomplete_archives(&self, view: &View) -> Vec<IncompleteArchive> {
        let listed = self.archives.iter().filter_map(|(uid, missing)| {
            let (scope, archive) = (&view.cluster.as_ref()?.scope, view.archive_resource(*uid)?);
            Some(IncompleteArchive {
                archive_arn: Owner::Archive(archive).arn(scope),
                missing: Some(gap_to_api(missing.gap)),
                node_ids: missing.nodes.iter().map(|node| node.0).collect(),
                lost_event_count: missing.lost_events,
            })
        });
        listed.take(INCOMPLETE_ARCHIVES_LIMIT_COUNT).collect()
    }
}

pub(super) fn gap_to_api(gap: Gap) -> ArchiveGap {
    ArchiveGap {
        event_count: gap.events,
        first_event_time: Some(timestamp(gap.times.first)),
        last_event_time: Some(timestamp(gap.times.last)),
        first_archived_time: Some(timestamp(gap.accepted.first)),
        last_archived_time: Some(timestamp(gap.accepted.last)),
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::shard::archive_gap::TimeSpan;
    use bascule_statemachine::shard::archive_read::Position;

    use super::*;

    /// The report of a replica that lacks this many events, or that was not checked.
    fn report(missing: Option<u64>) -> ArchiveReport {
        let span = TimeSpan::from_ms(0, 0);
        let gap = |events| (Uid(7), Gap { position: Position::default(), events, accepted: span, times: span });
        let gaps = missing.filter(|events| *events > 0).map(gap).into_iter().collect();
        ArchiveReport { gaps, is_complete: missing.is_some() }
    }

    #[test]
    fn events_are_lost_only_if_no_checked_replica_has_them() {
        for (groups, expected, unchecked) in [
            (&[[Some(0); 3]][..], None, 0),
            (&[[Some(0), None, None]], None, 2),
            (&[[Some(5), Some(0), Some(0)]], Some((5, 0, 1)), 0),
            (&[[Some(5); 3]], Some((5, 5, 3)), 0),
            (&[[Some(5), None, Some(2)]], Some((5, 2, 2)), 1),
            (&[[Some(5); 3], [Some(0), Some(4), Some(0)]], Some((9, 5, 3)), 0),
        ] {
            let mut known = KnownGaps::default();
            for group in groups {
                known.add_group(&(1..).map(NodeId).zip(group.map(report)).collect::<Vec<_>>());
            }
            let found = known.archives.get(&Uid(7)).map(|it| (it.gap.events, it.lost_events, it.nodes.len()));
            assert_eq!((found, known.unchecked.len()), (expected, unchecked), "{groups:?}");
        }
    }
}
