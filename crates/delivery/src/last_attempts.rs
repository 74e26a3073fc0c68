//! Remembers each target's newest success and failure on this node, for `delivery describe`.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_routing::view::View;
use bascule_statemachine::ports::query::LastAttempts;
use bascule_targets::outcome::AttemptOutcome;

use crate::limits::ERROR_MESSAGE_LIMIT_CHARS;

/// One entry per target, in memory only.
#[derive(Default)]
pub(crate) struct AttemptTracker(Mutex<BTreeMap<Uid, LastAttempts>>);

impl AttemptTracker {
    pub(crate) fn record(&self, target: Uid, attempted: &AttemptOutcome, now: Millis) {
        match attempted {
            AttemptOutcome::Accepted | AttemptOutcome::Settled => {
                self.0.lock().entry(target).or_default().succeeded_ms = now.0
            }
            AttemptOutcome::Failed { code, message, .. }
            | AttemptOutcome::Unreachable { code, message, .. }
            | AttemptOutcome::Refused { code, message } => {
                let error_code = code.as_str().to_owned();
                let error_message = message.chars().take(ERROR_MESSAGE_LIMIT_CHARS).collect();
                let mut targets = self.0.lock();
                let last = targets.entry(target).or_default();
                (last.failed_ms, last.error_code, last.error_message) = (now.0, error_code, error_message);
            }
            // The target was not called.
            AttemptOutcome::Postponed { .. }
            | AttemptOutcome::Forbidden { .. }
            | AttemptOutcome::Cancelled
            | AttemptOutcome::Undecryptable
            | AttemptOutcome::NoKey { .. } => {}
        }
    }

    pub(crate) fn get(&self, target: Uid) -> Option<LastAttempts> {
        self.0.lock().get(&target).cloned()
    }

    pub(crate) fn forget_deleted(&self, view: &View) {
        self.0.lock().retain(|target, _| view.lane(*target).is_some());
    }
}
