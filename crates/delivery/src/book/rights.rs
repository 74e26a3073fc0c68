//! Applies permissions to lanes: a denied lane starts no attempts, and denied deliveries are retried when permissions
//! change.

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{Owed as OwedRow, Why};
use bascule_targets::attempted::Scope;
use bascule_targets::code::Code;

use crate::book::Book;
use crate::book::track::{Standing, Track};
use crate::limits::RIGHTS_LOOK_MS;
use crate::pacing::Owed;

impl Book {
    /// Sets whether deliveries to a target are allowed, or why not. Returns true if that changed. A denied lane starts
    /// no attempts.
    pub fn permit(&mut self, uid: Uid, permitted: Result<(), String>) -> bool {
        let Some(track) = self.tracks.get_mut(&uid).filter(|track| !track.gone) else { return false };
        let before = track.forbidden.is_some();
        track.forbidden = permitted.err();
        track.forbidden.is_some() != before
    }

    /// Makes a target's denied deliveries due again after its permissions changed.
    pub fn rights_moved(&mut self, uid: Uid, now: Millis) {
        if let Some(track) = self.tracks.get_mut(&uid) {
            track.rights_moved(now);
        }
    }

    /// Returns when a denied reference is due: immediately if permissions have changed since the denial.
    #[must_use]
    pub fn refused_until(&self, target: Uid, due: Millis) -> Millis {
        self.tracks.get(&target).map_or(due, |track| track.refused_until(due))
    }
}

impl Track {
    /// Whether the stored detach reason is out of date. It must be "forbidden" once a denied lane has pending
    /// deliveries, and only until the denial ends.
    pub(super) fn is_misspoken(&self) -> bool {
        match self.standing {
            Standing::Attached => self.forbidden.is_some() && !self.held.is_empty(),
            _ => self.forbidden.is_some() != (self.told == Some(Why::Forbidden)),
        }
    }

    /// Returns when the next attempt may start, or `None` if the lane is idle or blocked.
    pub(super) fn starts_at(&self, now: Millis) -> Option<Millis> {
        if self.forbidden.is_some() { None } else { self.lane.wake_at(now) }
    }

    /// Records that a policy denied an attempt. If only this delivery was denied, it is parked as `row`.
    pub(super) fn refuse(&mut self, scope: Scope, message: String, row: OwedRow) {
        match scope {
            // The whole lane will be detached, including this delivery.
            Scope::Lane => self.forbidden = Some(message),
            Scope::Single => {
                self.last_refusal = Some(message);
                let fault = Code::NoPermissions.word().to_owned();
                self.parks.insert(Sequence(row.sequence), OwedRow { fault, ..row });
            }
        }
    }

    /// Returns why a policy denies this delivery, if one does.
    pub(super) fn refusal(&self, owed: &Owed) -> Option<&str> {
        let alone = || self.last_refusal.as_deref().unwrap_or("no policy allows its event");
        self.forbidden.as_deref().or_else(|| owed.refused.then(alone))
    }

    /// Makes denied deliveries due again, whether they are in memory or only on disk.
    fn rights_moved(&mut self, now: Millis) {
        self.rights_at = now;
        self.lane.hurry(now);
        if let Some(due) = self.rest_due {
            self.rest_due = Some(due.min(now));
        }
    }

    /// Returns the due time of a reference that was denied [`RIGHTS_LOOK_MS`] before `due`.
    fn refused_until(&self, due: Millis) -> Millis {
        if due <= self.rights_at.plus(RIGHTS_LOOK_MS) { due.min(self.rights_at) } else { due }
    }
}
