//! A group's lanes, indexed by when they need attention, so that a step visits only those with work.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};

use crate::delivery_state::items::LaneTarget;
use crate::delivery_state::lane_state::LaneState;

#[derive(Debug)]
struct Lane {
    state: LaneState,
    /// Its entry in `timers`.
    timer: Option<Millis>,
}

/// The lanes by target. A lane becomes active when it is changed or its timer expires.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    all: BTreeMap<Uid, Box<Lane>>,
    // INVARIANT DL-5: a lane that is not active has no work before its timer.
    active: BTreeSet<Uid>,
    timers: BTreeSet<(Millis, Uid)>,
}

impl Lanes {
    pub(super) fn get(&self, uid: &Uid) -> Option<&LaneState> {
        self.all.get(uid).map(|lane| &lane.state)
    }

    pub(super) fn get_mut(&mut self, uid: &Uid) -> Option<&mut LaneState> {
        let lane = self.all.get_mut(uid)?;
        self.active.insert(*uid);
        Some(&mut lane.state)
    }

    pub(super) fn get_or_create(&mut self, target: LaneTarget) -> &mut LaneState {
        self.active.insert(target.uid);
        let create = || Box::new(Lane { state: LaneState::new(target), timer: None });
        &mut self.all.entry(target.uid).or_insert_with(create).state
    }

    /// Records that a delivery's outcome is committed, which gives its lane no work.
    pub(super) fn settled(&mut self, uid: Uid, sequence: Sequence) {
        if let Some(lane) = self.all.get_mut(&uid) {
            lane.state.settling.remove(&sequence);
        }
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &LaneState> {
        self.all.values().map(|lane| &lane.state)
    }

    /// Visits all lanes without activating them, to build commands. Changes must not affect [`LaneState::work_at`].
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut LaneState> {
        self.all.values_mut().map(|lane| &mut lane.state)
    }

    pub(super) fn drop_idle(&mut self, now: Millis) {
        self.all.retain(|uid, lane| {
            if !lane.state.is_idle(now) {
                return true;
            }
            self.active.remove(uid);
            if let Some(at) = lane.timer {
                self.timers.remove(&(at, *uid));
            }
            false
        });
    }

    /// Returns the active lanes, starting at `first` and wrapping around.
    pub(super) fn active_from(&self, first: Uid) -> impl Iterator<Item = &LaneState> {
        self.active.range(first..).chain(self.active.range(..first)).filter_map(|uid| self.get(uid))
    }

    /// Calls `visit` for each lane that may have work at `now`.
    pub(super) fn for_each_due(&mut self, now: Millis, mut visit: impl FnMut(&mut LaneState)) {
        self.activate_due(now);
        for uid in &self.active {
            if let Some(lane) = self.all.get_mut(uid) {
                visit(&mut lane.state);
            }
        }
    }

    pub(super) fn activate_due(&mut self, now: Millis) {
        while self.next_timer().is_some_and(|at| at <= now)
            && let Some((_, uid)) = self.timers.pop_first()
        {
            self.active.insert(uid);
        }
    }

    /// Deactivates the lanes that have no work at `now`, and sets their timers.
    pub(super) fn deactivate_waiting(&mut self, now: Millis) {
        self.active.retain(|uid| {
            let Some(lane) = self.all.get_mut(uid) else { return false };
            if let Some(at) = lane.timer.take() {
                self.timers.remove(&(at, *uid));
            }
            let Some(at) = lane.state.work_at(now) else { return false };
            if at > now {
                lane.timer = Some(at);
                self.timers.insert((at, *uid));
            }
            at <= now
        });
    }

    pub(super) fn next_timer(&self) -> Option<Millis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Returns a lane that violates DL-5.
    #[cfg(test)]
    pub(super) fn overlooked(&self, now: Millis) -> Option<&LaneState> {
        let is_timed = |uid: Uid, at: Millis| self.timers.iter().any(|timer| timer.1 == uid && timer.0 <= at.max(now));
        let mut inactive = self.values().filter(|lane| !self.active.contains(&lane.target.uid));
        inactive.find(|lane| lane.work_at(now).is_some_and(|at| !is_timed(lane.target.uid, at)))
    }
}
