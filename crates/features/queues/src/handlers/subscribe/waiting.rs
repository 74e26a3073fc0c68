//! Keeps a subscription's receives waiting at the leaders of the groups that have just had a message for it.
//!
//! The entry that stores the next message then also receives it. A waiting receive is never cancelled, because that
//! could lose its answer. It ends by itself, and returns its messages if the subscription has ended meanwhile.
//! Like a wait for an empty queue, one that joins no entry has no audit record.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::oneshot;

use bascule_ingress::audit::CallAudit;
use bascule_ingress::errors;
use bascule_model::ambient::{PortFuture, TaskKind};
use bascule_model::time::BootMillis;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::Receive;
use bascule_statemachine::shard::reply::LeasedMessage;

use crate::Handlers;
use crate::limits::SUBSCRIBE_WAITING_LIMIT_MESSAGES;

/// Received messages. If nobody takes them, they become visible again, and the receive does not count.
struct Unsent {
    service: Handlers,
    group: GroupId,
    messages: Vec<LeasedMessage>,
    received: BootMillis,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if !self.messages.is_empty() {
            let (service, group, messages) = (self.service.clone(), self.group, std::mem::take(&mut self.messages));
            let give_back = async move { service.return_to_queue(group, &messages, 0).await };
            self.service.services.spawn.spawn(TaskKind::Call, Box::pin(give_back));
        }
    }
}

/// A waiting receive that has ended.
pub(super) struct Ended {
    pub(super) group: GroupId,
    /// The credits that were set aside for it.
    pub(super) limit: u32,
    unsent: Option<Unsent>,
}

impl Ended {
    /// How long its messages have been hidden without being sent.
    pub(super) fn age_ms(&self, now: BootMillis) -> u64 {
        self.unsent.as_ref().map_or(0, |unsent| now.since(unsent.received))
    }

    pub(super) fn into_messages(self) -> Vec<LeasedMessage> {
        self.unsent.map(|mut unsent| std::mem::take(&mut unsent.messages)).unwrap_or_default()
    }
}

/// The waiting receives of one subscription, at most one for each group.
#[derive(Default)]
pub(super) struct WaitingReceives {
    wanted: BTreeSet<GroupId>,
    open_groups: BTreeSet<GroupId>,
    open: FuturesUnordered<PortFuture<'static, Ended>>,
}

impl WaitingReceives {
    /// Notes that a receive got `count` messages from a group, which may soon have more.
    pub(super) fn received(&mut self, group: GroupId, count: usize) {
        if count > SUBSCRIBE_WAITING_LIMIT_MESSAGES {
            self.wanted.remove(&group);
        } else if !self.open_groups.contains(&group) {
            self.wanted.insert(group);
        }
    }

    /// Returns a group that should get a waiting receive, and forgets it.
    pub(super) fn take_wanted(&mut self) -> Option<GroupId> {
        self.wanted.pop_first()
    }

    pub(super) fn has_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    pub(super) fn start(&mut self, service: &Handlers, audit: Arc<CallAudit>, group: GroupId, receive: Receive) {
        let (limit, (done, result), own) = (receive.limit, oneshot::channel(), service.clone());
        let call = async move {
            let received = audit.scope(own.services.leaders.receive(group, receive)).await;
            match &received {
                Ok(_) => audit.succeed(None),
                Err(error) => audit.refuse(&mut errors::query_error(error)),
            }
            // If the failure lasts, the next poll reports it.
            let (messages, received) = (received.unwrap_or_default(), own.services.clock.boot());
            drop(done.send(Unsent { service: own, group, messages, received }));
        };
        service.services.spawn.spawn(TaskKind::Call, Box::pin(call));
        self.open_groups.insert(group);
        self.open.push(Box::pin(result.map(move |unsent| Ended { group, limit, unsent: unsent.ok() })));
    }

    /// Waits for the next receive to end. Returns `None` if none is open. Cancel safe.
    pub(super) async fn ended(&mut self) -> Option<Ended> {
        let ended = self.open.next().await?;
        self.open_groups.remove(&ended.group);
        Some(ended)
    }

    /// Waits for all receives to end, and returns their messages to the queue. The stream stays open meanwhile, so a
    /// node that drains does not stop before that, and a client that has closed it finds all messages in the queue.
    pub(super) async fn finish(&mut self, service: &Handlers) {
        while let Some(ended) = self.ended().await {
            let (group, messages) = (ended.group, ended.into_messages());
            if !messages.is_empty() {
                service.return_to_queue(group, &messages, 0).await;
            }
        }
    }
}
