//! The ports, target clients and limits shared by all delivery tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use bascule_authz::target_authz::acting_account;
use bascule_model::ambient::{Clock, Entropy, Spawn};
use bascule_model::target::Route;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::tables::Tables;
use bascule_targets::invokers::Invokers;
use bascule_targets::kind::Rate;
use bascule_targets::kinds;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::allowed_targets::AllowedTargets;
use crate::last_attempts::AttemptTracker;
use crate::link_rates::LinkRates;
use crate::metrics::DeliveryMetrics;
use crate::pacing::Priority;
use crate::payload_shares::PayloadShares;
use crate::rates::Rates;
use crate::relay::Relays;
use crate::retry_slots::RetrySlots;
use crate::sharing;

/// The shared delivery context of a node.
pub struct DeliveryContext {
    /// The groups' rows.
    pub tables: Arc<dyn Tables>,
    /// Proposes commands to the groups.
    pub propose: Arc<dyn Propose>,
    /// Provides the current view.
    pub view_store: Arc<ViewStore>,
    /// Encrypts and decrypts payloads.
    pub crypto: Arc<PayloadCrypto>,
    /// Puts events on buses.
    pub put: Arc<EventPublisher>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// Starts tasks.
    pub spawn: Arc<dyn Spawn>,
    pub(crate) invokers: Invokers,
    pub(crate) relays: Relays,
    /// Rate limits of targets, shared by all lanes and groups on this node.
    pub(crate) rates: Mutex<Rates>,
    pub(crate) retry_slots: RetrySlots,
    pub(crate) link_rates: LinkRates,
    pub(crate) allowed: AllowedTargets,
    pub(crate) meters: DeliveryMetrics,
    /// Each target's newest success and failure.
    pub attempts: Arc<AttemptTracker>,
    pub(crate) unconfirmed_limit: usize,
    /// Limits concurrent reads of event rows.
    pub(crate) loading: Semaphore,
    /// Limits the payload bytes in memory.
    pub(crate) shares: PayloadShares,
    /// Targets already logged as denied, so that each change is logged once across all groups.
    pub(crate) forbidden: Mutex<BTreeSet<Uid>>,
}

/// The rate limit that was looked up last. Most attempts follow one for the same target.
#[derive(Default)]
pub(crate) struct LastRate {
    view: ControlIndex,
    target: Uid,
    rate: Option<Rate>,
}

impl DeliveryContext {
    /// Whether attempts may start: this node holds the lease for `term`, can write outcomes, and has a fresh view.
    pub fn may_attempt(&self, group: GroupId, term: u64) -> bool {
        !self.propose.is_paused()
            && self.propose.holds_lease(group, term)
            && self.view_store.freshness().check(self.clock.boot()).is_ok()
    }

    /// Takes one token from the target's rate limit, if it has one.
    ///
    /// # Errors
    /// Fails with the milliseconds until a token is available.
    pub(crate) fn take_rate(
        &self,
        (view, last): (&View, &mut LastRate),
        target: Uid,
        priority: Priority,
        now: BootMillis,
    ) -> Result<(), u64> {
        let Some((lane, target)) = view.lane(target).map(|lane| (lane, &lane.target)) else { return Ok(()) };
        if (last.view, last.target) != (view.index, lane.uid) {
            let rate = kinds::of(target).and_then(|kind| kind.rate(view, &target.arn));
            *last = LastRate { view: view.index, target: lane.uid, rate };
        }
        let Some(mut rate) = last.rate else { return Ok(()) };
        let (mut sharer, accounts) = (None, sharing::accounts(view).count);
        if target.route == Route::Region {
            rate.per_second = self.link_rates.of_node(rate, view, &*self.propose);
            sharer = (accounts > 1).then(|| (acting_account(view, lane), accounts));
        }
        self.rates.lock().take(rate, sharer, priority, now)
    }
}
