//! Finds the lanes that have held back the watermark for too long.
//!
//! A full window stops the deliveries of all accounts. So an account that has used up its share gets less time.
//!
//! The dispatcher detaches such a lane, as it does a lane that is paused or lacks permission. A detach scans the events
//! that are not loaded yet. While these are many, the lane only parks its deliveries.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::name::AccountId;
use bascule_model::shares::Shares;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;

use crate::delivery_state::GroupDeliveryState;
use crate::limits::{LANE_BEHIND_LIMIT_MS, LANE_BEYOND_SHARE_LIMIT_MS, WINDOW_LIMIT_DELIVERIES, WINDOW_LIMIT_EVENTS};

impl GroupDeliveryState {
    pub(super) fn lagging_targets(&self, now: Millis) -> BTreeSet<Uid> {
        let behind = |limit_ms| {
            let old = self.window.values().take_while(move |event| now.since(event.since) > limit_ms);
            old.flat_map(|event| event.outstanding.iter().copied())
        };
        let mut lagging: BTreeSet<Uid> = behind(LANE_BEHIND_LIMIT_MS).collect();
        let is_half_full =
            self.window.len() > WINDOW_LIMIT_EVENTS / 2 || self.outstanding > WINDOW_LIMIT_DELIVERIES / 2;
        if is_half_full && behind(LANE_BEYOND_SHARE_LIMIT_MS).next().is_some_and(|target| self.owner(target).is_some())
        {
            let shares = self.window_shares();
            let is_used_up =
                |(account, count)| shares.iter().any(|it| it.held_by(account) >= it.limit_of(account, count));
            let slow: BTreeSet<Uid> = behind(LANE_BEYOND_SHARE_LIMIT_MS).collect();
            lagging.extend(slow.into_iter().filter(|target| self.owner(*target).is_some_and(is_used_up)));
        }
        lagging
    }

    /// `None` in a cluster with one account.
    fn owner(&self, target: Uid) -> Option<(AccountId, usize)> {
        self.lane_states.get(&target)?.target.limits.owner
    }

    /// What the accounts hold of the window's events, and of its deliveries.
    fn window_shares(&self) -> [Shares; 2] {
        let (mut events, mut deliveries) = (BTreeMap::new(), BTreeMap::new());
        for event in self.window.values() {
            let mut counted = BTreeSet::new();
            for (account, _) in event.outstanding.iter().filter_map(|target| self.owner(*target)) {
                *events.entry(account).or_default() += u64::from(counted.insert(account));
                *deliveries.entry(account).or_default() += 1;
            }
        }
        [
            Shares::holding(WINDOW_LIMIT_EVENTS as u64, events),
            Shares::holding(WINDOW_LIMIT_DELIVERIES as u64, deliveries),
        ]
    }
}
