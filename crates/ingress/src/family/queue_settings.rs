//! Updates a queue's timeouts and size limits.

use bascule_api::status::Refusal;
use bascule_api::v1::{UpdateQueueRequest, UpdateQueueResponse};
use bascule_model::fault::Kind as Noun;
use bascule_model::name::QueueName;
use bascule_model::queue::Queue;
use bascule_statemachine::codec::control::{Kind, UpdateQueue};

use crate::family::{Front, given, queues};
use crate::rooms::{Rooms, Writing};
use crate::stack::{Checked, Permitted};
use crate::wire;

/// A validated UpdateQueue request.
pub(super) struct Update {
    queue: given::NameOrArn,
    settings: UpdateQueue,
    writing: Writing,
}

pub(super) fn check(_: &Permitted, request: UpdateQueueRequest) -> Result<Update, Refusal> {
    let queue = given::queue("QueueName", &request.queue_name)?;
    let UpdateQueueRequest { visibility_timeout_seconds, message_retention_seconds, max_messages, max_bytes, .. } =
        request;
    let given = [
        visibility_timeout_seconds.is_some(),
        message_retention_seconds.is_some(),
        max_messages.is_some(),
        max_bytes.is_some(),
    ];
    if !given.contains(&true) {
        let reason = "one of VisibilityTimeout, MessageRetentionPeriod, MaxMessages and MaxBytes must be given";
        return Err(wire::field("QueueAttributes", reason, ""));
    }
    // Validate the new values on a placeholder queue. The real queue is looked up later.
    let mut checked = Queue::new(QueueName::parse("any").map_err(wire::fault)?);
    checked.visibility_s = visibility_timeout_seconds.unwrap_or(checked.visibility_s);
    checked.retention_s = message_retention_seconds.unwrap_or(checked.retention_s);
    (checked.max_messages, checked.max_bytes) = (max_messages.unwrap_or_default(), max_bytes.unwrap_or_default());
    checked.check().map_err(wire::fault)?;
    let millis = |seconds: u32| u64::from(seconds) * 1_000;
    let settings = UpdateQueue {
        name: String::new(),
        visibility_ms: visibility_timeout_seconds.map(millis),
        retention_ms: message_retention_seconds.map(millis),
        max_messages,
        max_bytes,
    };
    Ok(Update { queue, settings, writing: given::writing(request.request_id, request.validate_only)? })
}

impl Front {
    pub(super) async fn update_a_queue(&self, checked: Checked<Update>) -> Result<UpdateQueueResponse, Refusal> {
        let (permit, Update { queue, settings, writing }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        let name = queue.here(&Rooms::cluster(&view)?.scope, permit.account(), Noun::Queue)?.to_owned();
        let kind = Kind::UpdateQueue(UpdateQueue { name: name.clone(), ..settings });
        let changed = self.rooms.change(&permit, writing, [0; 16], kind).await?;
        let queue = changed.view.queue(permit.account(), &name);
        let queue = queue.map(|queue| queues::shown(&changed.view, queue)).transpose()?;
        Ok(UpdateQueueResponse { queue, control_index: changed.index.0 })
    }
}
