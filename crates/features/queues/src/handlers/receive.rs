//! Receives messages, and decrypts them for their consumer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{QueueMessage, ReceiveMessageRequest, ReceiveMessageResponse};
use bascule_handlers::queues::check_key;
use bascule_handlers::{ApiService, request_fields};
use bascule_ingress::limits::{RECEIVE_LIMIT_MESSAGES, RECEIVE_WAIT_LIMIT_SECONDS};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use bascule_model::order;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::error::PayloadCryptoError;
use bascule_routing::move_tasks::message_keys;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_routing::steps::Step;
use bascule_statemachine::codec::shard::{FifoReceive, Receive, Settlement};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::message_steps::{ID_BYTES, MessageSteps, StepKind};
use bascule_statemachine::shard::reply::LeasedMessage;
use bascule_view::View;
use bascule_view::group_selector::fifo_groups;

use super::{at_most, fifo, receipts, redrive, send_message};
use crate::Handlers;
use crate::consumers::{Call, Consumer, Place};
use crate::limits::{
    RECEIVE_LIMIT_BYTES, RECEIVE_MAJORITY_LIMIT_MS, RECEIVE_PAUSE_MS, SUBSCRIBE_CHECK_INTERVAL_MS,
    SUBSCRIBE_REDELIVERY_MS,
};

/// The caller that gets messages.
pub(super) type Receiver<'a> = (&'a Authorized, &'a Consumer);

struct ReceiveInput {
    queue: request_fields::NameOrArn,
    limit: u32,
    visibility_s: Option<u32>,
    /// `None` for the queue's default.
    wait_s: Option<u32>,
    attempt: Option<String>,
}

fn check_receive(_: &Authorized, request: ReceiveMessageRequest) -> Result<ReceiveInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let limit = at_most("MaxMessages", request.max_messages, RECEIVE_LIMIT_MESSAGES)?.max(1);
    let visibility = request.visibility_timeout;
    let visibility_s =
        visibility.map(|asked| at_most("VisibilityTimeout", asked, VISIBILITY_LIMIT_SECONDS)).transpose()?;
    let wait_s = at_most("WaitSeconds", request.wait_seconds, RECEIVE_WAIT_LIMIT_SECONDS)?;
    let attempt = Some(request.receive_request_attempt_id).filter(|id| !id.is_empty());
    attempt
        .as_deref()
        .map_or(Ok(()), order::check_key)
        .map_err(|why| errors::field("ReceiveRequestAttemptId", why, ""))?;
    Ok(ReceiveInput { queue, attempt, limit, visibility_s, wait_s: (!request.use_queue_wait).then_some(wait_s) })
}

impl Handlers {
    async fn receive(&self, validated: Validated<ReceiveInput>) -> Result<ReceiveMessageResponse, Refusal> {
        let (permit, ReceiveInput { queue, limit, visibility_s, wait_s, attempt }) = validated.into_parts();
        let view = self.services.view_store.current();
        let queue = ApiService::find_queue(&view, &permit, &queue)?;
        let uid = queue.uid;
        let own_ms = u64::from(queue.settings.visibility_s) * 1_000;
        let visibility_ms = visibility_s.map_or(own_ms, |seconds| u64::from(seconds) * 1_000);
        let wait_ms = u64::from(wait_s.unwrap_or(queue.receive_wait_s)) * 1_000;
        let began = self.services.clock.boot();
        let left_ms = || wait_ms.saturating_sub(self.services.clock.boot().since(began));
        let fifo = queue.is_fifo().then(|| {
            let attempt =
                attempt.map(|id| self.services.put.receive_token(&view, &queue, (permit.caller_account(), &id)));
            Box::new(FifoReceive { attempt, ..FifoReceive::default() })
        });
        let asked = Receive { queue: uid.0, limit, visibility_ms, redrive: None, fifo, wait_ms: 0 };
        let wait = self.state.consumers.wait(Consumer::of(&permit, uid), false, &self.services.clock);
        let receiver = (&permit, &wait.consumer);
        let mut messages = self.receive_now(receiver, &view, &asked).await?;
        let mut retired = Box::pin(permit.draining());
        let poll = self.state.long_polls.join(uid);
        let mut turn = None;
        while messages.is_empty() && left_ms() > 0 {
            let visible = async {
                if turn.is_none() {
                    turn = Some(poll.turn().await);
                } else {
                    // Another consumer was faster, or the leader's clock is behind. Pause to avoid a busy loop.
                    tokio::time::sleep(Duration::from_millis(RECEIVE_PAUSE_MS)).await;
                }
                let wait = self.services.leaders.visible(uid, left_ms());
                self.state.watches.limited(permit.caller_account(), view.sharing_accounts(), wait).await;
            };
            tokio::select! {
                _ = tokio::time::timeout(Duration::from_millis(left_ms()), visible) => {}
                refusal = self.reach_lost(uid) => return Err(refusal),
                () = self.stack.drained() => break,
                () = &mut retired => break,
            }
            // The permission may have been revoked during the wait.
            permit.reauthorize()?;
            if turn.is_some() {
                messages = self.receive_now(receiver, &self.services.view_store.current(), &asked).await?;
            }
        }
        // Only now, so that a long poll still gets the messages under other keys as they arrive.
        if messages.is_empty()
            && let Some(failure) = self.state.key_failures.recent(uid, self.services.clock.boot())
        {
            return Err(failure);
        }
        Ok(ReceiveMessageResponse { messages })
    }

