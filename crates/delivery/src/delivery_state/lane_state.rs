//! The in-memory state of one lane: its loaded deliveries, and the references to read or write. A reference is a stored
//! row that records one pending delivery.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{Detach, DetachReason, ParkedDelivery as OwedRow};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::DeliveryScope;

use crate::delivery_state::items::LaneTarget;
use crate::limits::{
    CHECKPOINT_INTERVAL_MS, FORWARDER_WINDOW_LIMIT_EVENTS, LANE_ATTACH_LIMIT_DELIVERIES, LANE_BEHIND_LIMIT_EVENTS,
    LANE_HELD_LIMIT_DELIVERIES, LANE_REFS_LIMIT_DELIVERIES, REFS_AGE_CHECK_MS, REFS_AHEAD_MS, REFS_CHUNK_ROWS,
    REFS_RESCAN_MIN_MS, REFS_RESCAN_MS_PER_HUNDRED,
};
use crate::pacing::{LanePacer, PendingDelivery};

/// Whether a lane is attached to the watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttachState {
    /// The lane's deliveries hold back the watermark.
    Attached,
    /// A detach command is in flight.
    Detaching,
    /// The lane's deliveries are stored as references. Each new event gets a reference automatically.
    Detached,
    /// An attach command is in flight.
    Attaching,
}

/// How a delivery in memory is tracked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeliverySource {
    /// The delivery holds back the watermark.
    Window,
    /// The delivery holds back the watermark until its park command commits.
    Parking,
    /// The delivery is stored as a reference.
    Reference,
}

#[derive(Debug)]
pub(super) struct LaneState {
    pub(super) target: LaneTarget,
    pub(super) lane: LanePacer,
    pub(super) attach_state: AttachState,
    /// Whether the lane was found to be behind, and has not been detached since.
    pub(super) awaits_detach: bool,
    /// Whether the target was deleted, so that its pending deliveries must be cancelled.
    pub(super) gone: bool,
    pub(super) held: BTreeMap<Sequence, DeliverySource>,
    /// Finished deliveries whose outcome is not committed yet. Their references must not be loaded again.
    pub(super) settling: BTreeSet<Sequence>,
    /// Number of deliveries in memory that have a reference.
    pub(super) references: usize,
    /// Where to continue reading references, or `None` if there is nothing to read.
    pub(super) reading: Option<Sequence>,
    /// The sequence number of the last reference that this lane loaded or stored.
    pub(super) seen: Sequence,
    /// The earliest due time among the references that were skipped because they are not due soon.
    pub(super) rest_due: Option<Millis>,
    /// The earliest time for the next scan. Scans are spaced out because each one rereads all skipped references.
    rest_from: Millis,
    passed: u64,
    /// When to next check the age of references that are not in memory.
    age_from: Millis,
    /// Deliveries to park, with the row to write for each.
    pub(super) parks: BTreeMap<Sequence, OwedRow>,
    pub(super) why: DetachReason,
    /// The stored detach reason, or `None` if the lane is stored as attached.
    pub(super) stored_reason: Option<DetachReason>,
    /// Why all deliveries are currently denied, if they are.
    pub(super) forbidden: Option<String>,
    /// The reason for the last denial of a single delivery.
    pub(super) last_refusal: Option<String>,
    /// When permissions last changed.
    pub(super) permissions_changed_at: Millis,
    pub(super) last_failure: Option<(DeadLetterCode, String)>,
}

impl LaneState {
    pub(super) fn new(target: LaneTarget) -> Self {
        Self {
            target,
            lane: LanePacer::new(target.limits),
            attach_state: AttachState::Attached,
            awaits_detach: false,
            gone: false,
            held: BTreeMap::new(),
            settling: BTreeSet::new(),
            references: 0,
            reading: None,
            seen: Sequence(0),
            rest_due: None,
            rest_from: Millis(0),
            passed: 0,
            age_from: Millis(0),
            parks: BTreeMap::new(),
            why: DetachReason::Slow,
            stored_reason: None,
            forbidden: None,
            last_refusal: None,
            permissions_changed_at: Millis(0),
            last_failure: None,
        }
    }

    pub(super) fn retarget(&mut self, target: LaneTarget) {
        if self.target != target {
            self.target = target;
            self.lane.limit(target.limits);
        }
    }

    /// Marks the target as deleted, so that all its pending deliveries are loaded and cancelled, due or not.
    pub(super) fn abandon(&mut self) {
        if !self.gone {
            self.gone = true;
            self.forbidden = None;
            self.reading = Some(Sequence(0));
            self.rest_due = None;
        }
    }

