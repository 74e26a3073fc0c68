//! Publishes events that come from another bus, in this region or in another one. Their content stays as it is.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::join_all;

use bascule_authz::permit::{Permit, PermittedBus};
use bascule_model::id::{self, ArrivalId, EventId};
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{AppendTransfer, Event, Kind, Origin};
use bascule_statemachine::level::Feature;
use bascule_statemachine::limits::{SLOTS_COUNT, TRANSFER_LIMIT_EVENTS};
use bascule_statemachine::shard::reply::Reply;
use bascule_view::View;

use super::entrance::{Admitted, Audience, Content, Transferred, token};
use super::proposal::{self, EventOrigin};
use super::store::Placement;
use super::{EventPublisher, audit, keys};
use crate::error::EntryError;
use crate::limits::{DELIVERY_TOKEN_KEPT_MS, TRANSFER_COMMAND_LIMIT_BYTES};

/// An event on its way from one bus to another.
pub struct Hop {
    /// The permit for the destination bus.
    pub bus: Permit,
    /// The event id, which does not change.
    pub event: EventId,
    /// The arrival id on the destination bus, equal to the hop's delivery id.
    pub arrival: ArrivalId,
    /// Number of hops, including this one.
    pub hops: u32,
    /// The event.
    pub payload: Payload,
    /// The rule that forwards it.
    pub origin: Origin,
}

/// Events from one lane of another region. A lane is one forwarder in one shard group of the sender.
pub struct Transfer {
    /// The permit for the destination bus.
    pub bus: Permit,
    /// Identifies the lane among those of all senders.
    pub lane: [u8; 16],
    /// The sender has finished all of the lane's events with a lower sequence number.
    pub floor: u64,
    /// Whether `floor` replaces a higher one, because the sender was restored from a backup.
    pub rewind: bool,
    /// Whether the sender also reports its floor without events.
    pub reports_floors: bool,
    /// The events, in order.
    pub events: Vec<ForwardedEvent>,
    /// The rule that forwards them.
    pub origin: Origin,
}

/// An event from another region.
pub struct ForwardedEvent {
    /// Its sequence number at the sender. With zero, a repeat is stored again.
    pub sequence: u64,
    /// The event id, which does not change.
    pub event: EventId,
    /// The arrival id on the destination bus, which is the same in each repeat.
    pub arrival: ArrivalId,
    /// The event.
    pub payload: Payload,
}

impl EventPublisher {
    /// Publishes an event from another bus unchanged and matches it against the destination bus. On success it is
    /// durable, unless nothing matched.
    ///
    /// # Errors
    /// Fails if the event was not stored. After [`EntryError::Unknown`] it may have been.
    pub async fn hop(&self, view: &View, hop: Hop) -> Result<(), EntryError> {
        let (bus, identity) = (destination(view, hop.bus)?, (hop.event, hop.arrival, hop.hops));
        let mut batch = [self.admit_forwarded(view, bus, identity, hop.payload).await?];
        // A proposal whose outcome was unknown could otherwise store the event again, behind its successor.
        if batch[0].order.is_some() && batch[0].event.is_some() && batch[0].token.is_none() {
            batch[0].token = Some(Box::new(token(bus.uid, hop.event, hop.arrival.0, DELIVERY_TOKEN_KEPT_MS)));
        }
        self.store(view, &hop.origin, &mut batch, Placement::AnyGroup(EventOrigin::Delivery)).await?;
        batch[0].result().map(drop)
    }

