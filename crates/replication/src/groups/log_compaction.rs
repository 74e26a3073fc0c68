//! Compacts Raft logs: flushes rows after enough writes, then purges the entries that no replica needs.
//!
//! A replica that lacks purged entries needs a snapshot. That can take minutes, and is wasted if the entries after it
//! are purged in the meantime. A leader therefore keeps the entries that its replicas lack, up to a limit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::disk_space::DiskPressure;

use crate::group::{Group, LogProgress, ReplicaProgress};
use crate::groups::Groups;
use crate::limits::{
    COMPACTION_INTERVAL_MS, KEPT_AT_START_LIMIT_ENTRIES, LOW_DISK_ABSENT_BYTES, LOW_DISK_NEAR_ENTRIES,
    LOW_DISK_PRESENT_BYTES, LOW_DISK_UNFLUSHED_BYTES,
};
use crate::machine::Machine;

/// How much log a node keeps per group. Byte counts cover writes since the node started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRetention {
    /// Rows are flushed after this many bytes of log writes, so that the log can be purged.
    pub unflushed_bytes: u64,
    /// Log bytes that a leader keeps for an unresponsive replica, so that a short outage needs no snapshot.
    pub absent_bytes: u64,
    /// Log bytes kept for a replica that responds but lags, for example while it receives a snapshot.
    pub present_bytes: u64,
    /// Flushed entries that every node keeps, so that the next leader can serve slightly lagging replicas.
    pub near_entries: u64,
}

impl Default for LogRetention {
    fn default() -> Self {
        let mib = 1_048_576;
        Self {
            unflushed_bytes: 64 * mib,
            absent_bytes: 1_024 * mib,
            present_bytes: 16 * 1_024 * mib,
            near_entries: 256,
        }
    }
}

impl LogRetention {
    /// Returns the retention for a disk pressure stage. Less is kept when space is low.
    fn at(self, stage: DiskPressure) -> Self {
        if stage < DiskPressure::Low {
            return self;
        }
        let least = |usual: u64, low_disk: u64| usual.min(low_disk);
        Self {
            unflushed_bytes: least(self.unflushed_bytes, LOW_DISK_UNFLUSHED_BYTES),
            absent_bytes: least(self.absent_bytes, LOW_DISK_ABSENT_BYTES),
            present_bytes: least(self.present_bytes, LOW_DISK_PRESENT_BYTES),
            near_entries: least(self.near_entries, LOW_DISK_NEAR_ENTRIES),
        }
    }
}

/// Tracks one group's log writes and flushes on this node.
#[derive(Debug, Default)]
struct CompactionState {
    retention: LogRetention,
    /// Bytes written when the last flush was requested. `None` until the log is first inspected.
    asked_at: Option<u64>,
    /// How much earlier the first flush is due. It differs by group, so that evenly loaded groups flush in turn.
    early_bytes: u64,
    /// The last index and total bytes written at each flush, oldest first.
    flushes: VecDeque<(u64, u64)>,
    /// Whether disk space was low at the last check.
    low_disk: bool,
}

impl CompactionState {
    /// Whether a flush is due, because enough was written since the last one or the log was long at startup.
    fn is_due(&mut self, now: LogProgress, written_bytes: u64) -> bool {
        let due = match self.asked_at {
            None => now.last.saturating_sub(now.purged) > KEPT_AT_START_LIMIT_ENTRIES,
            Some(at) => written_bytes.saturating_sub(at) + self.early_bytes > self.retention.unflushed_bytes,
        };
        if due {
            self.early_bytes = 0;
            self.asked_at = Some(written_bytes);
        } else if now.last > 0 {
            self.asked_at.get_or_insert(0);
        }
        due
    }

    /// Updates the disk pressure. Returns true if space has just become low, so that the log should be compacted now.
    fn update_pressure(&mut self, usual: LogRetention, stage: DiskPressure, written_bytes: u64) -> bool {
        self.retention = usual.at(stage);
        let (before, now) = (self.low_disk, stage >= DiskPressure::Low);
        self.low_disk = now;
        if now && !before {
            self.asked_at = Some(written_bytes);
        }
        now && !before
    }

