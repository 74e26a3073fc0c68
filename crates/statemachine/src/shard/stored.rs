//! Stored events and queue messages as other crates see them.

use bytes::Bytes;

use bascule_model::id::{ArrivalId, DeliveryId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};

use crate::codec;
use crate::codec::shard::{Event, EventRow, FifoMessage, KIND_BODY, KIND_EVENT, KIND_SENT, MessageRow, Stamp};

/// The SQS attribute that names a redriven message's source queue
/// (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_ReceiveMessage.html>).
pub const REDRIVE_SOURCE: &str = "DeadLetterQueueSourceArn";

/// An event in a shard group.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredEvent {
    /// Its id.
    pub id: EventId,
    /// Identifies this arrival on the bus.
    pub arrival: ArrivalId,
    /// The bus it was put on.
    pub bus: Uid,
    /// Its match stamp.
    pub stamp: Stamp,
    /// Its encrypted payload.
    pub frame: Bytes,
    /// When the group accepted it.
    pub accepted: Millis,
    /// The number of references that keep the event stored.
    pub owners: u32,
}

impl StoredEvent {
    pub(crate) fn from_row(row: EventRow) -> Option<Self> {
        let event = row.event?;
        Some(Self {
            id: EventId::from_slice(&event.event_id)?,
            arrival: ArrivalId::from_slice(&event.arrival_id)?,
            bus: Uid(event.bus),
            stamp: event.stamp?,
            frame: event.frame,
            accepted: Millis(row.accepted_ms),
            owners: row.owners,
        })
    }

    /// Encodes it for another node. Its payload stays encrypted.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode(&self.to_row())
    }

    /// Reads the result of [`StoredEvent::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        Self::from_row(codec::decode(bytes).ok()?)
    }

    pub(crate) fn to_row(&self) -> EventRow {
        let event = Event {
            event_id: Bytes::copy_from_slice(&self.id.0),
            arrival_id: Bytes::copy_from_slice(&self.arrival.0),
            bus: self.bus.0,
            stamp: Some(self.stamp.clone()),
            frame: self.frame.clone(),
        };
        EventRow { event: Some(event), accepted_ms: self.accepted.0, owners: self.owners, ..EventRow::default() }
    }

    /// The index of the view that the event was matched against.
    #[must_use]
    pub const fn stamped_at(&self) -> ControlIndex {
        ControlIndex(self.stamp.control_index)
    }
}

/// What the body of a message holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyKind {
    /// The whole event.
    Event,
    /// The result of the target's input transformation.
    Input,
    /// A message that was sent directly to a queue.
    Sent,
}

/// A queue message or dead letter.
///
/// Fields are converted on access rather than while the entry is applied, so that one unreadable message cannot stop
/// the group.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredMessage(pub(crate) MessageRow);

impl StoredMessage {
    /// The id of its event; `None` if it is malformed.
    #[must_use]
    pub fn event_id(&self) -> Option<EventId> {
        EventId::from_slice(&self.0.event_id)
    }

    /// The id of the delivery that created it; `None` if it is malformed.
    #[must_use]
    pub fn delivery_id(&self) -> Option<DeliveryId> {
        DeliveryId::from_slice(&self.0.delivery_id)
    }

    /// The bus of its event.
    #[must_use]
    pub const fn bus(&self) -> Uid {
        Uid(self.0.bus)
    }

    /// The hash of its event's match stamp; `None` if it is malformed.
    #[must_use]
    pub fn stamp_hash(&self) -> Option<[u8; 16]> {
        self.0.stamp_hash.as_ref().try_into().ok()
    }

    /// What its body holds; `None` for a kind that this build does not know.
    #[must_use]
    pub const fn body_kind(&self) -> Option<BodyKind> {
        match self.0.kind {
            KIND_EVENT => Some(BodyKind::Event),
            KIND_BODY => Some(BodyKind::Input),
            KIND_SENT => Some(BodyKind::Sent),
            _ => None,
        }
    }

    /// Its encrypted body.
    #[must_use]
    pub const fn frame(&self) -> &Bytes {
        &self.0.frame
    }

    /// Its size for limits and quotas.
    #[must_use]
    pub fn counted_bytes(&self) -> usize {
        self.0.counted_bytes()
    }

    /// What it has because it is in a FIFO queue.
    #[must_use]
    pub fn fifo(&self) -> Option<&FifoMessage> {
        self.0.fifo.as_deref()
    }

    /// Whether both are in the same group of a FIFO queue.
    #[must_use]
    pub fn is_in_group_of(&self, other: &Self) -> bool {
        self.fifo().zip(other.fifo()).is_some_and(|(own, other)| own.group == other.group)
    }

    /// When it was enqueued.
    #[must_use]
    pub const fn enqueued(&self) -> Millis {
        Millis(self.0.enqueued_ms)
    }

    /// How often it has been received.
    #[must_use]
    pub const fn receive_count(&self) -> u32 {
        self.0.received
    }

    /// How often it was received before a redrive policy moved it.
    #[must_use]
    pub const fn earlier_receive_count(&self) -> u32 {
        self.0.received_before
    }

    /// When it was first received; zero if it never was.
    #[must_use]
    pub const fn first_received(&self) -> Millis {
        Millis(self.0.first_received_ms)
    }

    /// When it is next visible.
    #[must_use]
    pub const fn due(&self) -> Millis {
        Millis(self.0.due_ms)
    }

    /// The stored form of the error of its last failure; empty if none was reported.
    #[must_use]
    pub fn last_error(&self) -> &str {
        &self.0.last_error
    }

    /// Whether a consumer has received it, and it is still hidden at `now`.
    #[must_use]
    pub const fn is_in_flight(&self, now: Millis) -> bool {
        self.0.received > 0 && self.0.due_ms > now.0
    }

    /// Whether it is the original event of a failed delivery. A sender cannot forge this: only apply sets a row's kind
    /// and attributes, and the sender's own attributes are inside the frame.
    #[must_use]
    pub fn is_dead_letter(&self) -> bool {
        self.0.kind == KIND_EVENT && self.attributes().any(|(name, _)| name == "ERROR_CODE")
    }

    /// The names and values of its attributes.
    pub fn attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.attributes.iter().map(|pair| (pair.name.as_str(), pair.value.as_str()))
    }
}
