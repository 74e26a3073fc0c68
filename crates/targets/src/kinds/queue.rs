//! Delivers to built-in queues by encrypting the message and storing it with a separate command.
//!
//! In: a delivery that could not be enqueued at publish time, because its input is transformed, it has a message
//! group or is ordered, or the queue has a size limit or its own key.
//! Out: the message in the queue.
//! Never: more messages than the queue's limit allows.

use std::sync::Arc;
use std::time::Duration;

use bascule_authz::EVENTS_SERVICE;
use bascule_authz::permit::Permit;
use bascule_authz::target_authz::SEND_MESSAGE;
use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::id::EventId;
use bascule_model::order::{check_key, content_id};
use bascule_model::queue::Queue as Settings;
use bascule_model::target::{KindSettings, Target};
use bascule_model::uid::Uid;
use bascule_routing::error::EntryError;
use bascule_routing::put::Sent;
use bascule_routing::queue_space::{QueueReservation, ReserveError, SizeSources};
use bascule_routing::quotas::Store;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Command, Enqueue, Kind};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::QueueSize;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::{Bus, Lane, View, transform};

use crate::code::DeadLetterCode;
use crate::kind::{Invocation, Invoker, TargetKind, TargetObstacle, TargetPorts};
use crate::limits::QUEUE_SPACE_WAIT_LIMIT_MS;
use crate::message_key;
use crate::outcome::AttemptOutcome;

/// The queue target kind.
pub(super) struct Queue;

impl TargetKind for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn label(&self) -> &'static str {
        "queue"
    }

    fn feature(&self) -> Feature {
        Feature::Base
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

    fn check(&self, target: &Target) -> Result<(), Fault> {
        let KindSettings::Sqs { message_group_id } = &target.settings else { return Ok(()) };
        transform::check_parameter("SqsParameters.MessageGroupId", message_group_id)
    }

    fn action(&self) -> &'static str {
        SEND_MESSAGE
    }

    fn obstacle(&self, view: &View, arn: &Arn) -> Option<TargetObstacle> {
        view.account_here(arn).filter(|_| view.queue_of(arn).is_none())?;
        Some(TargetObstacle::Missing(format!("Queue `{}`", arn.queue_name().ok()??)))
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn invoker(&self, ports: &Arc<TargetPorts>) -> Option<Box<dyn Invoker>> {
        Some(Box::new(QueueInvoker { ports: Arc::clone(ports) }))
    }
}

struct QueueInvoker {
    ports: Arc<TargetPorts>,
}

impl Invoker for QueueInvoker {
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome> {
        Box::pin(async move { self.send(target, &invocation).await.unwrap_or_else(|outcome| outcome) })
    }

    fn check<'a>(&'a self, view: &'a View, lane: &'a Arc<Lane>) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        let found = view.queue_of(&lane.target.arn).map(|_| "The queue exists.".to_owned());
        Box::pin(std::future::ready(found.ok_or_else(|| AttemptOutcome::missing("the queue"))))
    }

    fn forget_deleted(&self, view: &View) {
        self.ports.put.queue_spaces().keep(|uid| limited(view, uid).is_some());
    }
}

/// The queue, if it has a limit.
fn limited(view: &View, queue: Uid) -> Option<&Settings> {
    view.queue_by_uid(queue).filter(|queue| queue.has_limit()).map(|queue| &queue.settings)
}

/// Returns the payload in a form that every node can read. A span or a test event may have added W3C trace context.
fn storable(view: &View, payload: &Payload) -> Payload {
    let mut payload = payload.clone();
    if !view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::TraceContext)) {
        payload.keep_only_xray_header();
    }
    payload
}

/// Returns a schedule's own id, or the hash of the body if the queue asks for that, or else the id of the delivery.
fn deduplication_id(
    queue: &bascule_view::Queue,
    payload: &Payload,
    invocation: &Invocation<'_>,
) -> Result<String, AttemptOutcome> {
    if !payload.deduplication_id.is_empty() {
        let refused =
            |why| AttemptOutcome::refused(DeadLetterCode::InvalidParameter, format!("`MessageDeduplicationId`: {why}"));
        return check_key(&payload.deduplication_id).map(|()| payload.deduplication_id.clone()).map_err(refused);
    }
    // A test event, a resend or a replay must neither be dropped nor make the queue drop another event.
    let is_first = invocation.sequence.is_some() && !payload.is_sent_again;
    let by_content = queue.deduplicates_content && is_first && invocation.view.has(Feature::DeliveryDeduplication);
    Ok(if by_content { content_id(&payload.body) } else { invocation.delivery.to_string() })
}

