//! Finds the group of an ordering key's slot, and brings the key's older events there after the slot has moved.

use bascule_model::id::{self, EventId};
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::shard::replay::ReplayedEvent;
use bascule_statemachine::codec::shard::{Append, Event, EventGuard, Guards, Kind, Stamp, StoreCode, Token};
use bascule_statemachine::level::Feature;
use bascule_statemachine::limits::TOKEN_LIMIT_MS;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::View;
use bytes::Bytes;

use super::EventPublisher;
use super::entrance::token;
use super::proposal::{EventOrigin, unexpected};
use super::quotas::own_token_share;
use crate::error::EntryError;

/// Returns a slot as a command may name it.
pub(super) fn stored(view: &View, slot: u32) -> Option<u32> {
    view.has(Feature::Growth).then_some(slot)
}

/// Returns the group that gets a slot's events first.
pub(super) fn owner(view: &View, slot: u32) -> Result<GroupId, EntryError> {
    let groups = view.cluster.as_ref().and_then(|cluster| cluster.groups_of_slot(slot));
    groups.map(|(owner, _)| owner).ok_or(EntryError::NoLeader)
}

/// Returns the group to ask after `asked` has turned a slot's event away, or `None` if the view is behind. Slots only move
/// to higher groups, so the asking ends.
pub(super) fn next_group(view: &View, slot: u32, asked: GroupId) -> Option<GroupId> {
    let (owner, destination) = view.cluster.as_ref()?.groups_of_slot(slot)?;
    [owner, destination].into_iter().find(|group| *group > asked)
}

/// Returns the owner and the slot of an event's key, unless the event can stay in `group`.
fn moved_slot(view: &View, group: GroupId, event: &Event) -> Option<(GroupId, u32)> {
    let cluster = view.cluster.as_ref().filter(|cluster| !cluster.layout.owners.is_empty())?;
    let slot = event.stamp.as_ref()?.order.as_ref()?.slot?;
    cluster.groups_of_slot(slot).filter(|groups| *groups != (group, group)).map(|(owner, _)| (owner, slot))
}

/// The token recognizes a repeat, because the event is stored before `group` records that. A replay can be paused
/// in between, so the token is kept as long as possible.
fn guard(view: &View, group: GroupId, it: &ReplayedEvent) -> EventGuard {
    let place = it.dead_letter.unwrap_or_default();
    let place = [group.0.into(), place.major, place.minor].map(u64::to_be_bytes);
    let name = id::hash("moved event", &[&it.event.arrival_id, place.as_flattened()]);
    let (bus, id) = (Uid(it.event.bus), EventId::from_slice(&it.event.event_id).unwrap_or_default());
    let token = Token { share: own_token_share(view, bus), ..token(bus, id, name, TOKEN_LIMIT_MS) };
    EventGuard { position: 0, token: Some(Box::new(token)), skip: it.skip.clone() }
}

impl EventPublisher {
    /// Whether an event's key has left `group`, or is leaving it.
    pub fn has_moved(&self, group: GroupId, event: &Event) -> bool {
        moved_slot(&self.view_store.current(), group, event).is_some()
    }

    /// Takes events that `group` is about to store again, for a replay or a redrive. Those whose key has left the group are
    /// stored behind the key's other events instead, and lose their targets here. Returns whether there were any.
    /// Nothing takes them back, so check first that `group` would still store them.
    ///
    /// # Errors
    /// Some may have been stored. Trying again is safe.
    pub async fn store_moved(&self, group: GroupId, events: &mut [ReplayedEvent]) -> Result<bool, EntryError> {
        let view = self.view_store.current();
        let moved = |(at, it): (usize, &ReplayedEvent)| Some((moved_slot(&view, group, &it.event)?, at));
        let mut waiting: Vec<((GroupId, u32), usize)> = events.iter().enumerate().filter_map(moved).collect();
        let has_moved = !waiting.is_empty();
        while let Some(asked) = waiting.iter().map(|((group, _), _)| *group).min() {
            let part: Vec<_> = waiting.extract_if(.., |((group, _), _)| *group == asked).collect();
            let guards = part.iter().map(|(_, at)| guard(&view, group, &events[*at])).collect();
            let kind = Kind::Append(Append {
                events: part.iter().map(|(_, at)| events[*at].event.clone()).collect(),
                guards: Some(Guards { events: guards, attempt: Bytes::new() }),
                ..Append::default()
            });
            let results = match self.propose_to(Some(asked), &kind, 0, EventOrigin::Delivery).await? {
                Reply::Results(results) if results.len() == part.len() => results,
                other => return Err(unexpected(&[other])),
            };
            for (((_, slot), at), result) in part.into_iter().zip(results) {
                match result.code() {
                    StoreCode::Stored | StoreCode::Repeated => {
                        let ReplayedEvent { event, skip, .. } = &mut events[at];
                        (event.stamp, event.frame, *skip) = (Some(Stamp::default()), Bytes::new(), Vec::new());
                    }
                    StoreCode::Moved => {
                        waiting.push(((next_group(&view, slot, asked).ok_or(EntryError::NoLeader)?, slot), at));
                    }
                    _ => return Err(EntryError::Busy),
                }
            }
        }
        Ok(has_moved)
    }
}