    /// Returns the last index that can be purged, or zero.
    fn purgeable_index(&mut self, now: LogProgress, written_bytes: u64, replicas: &[ReplicaProgress]) -> u64 {
        let flushed = now.snapshot;
        if self.flushes.back().is_none_or(|(index, _)| *index < flushed) {
            self.flushes.push_back((flushed, written_bytes));
        }
        let LogRetention { absent_bytes, present_bytes, near_entries, .. } = self.retention;
        // Of the flushes beyond the retention limit, only the newest is needed.
        let is_old = |(_, bytes): &(u64, u64)| written_bytes - bytes > present_bytes;
        while self.flushes.get(1).is_some_and(is_old) {
            self.flushes.pop_front();
        }
        let behind = |limit_bytes: u64| {
            let older = self.flushes.iter().rev().find(|(_, bytes)| written_bytes - bytes > limit_bytes);
            older.map_or(0, |(index, _)| *index)
        };
        let (present, absent) = (behind(present_bytes), behind(absent_bytes));
        let spare = flushed.saturating_sub(near_entries);
        replicas.iter().fold(spare, |spare, replica| {
            let given_up = if replica.answers { present } else { absent };
            spare.min(replica.matched.max(given_up))
        })
    }
}

/// Runs log compaction every second until the node stops.
pub(super) async fn run(groups: Arc<Groups>, retention: LogRetention, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(COMPACTION_INTERVAL_MS));
    let mut compactions: BTreeMap<GroupId, CompactionState> = BTreeMap::new();
    for (nth, id) in (0..).zip(groups.shards.keys()) {
        compactions.entry(*id).or_default().early_bytes = retention.unflushed_bytes / groups.shards.len() as u64 * nth;
    }
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            _ = stopped.changed() => return,
        }
        let kept = (retention, groups.stage());
        let control = compactions.entry(GroupId::CONTROL).or_default();
        compact(&groups.control.group, control, kept).await;
        for (id, shard) in &groups.shards {
            compact(&shard.group, compactions.entry(*id).or_default(), kept).await;
        }
    }
}

