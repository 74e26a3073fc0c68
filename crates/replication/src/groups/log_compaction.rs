//! Compacts Raft logs: flushes rows after enough writes, then purges the entries that no replica needs.
//!
//! A replica that lacks purged entries needs a snapshot. That can take minutes, and is wasted if the entries after it
//! are purged in the meantime. A leader therefore keeps the entries that its replicas lack, up to a limit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};

use crate::group::{Group, LogProgress, ReplicaProgress};
use crate::groups::Groups;
use crate::limits::{
    COMPACTION_INTERVAL_MS, KEPT_AT_START_LIMIT_ENTRIES, LOW_DISK_ABSENT_BYTES, LOW_DISK_NEAR_ENTRIES,
    LOW_DISK_PRESENT_BYTES, LOW_DISK_UNFLUSHED_BYTES, LOW_DISK_UNFLUSHED_PART,
};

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
    /// Returns the retention for a disk with this many groups. Less is kept below `low_bytes` of free space.
    fn on(self, disk: DataDisk, low_bytes: u64, groups: u64) -> Self {
        if disk.stage < DiskPressure::Low {
            return self;
        }
        // Every flush delays the writes of all accounts, so they become more frequent only as the room shrinks.
        let [room, first_room] = [disk.free_bytes, low_bytes].map(|free| free.saturating_sub(disk.refuse_below_bytes));
        let in_proportion = (u128::from(self.unflushed_bytes) * u128::from(room)).checked_div(first_room.into());
        let fitting = u128::from(room / LOW_DISK_UNFLUSHED_PART / groups);
        let unflushed = (in_proportion.unwrap_or(0).min(fitting) as u64).max(LOW_DISK_UNFLUSHED_BYTES);
        let least = |usual: u64, low_disk: u64| usual.min(low_disk);
        Self {
            unflushed_bytes: least(self.unflushed_bytes, unflushed),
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
    /// Whether the disk refused events at the last check.
    is_refusing: bool,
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

    /// Returns true if the disk has just begun to refuse events, so that the log should be compacted now.
    fn update_pressure(&mut self, stage: DiskPressure, written_bytes: u64) -> bool {
        let (before, now) = (self.is_refusing, stage >= DiskPressure::Refusing);
        self.is_refusing = now;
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
    for (nth, id) in (0..).zip(groups.shards.ids()) {
        compactions.entry(id).or_default().early_bytes = retention.unflushed_bytes / groups.shards.count() as u64 * nth;
    }
    // When space becomes low, all groups can be due at once. Flushing them together would stall every write, so they
    // then take turns. This is the first that may be next.
    let mut next = GroupId::CONTROL;
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            _ = stopped.changed() => return,
        }
        let (disk, low_bytes) = (groups.space(groups.node).unwrap_or_default(), groups.low_bytes());
        let kept = (retention.on(disk, low_bytes, groups.shards.count() as u64 + 1), disk.stage);
        let (takes_turns, first) = (disk.stage == DiskPressure::Low, std::mem::replace(&mut next, GroupId::CONTROL));
        let control = compactions.entry(GroupId::CONTROL).or_default();
        compact(&groups.control.group, control, kept, true).await;
        for (id, shard) in groups.shards.iter() {
            let may_flush = !takes_turns || (next == GroupId::CONTROL && id >= first);
            if compact(&shard.group, compactions.entry(id).or_default(), kept, may_flush).await {
                next = GroupId(id.0 + 1);
            }
        }
    }
}

/// Returns whether it has flushed the group.
async fn compact(
    group: &Group,
    compaction: &mut CompactionState,
    (retention, stage): (LogRetention, DiskPressure),
    may_flush: bool,
) -> bool {
    group.snapshots().expire_partial().await;
    group.expire_backups();
    let written_bytes = group.counts().append_bytes;
    compaction.retention = retention;
    let flushes = compaction.update_pressure(stage, written_bytes)
        || (may_flush && compaction.is_due(group.log_progress(), written_bytes));
    if flushes {
        // This fails only if the group has stopped, which is reported elsewhere.
        let _ = group.snapshot().await;
    }
    let (now, replicas) = (group.log_progress(), group.replicas());
    let spare = compaction.purgeable_index(now, written_bytes, &replicas);
    if spare > now.purged {
        let _ = group.purge(spare).await;
    }
    flushes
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
        let disk = |stage, free_mib| DataDisk {
            free_bytes: free_mib * MIB,
            total_bytes: u64::MAX,
            refuse_below_bytes: 5_000 * MIB,
            stage,
        };
        assert_eq!(usual.on(disk(DiskPressure::Ample, 5_000), 0, 10), usual);
        for (stage, free_mib, low_mib, unflushed_mib) in [
            (DiskPressure::Low, 21_000, 21_000, 64),
            (DiskPressure::Low, 9_000, 21_000, 16),
            (DiskPressure::Low, 5_001, 21_000, 1),
            (DiskPressure::Low, 5_400, 5_400, 10),
            (DiskPressure::Refusing, 4_000, 5_000, 1),
        ] {
            let retention = usual.on(disk(stage, free_mib), low_mib * MIB, 10);
            assert_eq!(retention.unflushed_bytes, unflushed_mib * MIB, "{free_mib} MiB are free");
            let mut compaction = CompactionState { retention, ..CompactionState::default() };
            let flushed = LogProgress { snapshot: 10_000, ..LogProgress::default() };
            assert_eq!(compaction.purgeable_index(flushed, 7 * MIB, &[]), 10_000 - LOW_DISK_NEAR_ENTRIES);
        }
    }

    #[test]
    fn a_group_is_flushed_once_when_the_disk_begins_to_refuse_events() {
        use DiskPressure::{Ample, Low, Paused, Refusing};
        let mut compaction = CompactionState::default();
        let flushed = [Ample, Low, Refusing, Paused, Low, Paused].map(|stage| compaction.update_pressure(stage, MIB));
        assert_eq!(flushed, [false, false, true, false, false, true]);
        let now = LogProgress { last: 1_000, ..LogProgress::default() };
        assert_eq!([65, 66].map(|mib| compaction.is_due(now, mib * MIB)), [false, true]);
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
