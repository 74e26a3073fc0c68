//! Encrypts messages and stores them in a queue, without a bus.

use bascule_authz::permit::Permit;
use bascule_keyring::context::RecordKind;
use bascule_keyring::secret::KeyId;
use bascule_model::id::{self, DeliveryId, EventId};
use bascule_model::name::AccountId;
use bascule_model::order::DEDUPLICATION_DEFAULT_SECONDS;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{FifoMessage, Kind, NewMessage, SendMessages, StoreCode, StoreResult, Token};
use bascule_statemachine::shard::reply::Reply;
use bascule_view::{Bus, Queue, View, group_selector};
use bytes::Bytes;

use super::entrance::token;
use super::proposal::{EventOrigin, unexpected};
use super::quotas::token_share;
use super::{Accepted, EventPublisher};
use crate::error::{EntryError, PayloadCryptoError};
use crate::limits::DELIVERY_TOKEN_KEPT_MS;
use crate::payload_crypto::FrameBinding;
use crate::queue_space::QueueSpaces;

const DEDUPLICATION_MS: u64 = DEDUPLICATION_DEFAULT_SECONDS as u64 * 1_000;

/// The result of each message, or `None` if the queue was deleted.
pub type Sent = Option<Vec<Result<Accepted, EntryError>>>;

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
        Ok(NewMessage { delay_s, ..self.message(view, queue, payload, (self.new_event_id()?, None)).await? })
    }

    /// Like [`Self::new_message`], for one that replaces a message under the data key `old`. If the queue has no key of
    /// its own, the message stays under its customer-managed key, so that a retry does not change who can read it.
    ///
    /// # Errors
    /// Fails if the key is unavailable.
    pub async fn moved_message(
        &self,
        view: &View,
        queue: &Queue,
        payload: &Payload,
        old: Option<KeyId>,
    ) -> Result<NewMessage, EntryError> {
        let is_of_account = |id: &KeyId| view.keys.wrapping_key(*id).is_some_and(|key| key.account == queue.account);
        let kept = old.filter(|id| view.keys.key_of(queue.uid).is_none() && is_of_account(id));
        let key = kept.or_else(|| view.message_key(queue, None));
        self.message_under(view, (queue, key), payload, (self.new_event_id()?, None)).await
    }

    /// Encrypts a message that gets the queue's delay. `bus` is the one that delivers it.
    ///
    /// # Errors
    /// Fails if the key is unavailable.
    pub async fn message(
        &self,
        view: &View,
        queue: &Queue,
        payload: &Payload,
        (id, bus): (EventId, Option<&Bus>),
    ) -> Result<NewMessage, EntryError> {
        self.message_under(view, (queue, view.message_key(queue, bus)), payload, (id, bus)).await
    }

    async fn message_under(
        &self,
        view: &View,
        (queue, key): (&Queue, Option<KeyId>),
        payload: &Payload,
        (id, bus): (EventId, Option<&Bus>),
    ) -> Result<NewMessage, EntryError> {
        let binding = FrameBinding { bus: queue.uid, event: id, kind: RecordKind::Message, stamp_hash: [0; 16] };
        let frame = self.crypto.encrypt(view, key.ok_or(PayloadCryptoError::NoKey)?, binding, payload).await?;
        let mut message =
            NewMessage { id: Bytes::copy_from_slice(&id.0), frame, delay_s: queue.delay_s, ..NewMessage::default() };
        if queue.is_fifo() {
            // The MAC does not depend on the queue, so that a message keeps it in its dead-letter queue.
            let group = self.key_mac(Uid(0), (queue.account.number(), &payload.message_group_id)).unwrap_or_default();
            let scope: &[u8] = if queue.deduplicates_per_group { &group } else { &[] };
            // A sender must not be able to suppress a delivery by using its id first.
            let has_delivery_id = bus.is_some() && payload.deduplication_id == DeliveryId(id.0).to_string();
            let (label, kept_ms) =
                if has_delivery_id { ("delivery", DELIVERY_TOKEN_KEPT_MS) } else { ("message", DEDUPLICATION_MS) };
            let name = id::hash(label, &[scope, payload.deduplication_id.as_bytes()]);
            let token = self.account_token(view, (queue.account, queue.uid), &name, kept_ms);
            message.token = Some(Box::new(Token { event_id: message.id.clone(), ..token }));
            message.fifo = Some(Box::new(FifoMessage {
                group: group.to_vec().into(),
                control_index: view.index.0,
                received_ms: 0,
            }));
        }
        Ok(message)
    }

    /// Returns the token that makes a caller's receive from a FIFO queue safe to repeat.
    #[must_use]
    pub fn receive_token(&self, view: &View, queue: &Queue, (caller, attempt): (AccountId, &str)) -> Token {
        let name = id::hash("receive", &[&caller.number().to_be_bytes(), attempt.as_bytes()]);
        self.account_token(view, (queue.account, queue.uid), &name, DEDUPLICATION_MS)
    }

    /// Builds a token that counts against the account's share.
    pub(super) fn account_token(
        &self,
        view: &View,
        (account, owner): (AccountId, Uid),
        name: &[u8],
        kept_ms: u64,
    ) -> Token {
        let mac = self.index_key().token(&account.to_string(), name);
        Token {
            share: token_share(view, account, self.deduplication_ids),
            ..token(owner, EventId::default(), mac, kept_ms)
        }
    }

    /// Stores a caller's messages, with one command for each shard group. Needs feature level 1.
    ///
    /// # Errors
    /// Nothing was stored, except possibly after [`EntryError::Unknown`].
    pub async fn send(&self, permit: Permit, messages: Vec<NewMessage>) -> Result<Sent, EntryError> {
        self.send_as(EventOrigin::Caller, permit, messages).await
    }

    /// Like [`Self::send`], for a delivery whose quota has been checked.
    ///
    /// # Errors
    /// Fails like [`Self::send`].
    pub async fn deliver(&self, permit: Permit, message: NewMessage) -> Result<Sent, EntryError> {
        self.send_as(EventOrigin::Delivery, permit, vec![message]).await
    }

    async fn send_as(
        &self,
        origin: EventOrigin,
        permit: Permit,
        messages: Vec<NewMessage>,
    ) -> Result<Sent, EntryError> {
        let view = self.view_store.current();
        let Some(queue) = view.queue_by_uid(permit.destination()) else { return Ok(None) };
        if origin == EventOrigin::Caller {
            let stored = messages.iter().map(|message| counted_bytes(&message.frame) as u64).sum();
            self.quotas.store(&view, Some((queue.account, stored)), None)?;
        }
        match group_selector::fifo_groups(&view, queue).as_slice() {
            groups @ [_, _, ..] => self.send_to_groups((queue, groups), origin, messages).await,
            one => self.send_to_group((queue, one.first().copied()), origin, messages).await,
        }
    }

    /// Stores messages with one command, in `group` or else in any.
    pub(super) async fn send_to_group(
        &self,
        (queue, group): (&Queue, Option<GroupId>),
        origin: EventOrigin,
        messages: Vec<NewMessage>,
    ) -> Result<Sent, EntryError> {
        let bytes = messages.iter().map(|message| message.frame.len() + 256).sum();
        let ids =
            messages.iter().map(|message| Ok(EventId::from_slice(&message.id).unwrap_or_default().into())).collect();
        let result_of =
            |it: &StoreResult| if it.code() == StoreCode::TokensFull { Err(self.tokens_full()) } else { Ok(it.into()) };
        let kind = Kind::SendMessages(SendMessages { queue: queue.uid.0, messages });
        match self.propose_to(group, &kind, bytes, origin).await? {
            Reply::NoQueue => Ok(None),
            Reply::Appended(_) => Ok(Some(ids)),
            Reply::Results(results) => Ok(Some(results.iter().map(result_of).collect())),
            other => Err(unexpected(&[other])),
        }
    }
}
