//! Decides which limits apply to a batch of events, by where it comes from.

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::shard::{Origin, OriginKind, TokenShare};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::PIPE;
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
            token.share = batch.first().and_then(|event| own_token_share(view, event.bus));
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
            Placement::OnceFromOutside(group, token) => {
                let is_keyed = batch.iter().any(|it| it.order.is_some());
                let groups = |it: &Cluster| match is_keyed || group.0 as usize <= it.key_group_count() {
                    true => sharing_groups(it),
                    false => it.first_groups().len(),
                };
                let account = view.bus_by_uid(Uid(token.bus)).map(|bus| bus.account);
                token.share = account.and_then(|account| share_among(view, account, self.deduplication_ids, &groups));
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
                OriginKind::Pipe
                    if let Some((owner, _)) = account.filter(|(it, _)| reads_own_queue(view, origin, *it)) =>
                {
                    let room = self.quotas.check_delivery(view, admitted.bus, owner, Store::Buses);
                    room.and_then(|()| self.quotas.store(view, None, archives))
                }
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

/// Whether the origin is a pipe of `account` that reads one of its built-in queues.
fn reads_own_queue(view: &View, origin: &Origin, account: AccountId) -> bool {
    let arn = Arn::parse("Arn", &origin.name).ok().filter(|arn| arn.account() == Some(account));
    let pipe = arn.and_then(|arn| view.resource(PIPE.kind, account, arn.resource_of("pipes", "pipe")?));
    pipe.is_some_and(|pipe| view.moves_within(pipe, account))
}

/// Like [`token_share`], for a token of Bascule's own.
pub(super) fn own_token_share(view: &View, bus: Uid) -> Option<TokenShare> {
    let share =
        share_among(view, view.bus_by_uid(bus)?.account, OWN_TOKENS_LIMIT_COUNT, &|it| it.first_groups().len())?;
    Some(TokenShare { is_own: true, ..share })
}

/// Returns the share of a token, if the cluster may have `capacity` of them.
pub(super) fn token_share(view: &View, account: AccountId, capacity: u32) -> Option<TokenShare> {
    share_among(view, account, capacity, &sharing_groups)
}

/// Returns among how many groups the capacity is divided. Client tokens and those of fixed groups are counted together, so
/// they need the same limit, or one kind would crowd the other out.
fn sharing_groups(cluster: &Cluster) -> usize {
    cluster.settled_key_group_count().min(cluster.first_groups().len())
}

fn share_among(
    view: &View,
    account: AccountId,
    capacity: u32,
    groups: &dyn Fn(&Cluster) -> usize,
) -> Option<TokenShare> {
    let cluster = view.cluster.as_ref().filter(|cluster| cluster.has(Feature::AccountQuotas))?;
    Some(TokenShare {
        account: account.number(),
        accounts: view.iam.account_count() as u32,
        capacity: capacity / groups(cluster).max(1) as u32,
        is_own: false,
    })
}