fn outcome_of(sent: Sent) -> Result<AttemptOutcome, EntryError> {
    match sent.and_then(|mut results| results.pop()) {
        Some(result) => result.map(|_| AttemptOutcome::Accepted),
        None => Ok(AttemptOutcome::missing("the queue")),
    }
}

impl QueueInvoker {
    async fn send(&self, target: &Target, invocation: &Invocation<'_>) -> Result<AttemptOutcome, AttemptOutcome> {
        let permit = Permit::of_delivery(&invocation.view, invocation.permit);
        let found = permit.and_then(|permit| invocation.view.queue_by_uid(permit.destination()));
        let (permit, found) = permit.zip(found).ok_or_else(|| {
            let name = target.arn.queue_name().ok().flatten().map(|name| name.to_string()).unwrap_or_default();
            AttemptOutcome::missing_target(&invocation.view, &target.arn, &format!("queue `{name}`"))
        })?;
        let mut payload = storable(&invocation.view, &invocation.payload);
        // A target can have a group only from feature level 2 on.
        payload.message_group_id =
            message_key::of(target, &invocation.event, payload.order().as_ref())?.unwrap_or_default();
        if found.is_fifo() {
            check_key(&payload.message_group_id).map_err(|why| {
                AttemptOutcome::refused(DeadLetterCode::InvalidParameter, format!("`MessageGroupId`: {why}"))
            })?;
            payload.deduplication_id = deduplication_id(found, &payload, invocation)?;
            EVENTS_SERVICE.clone_into(&mut payload.sender_id);
        }
        let Some(sequence) = invocation.sequence else {
            return Box::pin(self.send_unstored(permit, found, invocation, &payload)).await;
        };
        let queue = found.uid;
        let bus = invocation.view.bus_by_uid(invocation.binding.bus).ok_or(AttemptOutcome::Cancelled)?;
        let room = self.ports.put.quotas().check_delivery(&invocation.view, bus.uid, found.account, Store::Queues);
        room.map_err(|exceeded| AttemptOutcome::over_quota(&exceeded))?;
        if found.is_fifo() {
            return Box::pin(self.send_fifo((permit, found), bus, invocation, &payload)).await;
        }
        let binding = invocation.binding.for_input();
        let no_key = || AttemptOutcome::NoKey { message: "the queue's account has no data key yet".to_owned() };
        let key = invocation.view.message_key(found, Some(bus)).ok_or_else(no_key)?;
        let frame = self.ports.crypto.encrypt(&invocation.view, key, binding, &payload).await;
        let frame = frame.map_err(|error| AttemptOutcome::NoKey { message: error.to_string() })?;
        // Held until the message is stored.
        let _reserved = self.reserve(&invocation.view, queue, &frame).await?;
        let (sequence, target) = (sequence.0, invocation.target.0);
        let delay_s = invocation.view.queue_by_uid(queue).map_or(0, |queue| queue.delay_s);
        let enqueue = Enqueue { sequence, target, queue: queue.0, frame, delay_s };
        let command = Command { kind: Some(Kind::Enqueue(enqueue)) };
        match self.ports.propose.shard(invocation.group, Some(invocation.term), vec![command]).await {
            // The command completes the delivery, whatever its outcome.
            Ok(replies) if matches!(replies.as_slice(), [Reply::Stored(_)]) => Ok(AttemptOutcome::Settled),
            Ok(replies) => {
                Err(AttemptOutcome::internal(format!("unexpected reply from the state machine: `{replies:?}`")))
            }
            // Retrying is safe: a repeated command finds the delivery already complete.
            Err(error) => Err(AttemptOutcome::internal(error)),
        }
    }

