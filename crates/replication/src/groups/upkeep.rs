//! Compacts Raft logs: flushes rows after enough writes, then purges the entries that no replica needs.
//!
//! A replica that lacks purged entries needs a snapshot. That can take minutes, and is wasted if the entries after it
//! are purged in the meantime. A leader therefore keeps the entries that its replicas lack, up to a limit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::space::Stage;

use crate::group::{Group, Replica, Standing};
use crate::groups::Groups;
use crate::groups::hand_over::give_up;
use crate::limits::{
    KEPT_AT_START_LIMIT_ENTRIES, PRESSED_ABSENT_BYTES, PRESSED_NEAR_ENTRIES, PRESSED_PRESENT_BYTES,
    PRESSED_UNFLUSHED_BYTES, STALLED_LIMIT_TIMES, UPKEEP_INTERVAL_MS,
};
use crate::machine::Machine;

/// How much log a node keeps per group. Byte counts cover writes since the node started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Log bytes after which rows are flushed, so that the log can be purged.
    pub unflushed_bytes: u64,
    /// Log bytes that a leader keeps for an unresponsive replica, so that a short outage needs no snapshot.
    pub absent_bytes: u64,
    /// Log bytes kept for a replica that responds but lags, for example while it receives a snapshot.
    pub present_bytes: u64,
    /// Flushed entries that every node keeps, so that the next leader can serve slightly lagging replicas.
    pub near_entries: u64,
}

impl Default for Retention {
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

impl Retention {
    /// Returns the retention for a disk pressure stage. Less is kept when space is low.
    fn at(self, stage: Stage) -> Self {
        if stage < Stage::Low {
            return self;
        }
        let least = |usual: u64, pressed: u64| usual.min(pressed);
        Self {
            unflushed_bytes: least(self.unflushed_bytes, PRESSED_UNFLUSHED_BYTES),
            absent_bytes: least(self.absent_bytes, PRESSED_ABSENT_BYTES),
            present_bytes: least(self.present_bytes, PRESSED_PRESENT_BYTES),
            near_entries: least(self.near_entries, PRESSED_NEAR_ENTRIES),
        }
    }
}

/// Tracks one group's log writes and flushes on this node.
#[derive(Debug, Default)]
struct Ledger {
    retention: Retention,
    /// Bytes written when the last flush was requested. `None` until the log is first inspected.
    asked_at: Option<u64>,
    /// Each replica's index when it last made progress, and the number of checks since.
    stalls: BTreeMap<NodeId, (u64, u32)>,
    /// The last index and total bytes written at each flush, oldest first.
    flushes: VecDeque<(u64, u64)>,
    /// Whether disk space was low at the last check.
    pressed: bool,
}

impl Ledger {
    /// Whether a flush is due, because enough was written since the last one or the log was long at startup.
    fn is_due(&mut self, now: Standing, written_bytes: u64) -> bool {
        let due = match self.asked_at {
            None => now.last.saturating_sub(now.purged) > KEPT_AT_START_LIMIT_ENTRIES,
            Some(at) => written_bytes.saturating_sub(at) > self.retention.unflushed_bytes,
        };
        if due {
            self.asked_at = Some(written_bytes);
        } else if now.last > 0 {
            self.asked_at.get_or_insert(0);
        }
        due
    }

    /// Updates the disk pressure. Returns true if space has just become low, so that the log should be compacted now.
    fn press(&mut self, usual: Retention, stage: Stage, written_bytes: u64) -> bool {
        self.retention = usual.at(stage);
        let (before, now) = (self.pressed, stage >= Stage::Low);
        self.pressed = now;
        if now && !before {
            self.asked_at = Some(written_bytes);
        }
        now && !before
    }

    /// Returns the last index that can be purged, or zero.
    fn spare(&mut self, now: Standing, written_bytes: u64, replicas: &[Replica]) -> u64 {
        let flushed = now.snapshot;
        if self.flushes.back().is_none_or(|(index, _)| *index < flushed) {
            self.flushes.push_back((flushed, written_bytes));
        }
        let Retention { absent_bytes, present_bytes, near_entries, .. } = self.retention;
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

impl Ledger {
    /// Returns the replicas that respond but lag and have made no progress for `STALLED_LIMIT_TIMES` checks. Each stall
    /// is reported once.
    fn stalled(&mut self, replicas: &[Replica]) -> Vec<Replica> {
        self.stalls.retain(|node, _| replicas.iter().any(|replica| replica.node == *node));
        let mut stalled = Vec::new();
        for replica in replicas {
            let (matched, looks) = self.stalls.entry(replica.node).or_default();
            let gets_on = replica.caught_up || !replica.answers || *matched != replica.matched;
            (*matched, *looks) = (replica.matched, if gets_on { 0 } else { looks.saturating_add(1) });
            if *looks == STALLED_LIMIT_TIMES {
                stalled.push(*replica);
            }
        }
        stalled
    }
}

/// Runs log compaction every second until the node stops.
pub(super) async fn run(groups: Arc<Groups>, retention: Retention, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(UPKEEP_INTERVAL_MS));
    let mut ledgers: BTreeMap<GroupId, Ledger> = BTreeMap::new();
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            _ = stopped.changed() => return,
        }
        let kept = (retention, groups.stage());
        let control = ledgers.entry(GroupId::CONTROL).or_default();
        look((GroupId::CONTROL, groups.node), &groups.control.group, control, kept).await;
        for (id, shard) in &groups.shards {
            look((*id, groups.node), &shard.group, ledgers.entry(*id).or_default(), kept).await;
        }
    }
}

