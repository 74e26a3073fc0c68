//! Remembers each target's newest success and failure on this node, for `delivery describe`.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::ports::query::LastAttempts;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::{AttemptOutcome, EventText};
use bascule_view::View;

/// One entry per target, in memory only.
#[derive(Default)]
pub struct AttemptTracker {
    targets: Mutex<BTreeMap<Uid, LastAttempts>>,
    /// When this node last began to deliver for each group.
    terms: Mutex<BTreeMap<GroupId, Millis>>,
}

impl AttemptTracker {
    pub(crate) fn begin_term(&self, group: GroupId, now: Millis) {
        self.terms.lock().insert(group, now);
    }

    /// Returns the time from which this node has made all of the group's attempts.
    pub(crate) fn known_since(&self, group: GroupId) -> Option<Millis> {
        self.terms.lock().get(&group).copied()
    }

    pub(crate) fn record(&self, target: Uid, attempted: &AttemptOutcome, now: Millis) {
        match attempted {
            AttemptOutcome::Accepted | AttemptOutcome::Settled => {
                let mut targets = self.targets.lock();
                let last = targets.entry(target).or_default();
                (last.succeeded_ms, last.failures_in_a_row, last.failing_since_ms) = (now.0, 0, 0);
            }
            AttemptOutcome::Failed { code, message, .. }
            | AttemptOutcome::Unreachable { code, message, .. }
            | AttemptOutcome::Refused { code, message } => self.failed(target, *code, message, now),
            // Otherwise an earlier error would pass for the cause. Another region reads this, so it names no key.
            AttemptOutcome::NoKey { .. } => {
                let message = EventText::from("an encryption key is unavailable".to_owned());
                self.failed(target, DeadLetterCode::InternalError, &message, now);
            }
            // The target was not called.
            AttemptOutcome::Postponed { .. }
            | AttemptOutcome::Forbidden { .. }
            | AttemptOutcome::Cancelled
            | AttemptOutcome::Undecryptable => {}
        }
    }

    fn failed(&self, target: Uid, code: DeadLetterCode, message: &EventText, now: Millis) {
        let (error_code, error_message) = (code.as_str().to_owned(), message.stored());
        let mut targets = self.targets.lock();
        let last = targets.entry(target).or_default();
        if last.failures_in_a_row == 0 || last.error_code != error_code {
            (last.failures_in_a_row, last.failing_since_ms) = (0, now.0);
        }
        (last.failed_ms, last.error_code, last.error_message) = (now.0, error_code, error_message);
        last.failures_in_a_row = last.failures_in_a_row.saturating_add(1);
    }

    pub(crate) fn set_relayed(&self, target: Uid, is_relayed: bool) {
        self.targets.lock().entry(target).or_default().is_relayed = is_relayed;
    }

    pub fn get(&self, target: Uid) -> Option<LastAttempts> {
        self.targets.lock().get(&target).cloned()
    }

    pub(crate) fn forget_deleted(&self, view: &View) {
        self.targets.lock().retain(|target, _| view.lane(*target).is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_or_another_error_ends_the_failures_in_a_row() {
        let (tracker, refused) = (AttemptTracker::default(), |code| AttemptOutcome::refused(code, "no".to_owned()));
        for (now, attempted, expected) in [
            (1, refused(DeadLetterCode::NoResource), (1, 1)),
            (2, refused(DeadLetterCode::NoResource), (2, 1)),
            (3, AttemptOutcome::Accepted, (0, 0)),
            (4, refused(DeadLetterCode::NoResource), (1, 4)),
            (5, refused(DeadLetterCode::SdkClientError), (1, 5)),
        ] {
            tracker.record(Uid(1), &attempted, Millis(now));
            assert_eq!(tracker.get(Uid(1)).map(|it| (it.failures_in_a_row, it.failing_since_ms)), Some(expected));
        }
    }
}