    /// A FIFO queue is in a shard group of its own, so the delivery ends later. Its id keeps a repeat from being stored.
    async fn send_fifo(
        &self,
        (permit, queue): (Permit, &bascule_view::Queue),
        bus: &Bus,
        Invocation { view, delivery, .. }: &Invocation<'_>,
        payload: &Payload,
    ) -> Result<AttemptOutcome, AttemptOutcome> {
        let message = self.ports.put.message(view, queue, payload, (EventId(delivery.0), Some(bus))).await;
        let message = message.map_err(|error| AttemptOutcome::NoKey { message: error.to_string() })?;
        let _reserved = self.reserve(view, queue.uid, &message.frame).await?;
        self.ports.put.deliver(permit, message).await.and_then(outcome_of).map_err(|error| match error {
            EntryError::Quota(exceeded) => AttemptOutcome::over_quota(&exceeded),
            _ => AttemptOutcome::internal(error),
        })
    }

    /// A test event or a pipe's record has no delivery that the message could complete, so it is sent as `SendMessage`
    /// would. Only a record from another queue of the account gets the room that a delivery has.
    async fn send_unstored(
        &self,
        permit: Permit,
        queue: &bascule_view::Queue,
        invocation: &Invocation<'_>,
        payload: &Payload,
    ) -> Result<AttemptOutcome, AttemptOutcome> {
        let (put, view) = (&self.ports.put, &*invocation.view);
        let failed = |error| match error {
            EntryError::Quota(exceeded) => AttemptOutcome::over_quota(&exceeded),
            EntryError::Refused(_) => AttemptOutcome::failed(DeadLetterCode::InternalError, error.to_string()),
            // Such as a disabled key or a full disk, which must not count against the message.
            _ => AttemptOutcome::postponed(error.to_string()),
        };
        let message = put.new_message(view, queue, payload, queue.delay_s).await.map_err(failed)?;
        let _reserved = self.reserve(view, queue.uid, &message.frame).await?;
        let lane = view.lane(invocation.target);
        let sent = match lane.filter(|it| view.pipe_of(it).is_some_and(|pipe| view.moves_within(pipe, queue.account))) {
            Some(lane) => {
                let room = put.quotas().check_delivery(view, lane.bus, queue.account, Store::Queues);
                room.map_err(|exceeded| AttemptOutcome::over_quota(&exceeded))?;
                put.deliver(permit, message).await
            }
            None => put.send(permit, vec![message]).await,
        };
        sent.and_then(outcome_of).map_err(failed)
    }

    async fn reserve(&self, view: &View, queue: Uid, frame: &[u8]) -> Result<Option<QueueReservation>, AttemptOutcome> {
        let Some(settings) = limited(view, queue) else { return Ok(None) };
        let (queue, bytes) = ((queue, settings), counted_bytes(frame) as u64);
        let TargetPorts { tables, leaders, propose, clock, put, .. } = &*self.ports;
        let sources =
            SizeSources { tables: Some(&**tables), leaders: &**leaders, propose: &**propose, clock: &**clock };
        let reserved = put.queue_spaces().reserve(&sources, queue, view, QueueSize { messages: 1, bytes });
        // The first count of a large queue is slow. Time out to release the event's memory; the count resumes on the
        // next attempt.
        let reserved = tokio::time::timeout(Duration::from_millis(QUEUE_SPACE_WAIT_LIMIT_MS), reserved).await;
        match reserved {
            Ok(Ok(reservation)) => Ok(Some(reservation)),
            Ok(Err(ReserveError::Full(message))) => {
                Err(AttemptOutcome::failed(DeadLetterCode::ResourceLimitExceeded, message))
            }
            Ok(Err(error)) => Err(AttemptOutcome::internal(error)),
            Err(_) => Err(AttemptOutcome::internal("the messages of the queue are still being counted")),
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::trace::TraceContext;

    use super::{Payload, View, storable};

    #[test]
    fn below_its_feature_level_a_trace_context_is_stored_as_a_trace_header() {
        let context = TraceContext { trace_id: [1; 16], span_id: [2; 8], flags: 1, state: "a=1".to_owned() };
        let stored = storable(&View::default(), &Payload::default().with_trace(Some(&context)));
        assert_eq!(stored, Payload { trace_header: context.xray(), ..Payload::default() });
    }
}
