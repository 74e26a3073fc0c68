//! Moves one second's share of a task's messages.
//!
//! A message is received without being hidden, and encrypted for its destination. One command then stores the new
//! message and deletes the old one in the same shard group, unless a consumer has received it since. Only a message for
//! a FIFO queue that is not its source may have to change groups, which takes three commands.

use futures_util::future::join_all;

use bascule_authz::EVENTS_SERVICE;
use bascule_authz::entrance::{Destination, Sender};
use bascule_authz::permit::Permit;
use bascule_delivery::context::DeliveryContext;
use bascule_model::arn::Arn;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::event_text::{TextPermit, TextReader, key_of};
use bascule_routing::move_tasks::{RATE_LIMIT_PER_SECOND, message_keys};
use bascule_routing::payload_crypto::FrameBinding;
use bascule_routing::put::fifo_group;
use bascule_routing::queue_space::SizeSources;
use bascule_statemachine::codec::control::move_tasks::{MoveState, MoveTask};
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::{MessageAttribute, Payload};
use bascule_statemachine::codec::shard::{Command, FifoReceive, Kind, NewMessage, Receive, SendMessages, Settlement};
use bascule_statemachine::limits::SMALL_RECEIVE_LIMIT_ROWS;
use bascule_statemachine::ports::query::{LeaderQueries, QueueSize};
use bascule_statemachine::shard::reply::{LeasedMessage, Reply, SettleResult};
use bascule_statemachine::shard::stored::{BodyKind, REDRIVE_SOURCE, StoredMessage};
use bascule_view::{Queue, View};

use super::{ROUND_MS, finish};

/// Enough for a send that waits for an election.
const HIDDEN_WHILE_MOVING_MS: u64 = 30_000;

// The first two codes are those of SQS.
const NO_SOURCE: &str = "CouldNotDetermineMessageSource: some messages did not come from a queue that uses this \
                         dead-letter queue; send those of targets back with `bascule dead-letter redrive --queue`, \
                         and start a task with a destination for the others";
const NO_DESTINATION: &str = "AWS.SimpleQueueService.NonExistentQueue: the destination queue was deleted";
const DENIED: &str = "AccessDenied: a policy denies sqs:SendMessage on the destination of some messages; \
                      `bascule audit lookup --refused` names it";
const KEY_DENIED: &str = "AccessDenied: the caller that started the task needs kms:Decrypt on the key of some messages";
const UNREADABLE: &str = "MessageUnreadable: some messages cannot be decrypted; their key may have been destroyed";

/// Why a message stays in the dead-letter queue.
enum Obstacle {
    /// This task can never move it.
    Skip(&'static str),
    /// A later round may move it.
    Wait(String),
}

fn wait(error: impl ToString) -> Obstacle {
    Obstacle::Wait(error.to_string())
}

/// One round of one task.
pub(super) struct Round<'a> {
    pub(super) context: &'a DeliveryContext,
    pub(super) leaders: &'a dyn LeaderQueries,
    pub(super) view: &'a View,
    /// The dead-letter queue.
    pub(super) source: Uid,
}

