//! Shares in heartbeats what each node has found when it checked its archives for gaps.

use bascule_api::peer::v1 as peer;
use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_statemachine::limits::ARCHIVE_CHECK_LIMIT_ARCHIVES;
use bascule_statemachine::shard::archive_check::ArchiveReport;
use bascule_statemachine::shard::archive_gap::{Gap, TimeSpan};
use bascule_statemachine::shard::archive_read::Position;

use crate::groups::Groups;

impl Groups {
    /// Replaces this node's report about its archives in a group.
    pub fn set_archive_report(&self, group: GroupId, report: ArchiveReport) {
        self.archive_reports.lock().insert(group, report);
    }

    /// Returns this node's report as it is sent to peers.
    pub(super) fn archive_report_to_send(&self, group: GroupId) -> Option<peer::ArchiveReport> {
        self.archive_reports.lock().get(&group).map(to_wire)
    }

    /// Returns the last report of this node or a peer.
    pub(super) fn last_archive_report(&self, node: NodeId, group: GroupId) -> Option<ArchiveReport> {
        if node == self.node {
            return self.archive_reports.lock().get(&group).cloned();
        }
        self.known.archive_report(node, group).as_ref().map(from_wire)
    }
}

fn to_wire(report: &ArchiveReport) -> peer::ArchiveReport {
    let gaps = report.gaps.iter().map(|(archive, gap)| peer::ArchiveGap {
        archive: archive.0,
        minute: gap.position.minute,
        index: gap.position.index,
        events: gap.events,
        first_accepted_ms: gap.accepted.first.0,
        last_accepted_ms: gap.accepted.last.0,
        earliest_ms: gap.times.first.0,
        latest_ms: gap.times.last.0,
    });
    peer::ArchiveReport { gaps: gaps.collect(), complete: report.is_complete }
}

fn from_wire(report: &peer::ArchiveReport) -> ArchiveReport {
    let gaps = report.gaps.iter().take(ARCHIVE_CHECK_LIMIT_ARCHIVES).map(|it| {
        let gap = Gap {
            position: Position { minute: it.minute, index: it.index },
            events: it.events,
            accepted: TimeSpan::from_ms(it.first_accepted_ms, it.last_accepted_ms),
            times: TimeSpan::from_ms(it.earliest_ms, it.latest_ms),
        };
        (Uid(it.archive), gap)
    });
    let is_complete = report.complete && report.gaps.len() <= ARCHIVE_CHECK_LIMIT_ARCHIVES;
    ArchiveReport { gaps: gaps.collect(), is_complete }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_read_back() {
        let (accepted, times) = (TimeSpan::from_ms(4, 5), TimeSpan::from_ms(6, 7));
        let gap = Gap { position: Position { minute: 1, index: 2 }, events: 3, accepted, times };
        for report in [ArchiveReport::default(), ArchiveReport { gaps: [(Uid(8), gap)].into(), is_complete: true }] {
            assert_eq!(from_wire(&to_wire(&report)), report);
        }
    }
}