    /// Publishes events from another region, except for repeats, and returns the result of each in order. `may_write`
    /// is asked right before each proposal.
    ///
    /// # Errors
    /// Fails as a whole if the bus or its shard group takes no events now, and with [`EntryError::Busy`] if `may_write`
    /// says no. Some events may have been stored all the same. Repeating the transfer is safe.
    pub async fn transfer(
        &self,
        view: &View,
        transfer: Transfer,
        may_write: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Result<Transferred, EntryError>>, EntryError> {
        let Transfer { bus, lane, floor, rewind, reports_floors, events, origin } = transfer;
        let bus = destination(view, bus)?;
        let group = proposal::fixed_group(view, &bus, &lane)?;
        if let Some(shortage) = self.propose.disk_shortage(group) {
            return Err(EntryError::StorageFull(shortage));
        }
        let mut results = Vec::with_capacity(events.len());
        let (mut positions, mut batch) = (Vec::new(), Vec::new());
        for ForwardedEvent { sequence, event, arrival, payload } in events {
            // Each region counts its own hops.
            match self.admit_forwarded(view, bus, (event, arrival, 0), payload).await {
                Ok(admitted) => {
                    positions.push(results.len());
                    results.push(Ok(admitted.outcome));
                    batch.push(admitted.numbered(sequence));
                }
                Err(failure) => results.push(Err(failure)),
            }
        }
        let (lane, reports_floors) = (lane_on_bus(lane, bus.uid), reports_floors && view.has(Feature::Growth));
        let command = AppendTransfer { lane, floor, rewind, reports_floors, ..AppendTransfer::default() };
        let mut start = 0;
        while start < batch.len() {
            let end = start + count_fitting(&batch[start..]);
            if !may_write() {
                return Err(EntryError::Busy);
            }
            self.store(view, &origin, &mut batch[start..end], Placement::Lane(group, command.clone())).await?;
            start = end;
        }
        for (position, admitted) in positions.into_iter().zip(&batch) {
            results[position] = admitted.result();
        }
        Ok(results)
    }

    /// Tells each group that has slots a lane's floor, so that it releases the slots of the finished events.
    ///
    /// # Errors
    /// Fails if a group has not taken the floor. Repeating the report is safe.
    pub async fn report_floor(&self, view: &View, bus: Permit, lane: [u8; 16], floor: u64) -> Result<(), EntryError> {
        // Below this level, no event holds a slot.
        if !view.has(Feature::Growth) {
            return Ok(());
        }
        let lane = lane_on_bus(lane, destination(view, bus)?.uid);
        let kind = Kind::AppendTransfer(AppendTransfer { lane, floor, reports_floors: true, ..Default::default() });
        let mut proposals = Vec::new();
        for group in groups_with_slots(view) {
            proposals.push(self.propose_to(Some(group), &kind, 0, EventOrigin::Caller));
        }
        join_all(proposals).await.into_iter().try_for_each(|reply| match reply? {
            Reply::Transferred(_) => Ok(()),
            other => Err(proposal::unexpected(&[other])),
        })
    }

    /// Admits an event with the ordering key and the client token that the bus takes from it.
    async fn admit_forwarded(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        identity: (EventId, ArrivalId, u32),
        payload: Payload,
    ) -> Result<Admitted, EntryError> {
        let payload = keys::with_key(&bus, payload)?;
        let token = self.forwarded_token(view, &bus, (&payload, identity.0))?;
        let mut admitted = self.admit(view, bus, identity, Content::Written(payload), Audience::All).await?;
        admitted.token = token;
        Ok(admitted)
    }
}

/// If a forwarder's ARN is changed, what the old bus has stored must not count as a repeat for the new one.
fn lane_on_bus(lane: [u8; 16], bus: Uid) -> Bytes {
    Bytes::copy_from_slice(&id::hash("transfer-lane", &[&lane, &bus.0.to_be_bytes()]))
}

fn groups_with_slots(view: &View) -> BTreeSet<GroupId> {
    let groups = (0..SLOTS_COUNT).filter_map(|slot| view.cluster.as_ref()?.groups_of_slot(slot));
    groups.flat_map(<[GroupId; 2]>::from).collect()
}

fn destination(view: &View, permit: Permit) -> Result<PermittedBus<'_>, EntryError> {
    let bus = permit.bus(view)?;
    audit::refuse_other_events(&bus)?;
    Ok(bus)
}

/// Returns how many of the first events fit into one command, and at least one. The sender cannot know the size of
/// their match stamps, and would keep repeating a transfer that is too large for a log entry.
fn count_fitting(batch: &[Admitted]) -> usize {
    let mut bytes = 0;
    let fitting = batch.iter().take(TRANSFER_LIMIT_EVENTS).take_while(|admitted| {
        bytes += admitted.event.as_ref().map_or(0, Event::stored_bytes);
        bytes <= TRANSFER_COMMAND_LIMIT_BYTES
    });
    fitting.count().max(1)
}