impl Round<'_> {
    /// Moves messages and records the progress in `task`. A group that cannot go on does not hold up the others.
    pub(super) async fn run(&self, task: &mut MoveTask) {
        if task.destinations.iter().all(|uid| self.view.queue_by_uid(Uid(*uid)).is_none()) {
            return finish(task, MoveState::Failed, NO_DESTINATION);
        }
        let began = self.context.clock.boot();
        let mut allowed =
            u64::from(if task.rate_per_second == 0 { RATE_LIMIT_PER_SECOND } else { task.rate_per_second });
        let mut groups = std::mem::take(&mut task.groups);
        task.reason.clear();
        for left in &mut groups {
            while left.messages > 0 && allowed > 0 && self.context.clock.boot().since(began) < ROUND_MS {
                let limit = left.messages.min(allowed).min(SMALL_RECEIVE_LIMIT_ROWS as u64);
                match self.batch(task, GroupId(left.group), limit as u32, &mut left.messages).await {
                    Ok(examined) => allowed = allowed.saturating_sub(examined as u64),
                    Err(why) => {
                        allowed -= limit;
                        task.reason = format!("Waiting: {why}");
                        break;
                    }
                }
            }
        }
        groups.retain(|left| left.messages > 0);
        if groups.is_empty() {
            let reason = std::mem::take(&mut task.skip_reason);
            return finish(task, if reason.is_empty() { MoveState::Completed } else { MoveState::Failed }, &reason);
        }
        // Otherwise a group that waits could use up every round.
        groups.rotate_left(1);
        task.groups = groups;
    }

    /// Examines up to `limit` messages and returns how many. Deducts from `left` those that need no further attempt.
    async fn batch(&self, task: &mut MoveTask, group: GroupId, limit: u32, left: &mut u64) -> Result<usize, String> {
        // The messages move side by side, so a FIFO queue gives one of each group.
        let is_fifo = self.view.queue_by_uid(self.source).is_some_and(|queue| queue.is_fifo());
        let fifo = is_fifo.then(|| Box::new(FifoReceive { heads_only: true, ..FifoReceive::default() }));
        let received =
            self.leaders.receive(group, Receive { queue: self.source.0, limit, fifo, ..Receive::default() }).await;
        let received = received.map_err(|error| error.to_string())?;
        if received.is_empty() {
            if is_fifo && self.leaders.depth(group, self.source).await.map_err(|error| error.to_string())?.visible > 0 {
                return Err("a consumer has received the first message of each remaining group".to_owned());
            }
            *left = 0;
        }
        let attempts: Vec<_> = received.iter().map(|message| self.attempt(task, group, message)).collect();
        let results = join_all(attempts).await;
        let is_any_moved = results.iter().any(Result::is_ok);
        if is_fifo && received.len() < limit as usize && results.iter().all(|it| matches!(it, Err(Obstacle::Skip(_)))) {
            *left = 0;
        }
        let (mut stayed, mut waits_for) = (Vec::new(), None);
        for (message, result) in received.iter().zip(results) {
            if result.is_err() {
                stayed.push(Settlement {
                    receipt: Some(message.receipt),
                    visible_in_ms: Some(0),
                    unseen: true,
                    accepts_older: false,
                });
            }
            match result {
                Ok(true) => task.moved += 1,
                // It may become visible again.
                Ok(false) => continue,
                Err(Obstacle::Skip(reason)) => {
                    reason.clone_into(&mut task.skip_reason);
                    // It stays the first of its group, and is received again with each batch.
                    if is_fifo && is_any_moved {
                        continue;
                    }
                }
                Err(Obstacle::Wait(why)) => {
                    waits_for = Some(why);
                    continue;
                }
            }
            *left = left.saturating_sub(1);
        }
        if !stayed.is_empty() {
            // The task's receive must not count as one of a consumer.
            self.leaders.settle(group, stayed).await.map_err(|error| error.to_string())?;
        }
        waits_for.map_or(Ok(received.len()), Err)
    }

    /// Returns whether the message was moved. It is not if a consumer has received or deleted it in the meantime.
    async fn attempt(&self, task: &MoveTask, group: GroupId, received: &LeasedMessage) -> Result<bool, Obstacle> {
        let DeliveryContext { put, propose, clock, .. } = self.context;
        let queue = self.destination(task, &received.message).ok_or(Obstacle::Skip(NO_SOURCE))?;
        let permit = self.permit(task, queue, &received.message)?;
        let payload = self.payload(&received.message).await?;
        let message =
            put.moved_message(self.view, queue, &payload, key_of(received.message.frame())).await.map_err(wait)?;
        // Held until the message is stored.
        let _reservation = if queue.has_limit() {
            let sources = SizeSources { tables: None, leaders: self.leaders, propose: &**propose, clock: &**clock };
            let needed = QueueSize { messages: 1, bytes: counted_bytes(&message.frame) as u64 };
            let spaces = put.queue_spaces();
            Some(spaces.reserve(&sources, (queue.uid, &queue.settings), self.view, needed).await.map_err(wait)?)
        } else {
            None
        };
        if fifo_group(self.view, queue, &message).is_some_and(|destination| destination != group) {
            return self.move_out_of(group, received, (permit, queue), message).await;
        }
        let messages = vec![NewMessage { replaces: Some(received.receipt), token: None, ..message }];
        let command =
            Command { kind: Some(Kind::SendMessages(SendMessages { queue: permit.destination().0, messages })) };
        match propose.shard(group, None, vec![command]).await.map_err(wait)?.as_slice() {
            [Reply::Appended(sequences)] => Ok(!sequences.is_empty()),
            [Reply::NoQueue] => Err(Obstacle::Skip(NO_DESTINATION)),
            _ => Err(wait(format!("{group} did not store a message"))),
        }
    }

    /// Hides the old message from consumers, sends the new one, and deletes the old one. After a failure in between, the
    /// old one is sent again, and its token drops the repeat.
    async fn move_out_of(
        &self,
        group: GroupId,
        old: &LeasedMessage,
        (permit, queue): (Permit, &Queue),
        new: NewMessage,
    ) -> Result<bool, Obstacle> {
        let settle = |visible_in_ms| {
            let settlement = Settlement { receipt: Some(old.receipt), visible_in_ms, ..Settlement::default() };
            self.leaders.settle(group, vec![settlement])
        };
        if settle(Some(HIDDEN_WHILE_MOVING_MS)).await.map_err(wait)? != [SettleResult::Moved] {
            return Ok(false);
        }
        let put = &self.context.put;
        let token = put.move_token(self.view, queue, (old.receipt, old.message.event_id().unwrap_or_default()), &new);
        let sent = put.deliver(permit, NewMessage { token: Some(Box::new(token)), ..new }).await.map_err(wait)?;
        sent.ok_or(Obstacle::Skip(NO_DESTINATION))?.into_iter().try_for_each(|it| it.map(drop).map_err(wait))?;
        match settle(None).await.map_err(wait)?.as_slice() {
            [SettleResult::Deleted | SettleResult::Gone] => Ok(true),
            _ => Err(wait(format!("{group} did not delete a moved message"))),
        }
    }

    fn permit(&self, task: &MoveTask, queue: &Queue, message: &StoredMessage) -> Result<Permit, Obstacle> {
        let source = self.view.queue_by_uid(self.source).ok_or_else(|| wait("the dead-letter queue was deleted"))?;
        let (sender, to) = (Sender::move_task(self.view, source, task.starter.as_ref()), Destination::Queue(queue));
        if message_keys(self.view, message).any(|key| !sender.may_decrypt(self.view, key, self.context.clock.wall())) {
            return Err(Obstacle::Skip(KEY_DENIED));
        }
        let decided = sender.decide(self.view, to, None, self.context.clock.wall(), |_, _| {});
        self.context.put.steps().entrances().add(self.view, &sender, to, decided.as_ref().err(), 1);
        decided.map_err(|_| Obstacle::Skip(DENIED))
    }

    /// Returns only a queue to which the caller was allowed to send, and never a later one of the same name.
    fn destination(&self, task: &MoveTask, message: &StoredMessage) -> Option<&Queue> {
        let origin = || message.attributes().find_map(|(name, arn)| (name == REDRIVE_SOURCE).then_some(arn));
        let arn = if task.destination_arn.is_empty() { origin()? } else { task.destination_arn.as_str() };
        let queue = self.view.queue_of(&Arn::parse("Arn", arn).ok()?)?;
        task.destinations.contains(&queue.uid.0).then_some(&**queue)
    }

    /// Decrypts a message, and adds to its payload what only its row says.
    async fn payload(&self, message: &StoredMessage) -> Result<Payload, Obstacle> {
        let binding = FrameBinding::of_message(message).ok_or(Obstacle::Skip(UNREADABLE))?;
        let decrypted = self.context.crypto.decrypt(self.view, binding, message.frame()).await;
        let mut payload =
            decrypted.map_err(|error| if error.is_final() { Obstacle::Skip(UNREADABLE) } else { wait(error) })?;
        if message.body_kind() != Some(BodyKind::Sent) {
            EVENTS_SERVICE.clone_into(&mut payload.sender_id);
        }
        if message.fifo().is_some() {
            payload.deduplication_id = message.delivery_id().unwrap_or_default().to_string();
        }
        // The dead letter of a rule keeps RULE_ARN, ERROR_CODE and the like.
        let permit = TextPermit::for_receiver(message, &payload);
        let attributes = TextReader::new(&self.context.crypto, self.view, Some(permit)).attributes(message).await;
        let kept = attributes.into_iter().filter(|(name, value)| name != REDRIVE_SOURCE && !value.is_empty());
        payload.attributes.extend(kept.map(|(name, value)| MessageAttribute {
            name,
            data_type: "String".to_owned(),
            value: value.into(),
        }));
        Ok(payload)
    }
}
