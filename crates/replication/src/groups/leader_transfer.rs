//! Decides when leadership may be transferred to a group's preferred leader, without I/O.

use std::collections::BTreeMap;

use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId};

use crate::limits::{HAND_OVER_PAUSE_MS, LEADER_STABLE_MS};

/// The observed leader and the last transfer attempt of each group.
#[derive(Debug, Default)]
pub(super) struct TransferThrottle(BTreeMap<GroupId, ObservedLeader>);

#[derive(Debug)]
struct ObservedLeader {
    leader: Option<NodeId>,
    since: BootMillis,
    offered: Option<(NodeId, BootMillis)>,
}

impl TransferThrottle {
    /// Records the group's current leader.
    pub(super) fn observe(&mut self, group: GroupId, leader: Option<NodeId>, now: BootMillis) {
        let seen = self.0.entry(group).or_insert(ObservedLeader { leader, since: now, offered: None });
        if seen.leader != leader {
            (seen.leader, seen.since) = (leader, now);
        }
        // The last transfer succeeded and lasted, so the next one need not wait.
        if seen.offered.is_some_and(|(to, _)| leader == Some(to)) && now.since(seen.since) >= LEADER_STABLE_MS {
            seen.offered = None;
        }
    }

    /// Whether this leader may transfer leadership now. If so, records the attempt.
    ///
    /// A new leader waits first, because the previous one may be shutting down while still appearing healthy. After a
    /// transfer that did not last, it waits longer, because each attempt delays writes.
    pub(super) fn try_transfer(&mut self, group: GroupId, to: NodeId, now: BootMillis) -> bool {
        let Some(seen) = self.0.get_mut(&group) else { return false };
        let is_new = now.since(seen.since) < LEADER_STABLE_MS;
        if is_new || seen.offered.is_some_and(|(_, at)| now.since(at) < HAND_OVER_PAUSE_MS) {
            return false;
        }
        seen.offered = Some((to, now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks twice a second while `leader` leads. Returns the times at which `ME` tries a transfer to `OTHER`.
    fn look(offers: &mut TransferThrottle, leader: NodeId, from_ms: u64, to_ms: u64) -> Vec<u64> {
        let mut offered = Vec::new();
        for now in (from_ms..to_ms).step_by(500) {
            offers.observe(GROUP, Some(leader), BootMillis(now));
            if leader == ME && offers.try_transfer(GROUP, OTHER, BootMillis(now)) {
                offered.push(now);
            }
        }
        offered
    }

    const GROUP: GroupId = GroupId(1);
    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    #[test]
    fn leadership_transfer_waits_longer_after_an_unstable_one() {
        let mut offers = TransferThrottle::default();
        assert!(!offers.try_transfer(GROUP, OTHER, BootMillis(0)), "nobody was seen to lead");
        assert_eq!(look(&mut offers, ME, 0, 20_000), [2_000, 17_000], "nobody took it");
        // The other node gives leadership back immediately, as it would with a skewed clock.
        look(&mut offers, OTHER, 20_000, 21_000);
        assert_eq!(look(&mut offers, ME, 21_000, 33_000), [32_000]);
        // Leadership by a third node does not reset the pause.
        look(&mut offers, NodeId(3), 33_000, 40_000);
        assert_eq!(look(&mut offers, ME, 40_000, 48_000), [47_000]);
        // The other node stays leader until it fails.
        look(&mut offers, OTHER, 48_000, 51_000);
        assert_eq!(look(&mut offers, ME, 51_000, 54_000), [53_000]);
    }
}