    async fn receive_now(
        &self,
        receiver: Receiver<'_>,
        view: &View,
        asked: &Receive,
    ) -> Result<Vec<QueueMessage>, Refusal> {
        let (queue, limit) = (Uid(asked.queue), asked.limit);
        check_key(view, queue)?;
        let (mut messages, mut failure) = (Vec::new(), None);
        let mut bytes = 0;
        let is_attempt = asked.fifo.as_ref().is_some_and(|fifo| fifo.attempt.is_some());
        let groups = if is_attempt && !view.has(Feature::FifoGroups) {
            // The messages of an earlier attempt are hidden, so their group would not report them.
            view.queue_by_uid(queue).map(|queue| fifo_groups(view, queue)).unwrap_or_default()
        } else if is_attempt && let Some((group, again)) = self.repeat_attempt(view, asked).await? {
            let (messages, refusal) = self.decrypt_messages(receiver, view, group, again).await;
            return refusal.filter(|_| messages.is_empty()).map_or(Ok(messages), Err);
        } else {
            self.state.group_turns.order(queue, self.services.leaders.groups_with_messages(queue).await)
        };
        let redrive = if groups.is_empty() { None } else { redrive(&self.services, view, queue) };
        for group in groups {
            let left = limit - u32::try_from(messages.len()).unwrap_or(limit).min(limit);
            // Each group applies its own byte limit, so query another only while the response is still small.
            // One group answers the repeat of an attempt.
            if left == 0 || bytes > RECEIVE_LIMIT_BYTES / 3 || (is_attempt && left < limit) {
                break;
            }
            let command = Receive { limit: left, redrive: redrive.clone(), ..asked.clone() };
            let received = self.services.leaders.receive(group, command).await;
            let received = match received {
                Ok(received) => received,
                // Return the messages already received. The rest stay in the queue.
                Err(_) if !messages.is_empty() => break,
                Err(error) => return Err(errors::query_error(&error)),
            };
            let (decrypted, refusal) = self.decrypt_messages(receiver, view, group, received).await;
            bytes += decrypted.iter().map(|it| send_message::size(&it.body, &it.message_attributes)).sum::<usize>();
            messages.extend(decrypted);
            failure = failure.or(refusal);
        }
        if messages.is_empty() {
            failure.map_or_else(|| self.check_reach(queue), Err)?;
        }
        Ok(messages)
    }

    /// Returns the messages that an earlier receive with the same attempt id got, if they are unchanged.
    async fn repeat_attempt(
        &self,
        view: &View,
        asked: &Receive,
    ) -> Result<Option<(GroupId, Vec<LeasedMessage>)>, Refusal> {
        let (leaders, queue) = (&self.services.leaders, Uid(asked.queue));
        let fifo = asked.fifo.clone().map(|fifo| Box::new(FifoReceive { only_repeats: true, ..*fifo }));
        let (repeat, unreachable) = (Receive { fifo, ..asked.clone() }, leaders.unreachable_groups());
        let groups = fifo::possible_groups(view, queue).into_iter().filter(|group| !unreachable.contains(group));
        let repeats = groups.map(|group| {
            let repeat = repeat.clone();
            async move {
                // This question saves a replicated write.
                let depth = leaders.depth(group, queue).await?;
                let may_have_them = depth.in_flight > 0 || depth.more;
                Ok((group, if may_have_them { leaders.receive(group, repeat).await? } else { Vec::new() }))
            }
        });
        let answers: Vec<_> = try_join_all(repeats).await.map_err(|error| errors::query_error(&error))?;
        Ok(answers.into_iter().find(|(_, messages)| !messages.is_empty()))
    }

