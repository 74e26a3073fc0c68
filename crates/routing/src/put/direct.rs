//! Writes that skip rule matching: messages sent to a queue, and dead letters delivered again.

use bytes::Bytes;

use bascule_keyring::context::RecordKind;
use bascule_model::id::{ArrivalId, DeliveryId};
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Command, Kind, NewMessage, Redeliver, SendMessages, Stamp};
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_statemachine::shard::reply::Reply;

use super::{EventOrigin, EventPublisher, entry_error};
use crate::error::{EntryError, PayloadCryptoError};
use crate::payload_crypto::FrameBinding;
use crate::queue_space::QueueSpaces;
use crate::view::{Lane, Queue, View};

impl EventPublisher {
    /// Returns the remaining capacity of size-limited queues, which senders and deliveries share.
    #[must_use]
    pub const fn queue_spaces(&self) -> &QueueSpaces {
        &self.queue_spaces
    }

    /// Gives a message an ID and encrypts it with the queue's own data key, or else with the cluster's.
    ///
    /// # Errors
    /// Fails if the key is unavailable.
    pub async fn new_message(
        &self,
        view: &View,
        queue: &Queue,
        payload: &Payload,
        delay_s: u32,
    ) -> Result<NewMessage, EntryError> {
        let key = view.keys.own_key(queue.uid).or_else(|| view.shared_key(queue.account));
        let key = key.ok_or(PayloadCryptoError::NoKey)?;
        let id = self.new_event_id()?;
        let binding = FrameBinding { bus: queue.uid, event: id, kind: RecordKind::Message, stamp_hash: [0; 16] };
        let frame = self.crypto.encrypt(view, key, binding, payload).await?;
        Ok(NewMessage { id: Bytes::copy_from_slice(&id.0), frame, delay_s })
    }

    /// Stores all messages or none. Returns `false` if the queue was deleted. Needs feature level 1.
    ///
    /// # Errors
    /// Nothing was stored, except possibly after [`EntryError::Unknown`].
    pub async fn send(&self, queue: Uid, messages: Vec<NewMessage>) -> Result<bool, EntryError> {
        let bytes = messages.iter().map(|message| message.frame.len() + 256).sum();
        let kind = Kind::SendMessages(SendMessages { queue: queue.0, messages });
        let write = |group| self.propose_direct(group, kind.clone());
        Ok(self.write_to_any_group(bytes, EventOrigin::Caller, write).await?.is_some())
    }

    /// Makes a dead letter pending for `lane` alone. Returns its new sequence number, or `None` if it was already gone.
    /// Needs feature level 1.
    ///
    /// # Errors
    /// The dead letter stays, except possibly after [`EntryError::Unknown`]. Trying again is safe.
    pub async fn redeliver(
        &self,
        view: &View,
        letter: &StoredDeadLetter,
        payload: &Payload,
        lane: &Lane,
    ) -> Result<Option<Sequence>, EntryError> {
        let incomplete = || EntryError::Internal("the dead letter or its rule is incomplete".to_owned());
        let (bus, rule) = view.bus_by_uid(lane.bus).zip(view.rule(lane.rule)).ok_or_else(incomplete)?;
        let (id, delivery) = letter.message.event_id().zip(letter.message.delivery_id()).ok_or_else(incomplete)?;
        // An event that was put on this bus keeps its delivery ID. Any other came from another bus and has used its hop.
        let forwarded = DeliveryId::of(id.arrival(), letter.target) != delivery;
        let arrival = if forwarded { ArrivalId(delivery.0) } else { id.arrival() };
        let stamp =
            Stamp { control_index: view.index.0, rules: vec![rule.uid.0], hops: forwarded.into(), ..Stamp::default() };
        let event = Some(self.encrypt(view, bus, stamp, (id, arrival), payload).await?);
        let mut skip: Vec<u64> =
            rule.targets.values().map(|other| other.uid.0).filter(|uid| *uid != lane.uid.0).collect();
        skip.sort_unstable();
        let command = Redeliver { sequence: letter.sequence.0, target: letter.target.0, event, skip };
        self.propose_direct(letter.group, Kind::Redeliver(command)).await
    }

    /// Returns the first sequence number that the command used, if it stored anything.
    async fn propose_direct(&self, group: GroupId, kind: Kind) -> Result<Option<Sequence>, EntryError> {
        let replies = self.propose.shard(group, None, vec![Command { kind: Some(kind) }]).await;
        match replies.map_err(|error| entry_error(&error))?.as_slice() {
            [Reply::Appended(sequences)] => Ok(sequences.first().copied()),
            [Reply::NoQueue] => Ok(None),
            [Reply::Deposed] => Err(EntryError::NoLeader),
            other => Err(EntryError::Internal(format!("unexpected reply from the state machine: {other:?}"))),
        }
    }
}
