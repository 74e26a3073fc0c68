//! Keeps a lane's newest references in memory while they may overtake its oldest ones.
//!
//! This never moves a scan. The scans still pass every reference, so none can be skipped.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};

use crate::delivery_state::lane_state::LaneState;
use crate::delivery_state::{GroupDeliveryState, ReferenceRead, ScanKind};
use crate::limits::{NEWEST_INTERVAL_MS, NEWEST_LIMIT_DELIVERIES, NEWEST_RETRIES_INTERVAL_MS};
use crate::pacing::PendingDelivery;

/// The newest references of one kind.
#[derive(Debug, Default)]
pub(super) struct Newest {
    /// The references that were loaded ahead of the scan, until their attempt ends. They take none of its room.
    pub(super) loaded: BTreeSet<Sequence>,
    /// How many of them have finished since the last read.
    finished: usize,
    next_read: Millis,
}

impl Newest {
    pub(super) fn finish(&mut self, sequence: Sequence) {
        self.finished += usize::from(self.loaded.remove(&sequence));
    }
}

impl LaneState {
    const fn newest_mut(&mut self, kind: ScanKind) -> &mut Newest {
        match kind {
            ScanKind::Untried => &mut self.newest,
            ScanKind::Retries => &mut self.newest_retries,
        }
    }

    /// Returns the read of the newest references, if one is due. It needs no timer, as it only precedes a start.
    pub(super) fn wants_newest(&self, kind: ScanKind, now: Millis) -> Option<ReferenceRead> {
        let (from, newest) = match kind {
            ScanKind::Untried => (self.untried.reading.filter(|_| self.lane.is_overtaking())?, &self.newest),
            ScanKind::Retries if self.lane.are_retries_overtaking() && self.retries.has_unread() => {
                (Sequence(0), &self.newest_retries)
            }
            ScanKind::Retries => return None,
        };
        let is_due = now >= newest.next_read || newest.finished >= NEWEST_LIMIT_DELIVERIES / 4;
        let read = ReferenceRead { target: self.target.uid, kind, from, newest: true };
        (is_due && !self.gone && self.starts_at(now).is_some_and(|at| at <= now)).then_some(read)
    }

    /// Gives a reference its usual place once the scan has reached its `row`. A lasting backlog would otherwise pass it.
    pub(super) fn return_to_order(&mut self, row: &PendingDelivery) {
        if self.newest.loaded.remove(&row.sequence) {
            self.lane.set_due(row.sequence, row.due);
        }
    }

    fn load_newest(&mut self, kind: ScanKind, chosen: &[u64], rows: &[PendingDelivery], now: Millis) {
        let interval_ms = if kind == ScanKind::Untried { NEWEST_INTERVAL_MS } else { NEWEST_RETRIES_INTERVAL_MS };
        let newest = self.newest_mut(kind);
        (newest.next_read, newest.finished) = (now.plus(interval_ms), 0);
        let older: Vec<_> = newest.loaded.iter().copied().filter(|it| !chosen.contains(&it.0)).collect();
        for sequence in older {
            let Some(pending) = self.lane.waiting(sequence) else { continue };
            self.newest_mut(kind).loaded.remove(&sequence);
            let is_ahead = kind == ScanKind::Retries || self.untried.reading.is_some_and(|from| from <= sequence);
            if self.is_stored(sequence) && is_ahead {
                self.evict(&pending);
            }
        }
        for pending in rows.iter().rev() {
            if self.total_room() > 0 && !self.is_known(pending.sequence) && self.add_reference(*pending) {
                self.newest_mut(kind).loaded.insert(pending.sequence);
            }
        }
    }
}

impl GroupDeliveryState {
    /// Whether a delivery has been attempted, which its reference may not say yet.
    #[must_use]
    pub fn has_started(&self, target: Uid, sequence: Sequence) -> bool {
        self.lane_states.get(&target).is_some_and(|lane_state| {
            lane_state.is_known(sequence) && lane_state.lane.waiting(sequence).is_none_or(|it| it.attempts > 0)
        })
    }

    /// Returns the newest of a lane's retries that is not in memory, or a later event.
    #[must_use]
    pub fn last_stored_retry(&self, target: Uid) -> Option<Sequence> {
        self.lane_states.get(&target)?.retries.last
    }

    /// Replaces a lane's newest references with the `chosen` ones. `rows` has those that are not in memory, in order.
    pub fn newest(&mut self, read: ReferenceRead, chosen: &[u64], rows: &[PendingDelivery], now: Millis) {
        self.note_references(read.target, rows);
        if let Some(lane_state) = self.lane_states.get_mut(&read.target) {
            lane_state.load_newest(read.kind, chosen, rows, now);
        }
    }
}
