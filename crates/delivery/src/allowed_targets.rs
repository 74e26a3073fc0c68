//! Remembers which targets may receive every event, so that not each attempt evaluates policies.

use std::collections::HashSet;

use parking_lot::Mutex;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::authorizer::target_authz::DeliveryPermission;

/// The targets that were allowed in one view and one second of the wall clock, on which conditions can depend.
#[derive(Default)]
pub(crate) struct AllowedTargets(Mutex<((ControlIndex, u64), HashSet<Uid>)>);

impl AllowedTargets {
    /// Returns the target's permission in the view at `index`. Calls `decide` unless it is known to be allowed.
    pub(crate) fn permission(
        &self,
        target: Uid,
        (index, now): (ControlIndex, Millis),
        decide: impl FnOnce() -> DeliveryPermission,
    ) -> DeliveryPermission {
        let asked = (index, now.0 / 1_000);
        {
            let (valid, targets) = &*self.0.lock();
            if *valid == asked && targets.contains(&target) {
                return DeliveryPermission::AllEvents;
            }
        }
        let permission = decide();
        if permission == DeliveryPermission::AllEvents {
            let (valid, targets) = &mut *self.0.lock();
            if *valid != asked {
                *valid = asked;
                targets.clear();
            }
            targets.insert(target);
        }
        permission
    }
}

#[cfg(test)]
mod tests {
    use super::DeliveryPermission::{AllEvents, PerEvent};
    use super::*;

    #[test]
    fn permission_is_reused_only_for_the_same_target_view_and_second() {
        let allowed = AllowedTargets::default();
        for (target, index, ms, decided, expected) in [
            (1, 5, 7_000, PerEvent, PerEvent),
            (1, 5, 7_000, AllEvents, AllEvents),
            (1, 5, 7_999, PerEvent, AllEvents),
            (2, 5, 7_999, PerEvent, PerEvent),
            (1, 5, 8_000, PerEvent, PerEvent),
            (1, 5, 6_999, PerEvent, PerEvent),
            (2, 6, 7_000, AllEvents, AllEvents),
            (1, 6, 7_000, PerEvent, PerEvent),
        ] {
            let found = allowed.permission(Uid(target), (ControlIndex(index), Millis(ms)), || decided);
            assert_eq!(found, expected, "target {target}, view {index}, at {ms}");
        }
    }
}