    /// Returns the deliveries that hold back the watermark and are not being parked.
    pub(super) fn in_window(&self) -> impl Iterator<Item = Sequence> + '_ {
        self.held.iter().filter(|(_, is)| **is == DeliverySource::Window).map(|(sequence, _)| *sequence)
    }

    /// Whether the lane should be detached. After a lost reply, a lane may be detached in memory but not in the rows;
    /// detaching it again is harmless. `window` is the number of events that all lanes hold back.
    pub(super) fn is_behind(&self, late: &BTreeSet<Uid>, window: usize) -> bool {
        let settled = matches!(self.attach_state, AttachState::Attached | AttachState::Detached) && !self.gone;
        let mut following = self.in_window();
        let late = (self.awaits_detach || late.contains(&self.target.uid)) && following.next().is_some();
        let paused = self.target.limits.paused && self.attach_state == AttachState::Attached && !self.held.is_empty();
        let has_too_many = if self.target.limits.is_forwarder {
            window > FORWARDER_WINDOW_LIMIT_EVENTS && self.in_window().next().is_some()
        } else {
            self.in_window().count() > LANE_BEHIND_LIMIT_EVENTS
        };
        settled && (late || paused || self.is_reason_stale() || has_too_many)
    }

    /// Has the deliveries that hold back the watermark parked, now and with each later proposal.
    pub(super) fn park_until_detached(&mut self) {
        self.awaits_detach = true;
        for sequence in self.in_window().collect::<Vec<_>>() {
            self.parks.entry(sequence).or_insert_with(|| OwedRow { sequence: sequence.0, ..OwedRow::default() });
        }
    }

    /// Returns the current reason for detaching the lane.
    pub(super) fn reason(&self, now: Millis) -> DetachReason {
        match self.forbidden {
            Some(_) => DetachReason::Forbidden,
            // A lane that is delivering counts as slow, regardless of earlier failures.
            None if self.lane.is_flowing(now) => DetachReason::Slow,
            None => self.why,
        }
    }

    /// Whether a detached lane keeps up again.
    pub(super) fn keeps_up(&self, now: Millis) -> bool {
        // A busy forwarder always has many events in flight. They are not a backlog.
        let in_flight = if self.target.limits.is_forwarder { self.lane.open() } else { 0 };
        let most = LANE_ATTACH_LIMIT_DELIVERIES + in_flight.min(FORWARDER_WINDOW_LIMIT_EVENTS / 2);
        let caught_up = self.reading.is_none() && self.references <= most;
        let idle_and_gone = self.gone && self.held.is_empty() && self.settling.is_empty();
        let is_held = self.gone || self.forbidden.is_some() || self.target.limits.paused;
        self.attach_state == AttachState::Detached
            && caught_up
            && (idle_and_gone || (!is_held && self.lane.is_flowing(now)))
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.parks.is_empty() || self.attach_state == AttachState::Detached && self.reading.is_none()
    }

    /// Whether this state can be dropped without losing information.
    pub(super) fn is_idle(&self, now: Millis) -> bool {
        let nothing = self.held.is_empty() && self.parks.is_empty() && self.settling.is_empty();
        let unread = self.reading.is_some() || self.rest_due.is_some();
        nothing && !unread && self.attach_state == AttachState::Attached && (self.gone || self.lane.is_at_rest(now))
    }

    /// Returns when the lane next has something to start, read, cancel or expire, unless it is changed before.
    pub(super) fn work_at(&self, now: Millis) -> Option<Millis> {
        if self.gone || (self.reading.is_some() && self.has_capacity()) {
            return Some(now);
        }
        [self.starts_at(now), self.lane.expires_at(), self.rescan_at(), self.age_at()].into_iter().flatten().min()
    }

    /// Returns when to reread skipped references, or `None` if there are none or the lane is full.
    pub(super) fn rescan_at(&self) -> Option<Millis> {
        self.rest_due.filter(|_| self.has_capacity()).map(|due| due.max(self.rest_from))
    }

    /// Returns when to check the age of references that are not in memory, if there are any.
    pub(super) fn age_at(&self) -> Option<Millis> {
        let rest = self.reading.is_some() || self.rest_due.is_some();
        // After a pause even the oldest event has its full time again, so nothing expires before then.
        let earliest = self.lane.expiry_of(Millis(0))?;
        (rest && !self.gone && self.lane.held() < LANE_HELD_LIMIT_DELIVERIES / 2).then(|| self.age_from.max(earliest))
    }

    /// Loads expired references, oldest first. `more` is true if others may follow.
    pub(super) fn load_aged(&mut self, rows: &[PendingDelivery], more: bool, now: Millis) {
        for pending in rows {
            let known = self.held.contains_key(&pending.sequence) || self.settling.contains(&pending.sequence);
            if !known && self.lane.accept(*pending).is_ok() {
                self.held.insert(pending.sequence, DeliverySource::Reference);
                self.references += 1;
            }
        }
        self.age_from = now.plus(if more { CHECKPOINT_INTERVAL_MS } else { REFS_AGE_CHECK_MS });
    }

    fn has_capacity(&self) -> bool {
        let room = if self.reads_ahead() { REFS_CHUNK_ROWS } else { LANE_REFS_LIMIT_DELIVERIES / 2 };
        self.references + room <= self.references_limit()
    }

    /// Whether the lane sends batches. They are only full if there is a reference for each attempt that may be in
    /// flight.
    const fn reads_ahead(&self) -> bool {
        self.target.limits.is_forwarder || self.target.limits.batch > 1
    }

    /// Returns how many references may be loaded.
    fn references_limit(&self) -> usize {
        if self.reads_ahead() {
            self.lane.open_limit().max(LANE_REFS_LIMIT_DELIVERIES) + REFS_CHUNK_ROWS
        } else {
            LANE_REFS_LIMIT_DELIVERIES
        }
    }

    /// Returns how many more references may be loaded.
    pub(super) fn reference_room(&self) -> usize {
        self.references_limit().saturating_sub(self.references)
    }

    /// Returns the sequence number from which to read references now, if any.
    pub(super) fn wants(&mut self, now: Millis) -> Option<Sequence> {
        if !self.has_capacity() {
            return None;
        }
        if self.reading.is_none() && self.rescan_at().is_some_and(|at| at <= now) {
            self.reading = Some(Sequence(0));
            self.rest_due = None;
        }
        self.reading
    }

    /// Loads references up to the lane's capacity, skipping those that are not due soon.
    pub(super) fn load(&mut self, rows: &[PendingDelivery], next: Option<Sequence>, now: Millis) {
        for pending in rows {
            if self.held.contains_key(&pending.sequence) || self.settling.contains(&pending.sequence) {
                self.seen = self.seen.max(pending.sequence);
                continue;
            }
            if !self.should_load(pending.due, now) {
                self.skip(pending.due);
            } else if self.references < self.references_limit() && self.lane.accept(*pending).is_ok() {
                self.held.insert(pending.sequence, DeliverySource::Reference);
                self.references += 1;
            } else {
                self.reading = Some(pending.sequence);
                return;
            }
            self.seen = self.seen.max(pending.sequence);
        }
        self.reading = next;
        if next.is_none() {
            let rest_ms = (self.passed * REFS_RESCAN_MS_PER_HUNDRED / 100).max(REFS_RESCAN_MIN_MS);
            self.rest_from = now.plus(rest_ms);
            self.passed = 0;
        }
    }

    /// Whether a reference that is due at `due` should be loaded now.
    pub(super) fn should_load(&self, due: Millis, now: Millis) -> bool {
        self.gone || due <= now.plus(REFS_AHEAD_MS)
    }

    fn skip(&mut self, due: Millis) {
        self.passed += 1;
        self.rest_due = Some(self.rest_due.map_or(due, |before| before.min(due)));
    }

    /// Evicts references over the limit, latest due time first. They are reloaded when due.
    pub(super) fn evict_excess(&mut self) {
        let over = self.references.saturating_sub(self.references_limit());
        if over == 0 {
            return;
        }
        let last = self.lane.waiting_last_first().filter(|pending| {
            self.held.get(&pending.sequence) == Some(&DeliverySource::Reference)
                && !self.parks.contains_key(&pending.sequence)
        });
        let last: Vec<PendingDelivery> = last.take(over).copied().collect();
        for pending in last {
            self.lane.forget(pending.sequence);
            self.remove(pending.sequence);
            if self.target.limits.is_forwarder && pending.due == Millis(0) {
                // It keeps its place before the references that are still unread.
                self.reading = Some(self.reading.map_or(pending.sequence, |from| from.min(pending.sequence)));
            } else {
                self.skip(pending.due);
            }
        }
    }

    /// Evicts a reference that is not due soon, so that failing deliveries do not crowd out others.
    pub(super) fn evict_until_due(&mut self, sequence: Sequence, due: Millis, now: Millis) {
        let is_reference = self.held.get(&sequence) == Some(&DeliverySource::Reference);
        if is_reference && due > now.plus(REFS_AHEAD_MS) && self.lane.forget(sequence) {
            self.remove(sequence);
            self.skip(due);
        }
    }

    pub(super) fn remove(&mut self, sequence: Sequence) {
        self.parks.remove(&sequence);
        if self.held.remove(&sequence) == Some(DeliverySource::Reference) {
            self.references -= 1;
        }
    }

    pub(super) fn detach(
        &self,
        pending: Vec<OwedRow>,
        followed: Sequence,
        scope: DeliveryScope,
        why: DetachReason,
    ) -> Detach {
        Detach {
            target: self.target.uid.0,
            rule: self.target.rule.0,
            pending,
            followed: followed.0,
            lane: scope == DeliveryScope::Lane,
            why: why.into(),
            created_at: self.target.created_at.0,
        }
    }
}
