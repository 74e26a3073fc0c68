//! Limits the deliveries that a crash would repeat: those in flight, or finished but not committed.
//!
//! Forwarders have a limit of their own. They need far more in flight, and the other region drops their repeats.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::name::AccountId;
use bascule_model::shares::Shares;
use bascule_model::uid::{Sequence, Uid};

use crate::delivery_state::in_flight::InFlightCommand;
use crate::delivery_state::lane_state::LaneState;
use crate::delivery_state::{AttemptStart, GroupDeliveryState};
use crate::limits::{FORWARDER_SHARE_ATTEMPTS, FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES, LANE_SHARE_ATTEMPTS};

/// The unconfirmed deliveries of a group's forwarders.
#[derive(Debug, Default)]
pub(super) struct Forwarded {
    pub(super) open: BTreeSet<(Uid, Sequence)>,
    /// Those whose outcome or dead letter is not committed.
    pub(super) ended: BTreeSet<(Uid, Sequence)>,
}

/// The attempts in flight of each account.
#[derive(Debug)]
pub(super) struct OpenByAccount {
    capacity: usize,
    counts: BTreeMap<AccountId, u64>,
    /// A target can get another owner while it has attempts in flight.
    owners: BTreeMap<(Uid, Sequence), AccountId>,
    /// `None` below half of the capacity, where no account can touch another's part.
    shares: Option<Shares>,
}

impl OpenByAccount {
    pub(super) const fn new(capacity: usize) -> Self {
        Self { capacity, counts: BTreeMap::new(), owners: BTreeMap::new(), shares: None }
    }

    pub(super) fn add(&mut self, start: AttemptStart, account: AccountId) {
        self.remove(start);
        self.owners.insert((start.target, start.sequence), account);
        *self.counts.entry(account).or_default() += 1;
        self.update_shares();
    }

    fn remove(&mut self, start: AttemptStart) {
        let Some(account) = self.owners.remove(&(start.target, start.sequence)) else { return };
        if let Some(count) = self.counts.remove(&account).filter(|count| *count > 1) {
            self.counts.insert(account, count - 1);
        }
        self.update_shares();
    }

    fn update_shares(&mut self) {
        let is_busy = self.owners.len() >= self.capacity / 2;
        self.shares = is_busy.then(|| Shares::holding(self.capacity as u64, self.counts.clone()));
    }

    fn has_room(&self, (account, accounts): (AccountId, usize)) -> bool {
        let held = self.counts.get(&account).copied().unwrap_or_default();
        self.shares.as_ref().is_none_or(|shares| held < shares.limit_of(account, accounts))
    }
}

/// How many more deliveries may become unconfirmed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Capacity {
    others: usize,
    forwarders: usize,
}

impl Capacity {
    /// Returns the capacity that applies to a lane.
    pub(super) const fn of(self, lane_state: &LaneState) -> usize {
        if lane_state.target.limits.is_forwarder { self.forwarders } else { self.others }
    }

    /// Returns the part that cancelled or expired deliveries may take in one step. They come before the attempts, so a
    /// large backlog would otherwise take all that each commit frees, and stop the other lanes.
    pub(super) const fn without_attempts(self) -> Self {
        Self { others: self.others - self.others / 4, forwarders: self.forwarders - self.forwarders / 4 }
    }

    pub(super) const fn take_one(&mut self, lane_state: &LaneState) {
        let left = if lane_state.target.limits.is_forwarder { &mut self.forwarders } else { &mut self.others };
        *left = left.saturating_sub(1);
    }
}

impl GroupDeliveryState {
    /// Returns how many deliveries a crash could repeat, without those of forwarders.
    #[must_use]
    pub fn unconfirmed(&self) -> usize {
        let sent: usize = self.sent.iter().map(InFlightCommand::unconfirmed).sum();
        self.open + (self.ended.len() + self.dead.len() + sent).saturating_sub(self.forwarded.ended.len())
    }

    pub(super) fn capacity(&self) -> Capacity {
        let forwarded = self.forwarded.open.len() + self.forwarded.ended.len();
        Capacity {
            others: self.unconfirmed_limit.saturating_sub(self.unconfirmed()),
            forwarders: FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES.saturating_sub(forwarded),
        }
    }

    /// Whether the lane may have one more attempt in flight. Slow lanes share half of the capacity, which leaves the
    /// rest for other lanes, and many of them only their account's share. Uncommitted outcomes clear with the next
    /// commit, so they do not count here.
    pub(super) fn is_within_share(&self, lane_state: &LaneState) -> bool {
        let (open, limit, share) = if lane_state.target.limits.is_forwarder {
            (self.forwarded.open.len(), FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES, FORWARDER_SHARE_ATTEMPTS)
        } else if lane_state.lane.all_events_fail() {
            // Many targets that never answer must not use up the capacity together.
            (self.open, self.unconfirmed_limit / 2, 1)
        } else {
            (self.open, self.unconfirmed_limit, LANE_SHARE_ATTEMPTS)
        };
        let limits = &lane_state.target.limits;
        let by_account = if limits.is_forwarder { &self.forwarded_by_account } else { &self.open_by_account };
        let has_room = |owner| by_account.has_room(owner);
        open < limit / 2 || (lane_state.lane.open() < share && limits.owner.is_none_or(has_room))
    }

    /// Records that an attempt is no longer in flight.
    pub(super) fn close(&mut self, start: AttemptStart) {
        if self.forwarded.open.remove(&(start.target, start.sequence)) {
            self.forwarded_by_account.remove(start);
        } else {
            self.open = self.open.saturating_sub(1);
            self.open_by_account.remove(start);
        }
    }
}