async fn compact<M: Machine>(
    group: &Group<M>,
    compaction: &mut CompactionState,
    (retention, stage): (LogRetention, DiskPressure),
) {
    group.snapshots().expire_partial().await;
    group.expire_backups();
    let written_bytes = group.counts().append_bytes;
    // This fails only if the group has stopped, which is reported elsewhere.
    if compaction.update_pressure(retention, stage, written_bytes)
        || compaction.is_due(group.log_progress(), written_bytes)
    {
        let _ = group.snapshot().await;
    }
    let (now, replicas) = (group.log_progress(), group.replicas());
    let spare = compaction.purgeable_index(now, written_bytes, &replicas);
    if spare > now.purged {
        let _ = group.purge(spare).await;
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::uid::NodeId;

    use super::*;

    const MIB: u64 = 1_048_576;

    fn replica(matched: u64, answers: bool) -> ReplicaProgress {
        ReplicaProgress {
            node: NodeId(2),
            matched,
            votes: true,
            lag_entries: None,
            answers,
            caught_up: false,
            stalled: false,
        }
    }

    #[test]
    fn rows_are_flushed_after_enough_writes_on_any_node() {
        let (mut compaction, now) = (CompactionState::default(), LogProgress { last: 1_000, ..LogProgress::default() });
        for (written_mib, expected) in [(0, false), (64, false), (65, true), (66, false), (129, false), (130, true)] {
            assert_eq!(compaction.is_due(now, written_mib * MIB), expected, "{written_mib} MiB");
        }
    }

    #[test]
    fn only_the_first_flush_is_early() {
        let mut compaction = CompactionState { early_bytes: 48 * MIB, ..CompactionState::default() };
        let now = LogProgress { last: 1_000, ..LogProgress::default() };
        let due: Vec<u64> = (0..150).filter(|mib| compaction.is_due(now, mib * MIB)).collect();
        assert_eq!(due, [17, 82, 147]);
    }

    #[test]
    fn low_disk_space_reduces_log_retention() {
        let usual = LogRetention::default();
        let mut compaction = CompactionState::default();
        assert!(!compaction.update_pressure(usual, DiskPressure::Ample, 0));
        assert_eq!(compaction.retention, usual);
        let now = LogProgress { last: 1_000, ..LogProgress::default() };
        assert!(compaction.update_pressure(usual, DiskPressure::Low, 5 * MIB), "it is flushed at once");
        assert!(!compaction.update_pressure(usual, DiskPressure::Refusing, 5 * MIB), "and once alone");
        assert!(!compaction.is_due(now, 5 * MIB + LOW_DISK_UNFLUSHED_BYTES));
        assert!(compaction.is_due(now, 6 * MIB + LOW_DISK_UNFLUSHED_BYTES));
        let flushed = LogProgress { snapshot: 10_000, ..LogProgress::default() };
        assert_eq!(compaction.purgeable_index(flushed, 7 * MIB, &[]), 10_000 - LOW_DISK_NEAR_ENTRIES);
        assert!(!compaction.update_pressure(usual, DiskPressure::Ample, 7 * MIB));
        assert_eq!(compaction.purgeable_index(flushed, 7 * MIB, &[]), 10_000 - usual.near_entries);
    }

    #[test]
    fn long_log_is_flushed_once_after_startup() {
        for (last, expected) in [(15_000, false), (15_001, true)] {
            let mut compaction = CompactionState::default();
            assert!(!compaction.is_due(LogProgress::default(), 0), "the log was not read yet");
            let now = LogProgress { last, purged: 5_000, ..LogProgress::default() };
            assert_eq!([compaction.is_due(now, 0), compaction.is_due(now, 0)], [expected, false], "{last}");
        }
    }

    #[test]
    fn log_is_kept_for_a_lagging_replica_up_to_a_limit() {
        let everybody = [replica(9_990, true), replica(10_000, true)];
        let slow = [replica(2_000, true), replica(10_000, true)];
        let gone = [replica(2_000, false), replica(10_000, true)];
        let new = [replica(0, true)];
        for (what, replicas, expected) in [
            ("nobody is known to follow", &[][..], 10_000 - 256),
            ("all are near", &everybody[..], 10_000 - 256),
            ("one lacks much and answers", &slow[..], 2_000),
            // Flushes at entries 1,000, 2,000 and so on, 100 MiB apart. Everything beyond 1 GiB is purged.
            ("one lacks much and is gone", &gone[..], 2_000),
            ("one has nothing yet", &new[..], 0),
        ] {
            let mut compaction = CompactionState::default();
            let mut spare = 0;
            for flush in 0..=10 {
                let now = LogProgress { snapshot: flush * 1_000, ..LogProgress::default() };
                spare = compaction.purgeable_index(now, flush * 100 * MIB, replicas);
            }
            assert_eq!(spare, expected, "{what}");
        }
        let mut compaction = CompactionState::default();
        let mut seen = Vec::new();
        for flush in 0..=400 {
            let now = LogProgress { snapshot: flush * 1_000, ..LogProgress::default() };
            let spare = [true, false]
                .map(|answers| compaction.purgeable_index(now, flush * 100 * MIB, &[replica(2_000, answers)]));
            if [12, 13, 14, 163, 164, 200].contains(&flush) {
                seen.push((flush, spare));
            }
        }
        let expected = [
            (12, [2_000, 2_000]),
            (13, [2_000, 2_000]),
            (14, [2_000, 3_000]),
            (163, [2_000, 152_000]),
            (164, [2_000, 153_000]),
            (200, [36_000, 189_000]),
        ];
        assert_eq!(seen, expected);
        assert!(compaction.flushes.len() < 200, "{}", compaction.flushes.len());
    }
}