    async fn reach_lost(&self, queue: Uid) -> Refusal {
        loop {
            tokio::time::sleep(Duration::from_millis(SUBSCRIBE_CHECK_INTERVAL_MS)).await;
            if let Err(refusal) = self.check_reach(queue) {
                return refusal;
            }
        }
    }

    /// Fails if the queue may have messages in a group that this node cannot ask. It must not look empty then.
    pub(super) fn check_reach(&self, queue: Uid) -> Result<(), Refusal> {
        self.check_majority()?;
        let mut groups = self.services.leaders.unreachable_groups();
        if groups.is_empty() {
            return Ok(());
        }
        let view = self.services.view_store.current();
        let possible = fifo::possible_groups(&view, queue);
        groups.retain(|group| possible.contains(group));
        let Some(first) = groups.first() else { return Ok(()) };
        let message = format!(
            "this node found no message, but cannot reach the leader of {} of the shard groups, such as {first}, which \
             may have some; try another node, and run `bascule cluster status`",
            groups.len()
        );
        Err(Refusal::new(Reason::NoLeader, message))
    }

    /// Fails on a node that is cut off. It cannot ask the leaders, so every queue looks empty to it.
    pub(super) fn check_majority(&self) -> Result<(), Refusal> {
        if self.services.view_store.freshness().is_within(self.services.clock.boot(), RECEIVE_MAJORITY_LIMIT_MS) {
            return Ok(());
        }
        let message = format!(
            "this node has not reached a majority of the cluster for {RECEIVE_MAJORITY_LIMIT_MS} ms, so it may not see \
             the queue's messages; try another node"
        );
        Err(Refusal::new(Reason::StaleView, message).with_metadata("limit", RECEIVE_MAJORITY_LIMIT_MS.to_string()))
    }

    /// Decrypts received messages. Those whose key is denied or unusable return to the queue after a pause, so that they
    /// do not block messages under other keys. Also returns the reason for that.
    pub(super) async fn decrypt_messages(
        &self,
        (permit, consumer): Receiver<'_>,
        view: &View,
        group: GroupId,
        received: Vec<LeasedMessage>,
    ) -> (Vec<QueueMessage>, Option<Refusal>) {
        let (mut messages, mut waiting, mut failure) = (Vec::with_capacity(received.len()), Vec::new(), None);
        let (mut keys, mut unreadable, mut sent) = (BTreeMap::new(), Vec::new(), Vec::with_capacity(received.len()));
        for message in received {
            if waiting
                .iter()
                .chain(&unreadable)
                .any(|earlier: &LeasedMessage| message.message.is_in_group_of(&earlier.message))
            {
                waiting.push(message);
                continue;
            }
            let denial = message_keys(view, &message.message).find_map(|key| {
                keys.entry(key.uid).or_insert_with(|| permit.authorize_message_key(key)).as_ref().err().cloned()
            });
            if denial.is_some() {
                failure = denial;
                waiting.push(message);
                continue;
            }
            match self.decrypt_message(view, group, &message).await {
                Ok(Some(decrypted)) => {
                    messages.push(decrypted);
                    sent.push(message);
                }
                Ok(None) => unreadable.push(message),
                Err(refusal) => {
                    waiting.push(message);
                    failure = Some(refusal);
                }
            }
        }
        if !waiting.is_empty() {
            self.return_to_queue(group, &waiting, SUBSCRIBE_REDELIVERY_MS).await;
        }
        if let Some(failure) = &failure {
            self.state.key_failures.add(consumer.queue, failure, self.services.clock.boot());
        }
        if !sent.is_empty() {
            self.report_receive((permit, consumer), view, group, &sent);
        }
        (messages, failure)
    }

