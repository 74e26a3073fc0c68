//! Caches authorization decisions per lane, so that publishing does not evaluate policies for every event.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;

use bascule_model::time::Millis;
use bascule_model::uid::Uid;

use crate::limits::{VERDICT_KEPT_MS, VERDICTS_LIMIT_COUNT};
use crate::rights::invoking::{Footing, Leave, SEND_MESSAGE, leave};
use crate::view::{Lane, Rule, View};

/// One cached decision per lane, valid while its inputs are unchanged.
#[derive(Default)]
pub(crate) struct Verdicts(RwLock<HashMap<Uid, Verdict>>);

struct Verdict {
    may: bool,
    footing: Footing,
    at: Millis,
}

impl Verdicts {
    /// Whether all events may be delivered to the lane's queue. The result is cached for [`VERDICT_KEPT_MS`], or until
    /// an epoch changes.
    pub(crate) fn may(&self, view: &View, rule: &Rule, lane: &Arc<Lane>, now: Millis) -> bool {
        let holds = |known: &&Verdict| known.is_fresh(now) && known.footing.holds(view, rule, lane);
        if let Some(known) = self.0.read().get(&lane.uid).filter(holds) {
            return known.may;
        }
        let may = leave(view, lane, SEND_MESSAGE, now) == Leave::Every;
        self.keep(lane.uid, Verdict { may, footing: Footing::of(view, rule, lane), at: now });
        may
    }

    fn keep(&self, lane: Uid, verdict: Verdict) {
        let mut all = self.0.write();
        // Usage is not tracked, so clear everything. Each entry costs only one decision to rebuild.
        if all.len() >= VERDICTS_LIMIT_COUNT && !all.contains_key(&lane) {
            all.clear();
        }
        all.insert(lane, verdict);
    }
}

impl Verdict {
    /// Entries expire because conditions can depend on the time. A clock that moves backwards also expires them.
    fn is_fresh(&self, now: Millis) -> bool {
        self.at <= now && now.since(self.at) < VERDICT_KEPT_MS
    }
}