async fn look<M: Machine>(
    (id, here): (GroupId, NodeId),
    group: &Group<M>,
    ledger: &mut Ledger,
    (retention, stage): (Retention, Stage),
) {
    group.snapshots().look().await;
    let written_bytes = group.counts().append_bytes;
    // This fails only if the group has stopped, which is reported elsewhere.
    if ledger.press(retention, stage, written_bytes) || ledger.is_due(group.standing(), written_bytes) {
        let _ = group.snapshot().await;
    }
    let (now, replicas) = (group.standing(), group.replicas());
    for replica in ledger.stalled(&replicas) {
        let Replica { node, matched, .. } = replica;
        let Standing { last, purged, .. } = now;
        tracing::warn!(
            group = %id, peer = node.0, matched, last, purged,
            "a replica responds but is not catching up; transferring leadership to restart its replication"
        );
        give_up(group, here).await;
    }
    let spare = ledger.spare(now, written_bytes, &replicas);
    if spare > now.purged {
        let _ = group.purge(spare).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1_048_576;

    fn replica(matched: u64, answers: bool) -> Replica {
        Replica { node: NodeId(2), matched, votes: true, lag_entries: None, answers, caught_up: false }
    }

    #[test]
    fn rows_are_flushed_when_much_was_written_whoever_wrote_it() {
        let (mut ledger, now) = (Ledger::default(), Standing { last: 1_000, ..Standing::default() });
        for (written_mib, expected) in [(0, false), (64, false), (65, true), (66, false), (129, false), (130, true)] {
            assert_eq!(ledger.is_due(now, written_mib * MIB), expected, "{written_mib} MiB");
        }
    }

    #[test]
    fn a_disk_that_fills_up_keeps_little_of_the_log() {
        let usual = Retention::default();
        let mut ledger = Ledger::default();
        assert!(!ledger.press(usual, Stage::Ample, 0));
        assert_eq!(ledger.retention, usual);
        let now = Standing { last: 1_000, ..Standing::default() };
        assert!(ledger.press(usual, Stage::Low, 5 * MIB), "it is flushed at once");
        assert!(!ledger.press(usual, Stage::Refusing, 5 * MIB), "and once alone");
        assert!(!ledger.is_due(now, 5 * MIB + PRESSED_UNFLUSHED_BYTES));
        assert!(ledger.is_due(now, 6 * MIB + PRESSED_UNFLUSHED_BYTES));
        let flushed = Standing { snapshot: 10_000, ..Standing::default() };
        assert_eq!(ledger.spare(flushed, 7 * MIB, &[]), 10_000 - PRESSED_NEAR_ENTRIES);
        assert!(!ledger.press(usual, Stage::Ample, 7 * MIB));
        assert_eq!(ledger.spare(flushed, 7 * MIB, &[]), 10_000 - usual.near_entries);
    }

    #[test]
    fn what_many_short_lives_left_in_the_log_is_flushed_once_after_a_start() {
        for (last, expected) in [(15_000, false), (15_001, true)] {
            let mut ledger = Ledger::default();
            assert!(!ledger.is_due(Standing::default(), 0), "the log was not read yet");
            let now = Standing { last, purged: 5_000, ..Standing::default() };
            assert_eq!([ledger.is_due(now, 0), ledger.is_due(now, 0)], [expected, false], "{last}");
        }
    }

    #[test]
    fn the_log_stays_for_a_replica_that_lacks_it_and_not_for_ever() {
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
            let mut ledger = Ledger::default();
            let mut spare = 0;
            for flush in 0..=10 {
                let now = Standing { snapshot: flush * 1_000, ..Standing::default() };
                spare = ledger.spare(now, flush * 100 * MIB, replicas);
            }
            assert_eq!(spare, expected, "{what}");
        }
        let mut ledger = Ledger::default();
        let mut seen = Vec::new();
        for flush in 0..=400 {
            let now = Standing { snapshot: flush * 1_000, ..Standing::default() };
            let spare = [true, false].map(|answers| ledger.spare(now, flush * 100 * MIB, &[replica(2_000, answers)]));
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
        assert!(ledger.flushes.len() < 200, "{}", ledger.flushes.len());
    }

    #[test]
    fn a_replica_that_answers_and_gets_no_further_is_told_once() {
        let mut ledger = Ledger::default();
        let mut told = |replica: Replica, times: u32| -> Vec<u32> {
            (1..=times).filter(|_| !ledger.stalled(&[replica]).is_empty()).collect()
        };
        assert_eq!(told(replica(5, true), 100), [STALLED_LIMIT_TIMES + 1], "the first look is the first that sees it");
        assert!(told(replica(6, true), STALLED_LIMIT_TIMES).is_empty());
        assert!(told(replica(6, false), 100).is_empty(), "one that is gone is no news");
        assert!(told(Replica { caught_up: true, ..replica(6, true) }, 100).is_empty());
        assert_eq!(told(replica(6, true), 100), [STALLED_LIMIT_TIMES]);
    }
}
