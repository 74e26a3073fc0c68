//! Delivers to built-in queues by encrypting the message and storing it with a separate command.
//!
//! In: a delivery that could not be enqueued at publish time, because its input is transformed or the queue has a size
//! limit.
//! Out: the message in the queue.
//! Never: more messages than the queue's limit allows.

mod space;

use std::sync::Arc;
use std::time::Duration;

use bascule_keyring::context::RecordKind;
use bascule_model::ambient::Pending;
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::queue::Queue as Settings;
use bascule_model::target::Target;
use bascule_model::uid::Uid;
use bascule_routing::rights::invoking::SEND_MESSAGE;
use bascule_routing::vault::Place;
use bascule_routing::view::View;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::codec::shard::{Command, Enqueue, Kind};
use bascule_statemachine::shard::reply::Reply;

use crate::attempted::Attempted;
use crate::kind::{Caller, Obstacle, Order, Ports, TargetKind};
use crate::kinds::queue::space::{QueueSpaces, Reserved};
use crate::limits::QUEUE_SPACE_WAIT_LIMIT_MS;

/// The queue target kind.
pub(super) struct Queue;

impl TargetKind for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn label(&self) -> &'static str {
        "queue"
    }

    /// Claims every `sqs` ARN, so that a bad name is reported as an invalid queue name.
    fn owns(&self, arn: &Arn) -> bool {
        arn.service() == "sqs"
    }

    fn check_arn(&self, arn: &Arn) -> Result<(), Fault> {
        match arn.queue_name()? {
            Some(_) => Ok(()),
            None => Err(Fault::invalid("Arn", "the queue name is invalid", &arn.to_string())),
        }
    }

    fn action(&self) -> &'static str {
        SEND_MESSAGE
    }

    fn obstacle(&self, view: &View, arn: &Arn) -> Option<Obstacle> {
        view.account_here(arn).filter(|_| view.queue_of(arn).is_none())?;
        Some(Obstacle::Missing(format!("Queue `{}`", arn.queue_name().ok()??)))
    }

    fn caller(&self, ports: &Arc<Ports>) -> Box<dyn Caller> {
        Box::new(Messages { ports: Arc::clone(ports), spaces: QueueSpaces::default() })
    }
}

struct Messages {
    ports: Arc<Ports>,
    spaces: QueueSpaces,
}

impl Caller for Messages {
    fn call<'a>(&'a self, target: &'a Target, order: Order<'a>) -> Pending<'a, Attempted> {
        Box::pin(async move { self.send(target, &order).await.unwrap_or_else(|attempted| attempted) })
    }

    fn forget_deleted(&self, view: &View) {
        self.spaces.keep(|uid| limited(view, uid).is_some());
    }
}

/// The queue, if it has a limit.
fn limited(view: &View, queue: Uid) -> Option<&Settings> {
    view.queue_by_uid(queue).filter(|queue| queue.has_limit()).map(|queue| &queue.settings)
}

impl Messages {
    async fn send(&self, target: &Target, order: &Order<'_>) -> Result<Attempted, Attempted> {
        let queue = order.view.queue_of(&target.arn).map(|queue| queue.uid).ok_or_else(|| {
            let name = target.arn.queue_name().ok().flatten().map(|name| name.to_string()).unwrap_or_default();
            Attempted::missing_target(&order.view, &target.arn, &format!("queue `{name}`"))
        })?;
        let bus = order.view.bus_by_uid(order.place.bus).ok_or(Attempted::Cancelled)?;
        let place = Place { kind: RecordKind::Input, ..order.place };
        let frame = self.ports.vault.seal(&order.view, bus.key, place, &order.payload).await;
        let frame = frame.map_err(|error| Attempted::NoKey { message: error.to_string() })?;
        // Held until the message is stored.
        let _reserved = match limited(&order.view, queue) {
            Some(settings) => Some(self.reserve(&order.view, (queue, settings), frame.len() as u64).await?),
            None => None,
        };
        let (sequence, target) = (order.sequence.0, order.target.0);
        let enqueue = Enqueue { sequence, target, queue: queue.0, frame };
        let command = Command { kind: Some(Kind::Enqueue(enqueue)) };
        match self.ports.propose.shard(order.group, Some(order.term), vec![command]).await {
            // The command completes the delivery, whatever its outcome.
            Ok(replies) if matches!(replies.as_slice(), [Reply::Placed(_)]) => Ok(Attempted::Settled),
            Ok(replies) => Err(Attempted::internal(format!("unexpected reply from the state machine: `{replies:?}`"))),
            // Retrying is safe: a repeated command finds the delivery already complete.
            Err(error) => Err(Attempted::internal(error)),
        }
    }

    async fn reserve(&self, view: &View, queue: (Uid, &Settings), bytes: u64) -> Result<Reserved, Attempted> {
        let nodes = view.members.nodes().filter(|node| node.state == NodeState::Active).count() as u64;
        let reserved = self.spaces.reserve(&self.ports, queue, nodes, bytes);
        // The first count of a large queue is slow. Time out to release the event's memory; the count resumes on the
        // next attempt.
        let reserved = tokio::time::timeout(Duration::from_millis(QUEUE_SPACE_WAIT_LIMIT_MS), reserved).await;
        reserved.unwrap_or_else(|_| Err(Attempted::internal("the messages of the queue are still being counted")))
    }
}