    /// Tells the list of consumers, the history and the metrics who gets these messages.
    fn report_receive(&self, (permit, consumer): Receiver<'_>, view: &View, group: GroupId, sent: &[LeasedMessage]) {
        let (clock, messages) = (&*self.services.clock, || sent.iter().map(|it| &it.message));
        let repeated = || messages().filter(|it| it.receive_count() > 1 && it.last_error().is_empty());
        let redrive = view.queue_by_uid(consumer.queue).and_then(|queue| queue.settings.redrive.as_ref());
        let is_last_repeat = redrive.is_some_and(|redrive| repeated().any(|it| it.receive_count() >= redrive.after));
        let places: Vec<_> = sent.iter().map(|it| Place::of(group, it.receipt)).collect();
        self.state.consumers.note(
            consumer,
            Call::Receive { repeats: repeated().count(), is_last_repeat },
            &places,
            clock,
        );
        self.state.consumers.check_right(consumer, permit, clock.boot());
        let mut ids = Vec::with_capacity(sent.len() * ID_BYTES);
        ids.extend(messages().flat_map(|it| it.delivery_id().unwrap_or_default().0));
        let steps = MessageSteps {
            at_ms: clock.wall().0,
            ids,
            receive_counts: messages()
                .map(|it| it.receive_count().saturating_add(it.earlier_receive_count()))
                .collect(),
            consumer: consumer.name(),
            ..MessageSteps::of(StepKind::Received, consumer.queue.0)
        };
        self.services.put.steps().observe(view, Step::Messages(&steps));
    }

    /// Puts messages back in the queue if they cannot be decrypted yet. They become visible after `visible_in_ms`. No
    /// consumer saw them, so the receive does not count towards the redrive limit.
    pub(super) async fn return_to_queue(&self, group: GroupId, received: &[LeasedMessage], visible_in_ms: u64) {
        let settlements = received.iter().map(|received| Settlement {
            receipt: Some(received.receipt),
            visible_in_ms: Some(visible_in_ms),
            unseen: true,
            accepts_older: false,
        });
        if let Err(error) = self.services.leaders.settle(group, settlements.collect()).await {
            tracing::warn!(%group, %error, "cannot return undecrypted messages to the queue; they will reappear after their visibility timeout");
        }
    }

    /// Decrypts a message for its consumer. Returns `None` if it is permanently unreadable; it then stays in the queue.
    async fn decrypt_message(
        &self,
        view: &View,
        group: GroupId,
        received: &LeasedMessage,
    ) -> Result<Option<QueueMessage>, Refusal> {
        let message = &received.message;
        let Some(place) = FrameBinding::of_message(message) else {
            tracing::error!(%group, sequence = received.receipt.sequence, "skipping a queue message written by a newer version; upgrade this node to read it");
            return Ok(None);
        };
        let payload = match self.services.crypto.decrypt(view, place, message.frame()).await {
            Ok(payload) => payload,
            Err(error @ PayloadCryptoError::Payload(_)) => {
                tracing::error!(%group, sequence = received.receipt.sequence, %error, "skipping a queue message written by a newer version; upgrade this node to read it");
                return Ok(None);
            }
            // Its owner has destroyed the key, so there is nothing to report.
            Err(error @ PayloadCryptoError::CustomerKey(_)) if error.is_final() => {
                if message.fifo().is_some() {
                    // It would hold back its group for nothing. If this fails, the next receive tries again.
                    let delete = Settlement {
                        receipt: Some(received.receipt),
                        visible_in_ms: None,
                        unseen: false,
                        accepts_older: false,
                    };
                    let _ = self.services.leaders.settle(group, vec![delete]).await;
                }
                return Ok(None);
            }
            Err(error) if error.is_final() => {
                tracing::error!(%group, sequence = received.receipt.sequence, %error, "skipping a queue message that cannot be decrypted");
                return Ok(None);
            }
            Err(error) => return Err(errors::crypto_error(&error)),
        };
        // Older nodes cannot read a handle that includes the time.
        let received_at = Services::cluster(view)?.has(Feature::ReceiptTimes).then(|| self.services.clock.wall());
        // A repeated receive from a FIFO queue gets the same handle.
        let received_at = message.fifo().map(|fifo| Millis(fifo.received_ms)).or(received_at);
        let receipt_handle = receipts::write(&self.services.handles, group, &received.receipt, received_at);
        Ok(Some(QueueMessage {
            receipt_handle,
            ..self.readable(view, message, received.receipt.sequence, payload).await
        }))
    }
}

handlers! {
    ReceiveMessageRequest: check_receive => receive;
}
