//! Rechecks lanes' permissions after view changes, at a limited rate, and also periodically.

use std::collections::BTreeMap;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::rights::invoking::{Footing, Leave};
use bascule_routing::view::View;
use bascule_targets::rights;

use crate::limits::{RIGHTS_LOOK_LEAST_MS, RIGHTS_LOOK_MS};

/// A dispatcher's record of its permission checks.
#[derive(Default)]
pub(crate) struct Rights {
    index: ControlIndex,
    looked: Option<Millis>,
    /// When all lanes were last checked, regardless of changes.
    looked_at_all: Millis,
    footings: BTreeMap<Uid, Footing>,
}

/// The result of rechecking one lane.
pub(crate) struct News {
    pub(crate) target: Uid,
    /// Which deliveries are allowed.
    pub(crate) leave: Leave,
    /// Whether an input of the decision changed, so that individual denials must be rechecked too.
    pub(crate) moved: bool,
}

impl Rights {
    /// Whether a view later than `index` has been checked, which makes denials from `index` stale.
    pub(crate) fn is_past(&self, index: ControlIndex) -> bool {
        index < self.index
    }

    /// Returns when the next check is due, given the current view's index.
    pub(crate) fn due(&self, index: ControlIndex) -> Millis {
        let Some(looked) = self.looked else { return Millis(0) };
        let all = self.looked_at_all.plus(RIGHTS_LOOK_MS);
        if index != self.index { looked.plus(RIGHTS_LOOK_LEAST_MS).min(all) } else { all }
    }

    /// Rechecks lanes if a check is due. After a view change, only affected lanes are checked. `now` is group time, and
    /// `wall` is the time for policy conditions.
    pub(crate) fn look(&mut self, view: &View, lanes: &[Uid], now: Millis, wall: Millis) -> Vec<News> {
        if now < self.due(view.index) {
            return Vec::new();
        }
        let all = now >= self.looked_at_all.plus(RIGHTS_LOOK_MS);
        let mut footings = BTreeMap::new();
        let mut news = Vec::new();
        for uid in lanes {
            // Deliveries to deleted targets are cancelled regardless of permissions.
            let Some(lane) = view.lane(*uid) else { continue };
            let Some(rule) = view.rule(lane.rule) else { continue };
            let known = self.footings.remove(uid).filter(|known| known.holds(view, rule, lane));
            let moved = known.is_none();
            if moved || all {
                news.push(News { target: *uid, leave: rights::leave(view, lane, wall), moved });
            }
            footings.insert(*uid, known.unwrap_or_else(|| Footing::of(view, rule, lane)));
        }
        if all {
            self.looked_at_all = now;
        }
        (self.index, self.looked, self.footings) = (view.index, Some(now), footings);
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_looked_at_soon_and_everything_now_and_then() {
        let view = |index| View::of(ControlIndex(index), bascule_statemachine::control::state::State::default());
        let mut rights = Rights::default();
        assert_eq!(rights.due(ControlIndex(1)), Millis(0));
        rights.look(&view(1), &[], Millis(20_000), Millis(0));
        assert_eq!(rights.due(ControlIndex(1)), Millis(30_000));
        assert_eq!(rights.due(ControlIndex(2)), Millis(20_250));
        assert!(rights.look(&view(2), &[], Millis(20_249), Millis(0)).is_empty() && rights.is_past(ControlIndex(0)));
        assert!(!rights.is_past(ControlIndex(1)), "too early, so that it was not looked at");
        // All lanes are checked every ten seconds, however often the view changes.
        for (index, at) in (2..).zip((20_250..30_000).step_by(250)) {
            rights.look(&view(index), &[], Millis(at), Millis(0));
            assert!(rights.is_past(ControlIndex(index - 1)));
        }
        assert_eq!(rights.due(ControlIndex(99)), Millis(30_000));
    }
}
