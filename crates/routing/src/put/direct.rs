//! Delivers an event again to one target, without matching it.

use bascule_authz::permit::Permit;
use bascule_model::id::{ArrivalId, DeliveryId, EventId};
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::replay::{ReplayPosition, ReplayedEvent};
use bascule_statemachine::codec::shard::{Event, Kind, Redeliver, Stamp};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::{Lane, View, group_selector};
use bytes::Bytes;

use super::proposal::{EventOrigin, unexpected};
use super::{EventPublisher, slots};
use crate::error::EntryError;

/// Takes the place of a sequence number for an event that was stored in the group to which its key has moved.
pub const SEQUENCE_ELSEWHERE: Sequence = Sequence(u64::MAX);

impl EventPublisher {
    /// Makes a dead letter pending for `lane` alone. Returns its new sequence number, or `None` if it was already gone.
    /// Needs feature level 1, or 3 if it is in a `queue`. The number is zero if it stays because a consumer holds it.
    ///
    /// # Errors
    /// The dead letter stays, except possibly after [`EntryError::Unknown`]. Trying again is safe.
    pub async fn redeliver(
        &self,
        view: &View,
        letter: &StoredDeadLetter,
        payload: &Payload,
        (lane, permit): (&Lane, Permit),
        queue: Option<Uid>,
    ) -> Result<Option<Sequence>, EntryError> {
        let incomplete = || EntryError::Internal("the dead letter is incomplete".to_owned());
        let (id, delivery) = letter.message.event_id().zip(letter.message.delivery_id()).ok_or_else(incomplete)?;
        // An event that was put on this bus keeps its delivery ID. Any other came from another bus and has used its hop.
        let forwarded = DeliveryId::of(id.arrival(), letter.target) != delivery;
        let arrival = if forwarded { ArrivalId(delivery.0) } else { id.arrival() };
        let command = self.addressed(view, (lane, permit), (id, arrival, forwarded.into()), payload).await?;
        self.replace(letter, Redeliver { queue: queue.map_or(0, |uid| uid.0), ..command }).await
    }

    /// Makes an event pending for `lane` alone. It replaces `letter`, if that still exists. Needs feature level 2.
    ///
    /// # Errors
    /// Nothing was stored, except possibly after [`EntryError::Unknown`].
    pub async fn resend(
        &self,
        view: &View,
        (lane, permit): (&Lane, Permit),
        identity: (EventId, ArrivalId, u32),
        payload: &Payload,
        letter: Option<&StoredDeadLetter>,
    ) -> Result<(), EntryError> {
        let payload = &Payload { is_sent_again: view.has(Feature::DeliveryDeduplication), ..payload.clone() };
        let command = self.addressed(view, (lane, permit), identity, payload).await?;
        if let Some(letter) = letter
            && self.replace(letter, command.clone()).await?.is_some()
        {
            return Ok(());
        }
        self.quotas.store(view, view.bus_by_uid(lane.bus).map(|bus| (bus.account, payload.body.len() as u64)), None)?;
        let key = self.key_mac(lane.bus, (payload.ordering_account, &payload.ordering_key));
        let slot =
            key.zip(view.bus_by_uid(lane.bus)).map(|(key, bus)| group_selector::slot_of(bus.account, bus.uid, &key));
        let group = slot.map(|slot| slots::owner(view, slot)).transpose()?;
        if let Some(group) = group {
            // Each call is meant to send the event once more, so none repeats another.
            let unique = u128::from_be_bytes(self.new_event_id()?.0);
            let place = ReplayPosition { major: (unique >> 64) as u64, minor: unique as u64 };
            if self.redeliver_moved(group, place, &command).await?.is_some() {
                return Ok(());
            }
        }
        let kind = Kind::Redeliver(Redeliver { is_copy: true, ..command });
        first_sequence(self.propose_to(group, &kind, payload.body.len() + 256, EventOrigin::Caller).await?).map(drop)
    }

    /// Encrypts an event that only `lane` gets.
    async fn addressed(
        &self,
        view: &View,
        (lane, permit): (&Lane, Permit),
        (id, arrival, hops): (EventId, ArrivalId, u32),
        payload: &Payload,
    ) -> Result<Redeliver, EntryError> {
        let incomplete = || EntryError::Internal("the target has no rule or bus".to_owned());
        let (bus, rule) =
            permit.bus(view).ok().filter(|bus| bus.uid == lane.bus).zip(view.rule(lane.rule)).ok_or_else(incomplete)?;
        let stamp = Stamp { control_index: view.index.0, rules: [rule.uid.0].into(), hops, ..Stamp::default() };
        let event = Some(self.encrypt(view, bus, stamp, (id, arrival), payload).await?);
        let mut skip: Vec<u64> =
            rule.targets.values().map(|other| other.uid.0).filter(|uid| *uid != lane.uid.0).collect();
        skip.sort_unstable();
        Ok(Redeliver { event, skip, ..Redeliver::default() })
    }

    /// Returns the event's sequence number in the letter's group. That is [`SEQUENCE_ELSEWHERE`] if its key has moved.
    pub(super) async fn replace(
        &self,
        letter: &StoredDeadLetter,
        command: Redeliver,
    ) -> Result<Option<Sequence>, EntryError> {
        let command = Redeliver { sequence: letter.sequence.0, target: letter.target.0, ..command };
        let Some(event) = command.event.as_ref().filter(|event| self.has_moved(letter.group, event)) else {
            return first_sequence(self.propose(letter.group, Kind::Redeliver(command)).await?);
        };
        // Check, store, and only then remove the letter. A failure between the steps then loses no event.
        let event = Some(Event { stamp: Some(Stamp::default()), frame: Bytes::new(), ..event.clone() });
        let check = Redeliver { event, skip: Vec::new(), is_release: true, is_check: true, ..command };
        match self.propose(letter.group, Kind::Redeliver(check)).await? {
            Reply::Noted => {}
            gone_or_held => return first_sequence(gone_or_held),
        }
        let place = ReplayPosition { major: letter.sequence.0, minor: letter.target.0 };
        let Some(removal) = self.redeliver_moved(letter.group, place, &command).await? else {
            return first_sequence(self.propose(letter.group, Kind::Redeliver(command)).await?);
        };
        first_sequence(self.propose(letter.group, Kind::Redeliver(removal)).await?).map(|_| Some(SEQUENCE_ELSEWHERE))
    }

    /// Stores a command's event elsewhere if its key has left `group`. Then returns a command that only removes the letter.
    async fn redeliver_moved(
        &self,
        group: GroupId,
        place: ReplayPosition,
        command: &Redeliver,
    ) -> Result<Option<Redeliver>, EntryError> {
        let event = command.event.clone().unwrap_or_default();
        let mut events = [ReplayedEvent { event, skip: command.skip.clone(), dead_letter: Some(place) }];
        let has_moved = Box::pin(self.store_moved(group, &mut events)).await?;
        let [ReplayedEvent { event, skip, .. }] = events;
        Ok(has_moved.then(|| Redeliver { event: Some(event), skip, is_release: true, ..command.clone() }))
    }
}

/// Returns the first sequence number that a command used, if it stored anything.
fn first_sequence(reply: Reply) -> Result<Option<Sequence>, EntryError> {
    match reply {
        Reply::Appended(sequences) => Ok(sequences.first().copied()),

        other => Err(unexpected(&[other])),
    }
}
