//! Decides which limits apply to a batch of events, by where it comes from.

use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::shard::{Origin, OriginKind, TokenShare};
use bascule_statemachine::level::Feature;
use bascule_view::{Lane, View};

use super::EventPublisher;
use super::entrance::Admitted;
use super::proposal::EventOrigin;
use super::store::Placement;
use crate::limits::OWN_TOKENS_LIMIT_COUNT;
use crate::quotas::Store;

impl EventPublisher {
    /// Withholds the events that have no room, and gives a token its share.
    pub(super) fn apply_quotas(
        &self,
        view: &View,
        origin: &Origin,
        batch: &mut [Admitted],
        mut placement: Placement,
    ) -> Placement {
        if let Placement::Once(_, token) = &mut placement {
            // The token of a schedule's run names no bus.
            let share = batch
                .first()
                .and_then(|event| token_share(view, view.bus_by_uid(event.bus)?.account, OWN_TOKENS_LIMIT_COUNT));
            token.share = share.map(|share| TokenShare { is_own: true, ..share });
        }
        let outside_share = |bus| token_share(view, view.bus_by_uid(Uid(bus))?.account, self.deduplication_ids);
        for token in batch.iter_mut().filter_map(|admitted| admitted.token.as_mut()) {
            token.share = outside_share(token.bus);
        }
        let counts_for_account = match &mut placement {
            // Bascule's own events, such as alarms and audit records, must reach a full account too.
            _ if origin.kind() == OriginKind::Audit => return placement,
            Placement::Once(_, token) if token.run_floor.is_none() => return placement,
            // The invoker has already checked the receiving account's quota.
            Placement::AnyGroup(EventOrigin::Delivery) => false,
            Placement::OnceFromOutside(_, token) => {
                token.share = outside_share(token.bus);
                true
            }
            Placement::AnyGroup(EventOrigin::Caller)
            | Placement::Call(..)
            | Placement::Once(..)
            | Placement::Lane(..) => true,
        };
        for admitted in batch {
            let Some((event, stamp)) = admitted.event.as_ref().zip(admitted.stamp.as_ref()) else { continue };
            let archives = stamp.archives.as_ref();
            let copies = stamp.rules.len().min(1) + stamp.direct.len() + archives.map_or(0, |it| it.uids.len());
            let bus = view.bus_by_uid(admitted.bus).filter(|_| counts_for_account);
            let account = bus.map(|bus| (bus.account, (counted_bytes(&event.frame) * copies.max(1)) as u64));
            let stored = match origin.kind() {
                OriginKind::Schedule if archives.is_none() => self.quotas.store_run(view, account),
                _ => self.quotas.store(view, account, archives),
            };
            if let Err(exceeded) = stored {
                admitted.withhold(exceeded.into());
            }
        }
        placement
    }

    /// Whether a queue may get its message with the put. If not, the delivery is attempted and can fail.
    pub(super) fn has_room_for(&self, view: &View, lane: &Lane) -> bool {
        view.iam.account_count() < 2
            || view
                .account_here(&lane.target.arn)
                .is_none_or(|to| self.quotas.check_delivery(view, lane.bus, to, Store::Queues).is_ok())
    }
}

pub(super) fn token_share(view: &View, account: AccountId, capacity: u32) -> Option<TokenShare> {
    let cluster = view.cluster.as_ref().filter(|cluster| cluster.has(Feature::AccountQuotas))?;
    Some(TokenShare {
        account: account.number(),
        accounts: view.iam.account_count() as u32,
        capacity: capacity / cluster.groups.len().max(1) as u32,
        is_own: false,
    })
}
