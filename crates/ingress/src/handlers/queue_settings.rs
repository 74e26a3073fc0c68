//! Updates a queue's timeouts and size limits.

use bascule_api::status::Refusal;
use bascule_api::v1::{UpdateQueueRequest, UpdateQueueResponse};
use bascule_model::fault::Kind as Noun;
use bascule_model::name::QueueName;
use bascule_model::queue::Queue;
use bascule_statemachine::codec::control::{Kind, UpdateQueue};

use crate::errors;
use crate::handlers::{ApiService, queues, request_fields};
use crate::services::{Services, WriteOptions};
use crate::stack::{Authorized, Validated};

/// A validated UpdateQueue request.
pub(super) struct UpdateQueueInput {
    queue: request_fields::NameOrArn,
    settings: UpdateQueue,
    write_options: WriteOptions,
}

pub(super) fn check(_: &Authorized, request: UpdateQueueRequest) -> Result<UpdateQueueInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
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
        return Err(errors::field("QueueAttributes", reason, ""));
    }
    // Validate the new values on a placeholder queue. The real queue is looked up later.
    let mut validated = Queue::new(QueueName::parse("any").map_err(errors::fault)?);
    validated.visibility_s = visibility_timeout_seconds.unwrap_or(validated.visibility_s);
    validated.retention_s = message_retention_seconds.unwrap_or(validated.retention_s);
    (validated.max_messages, validated.max_bytes) = (max_messages.unwrap_or_default(), max_bytes.unwrap_or_default());
    validated.check().map_err(errors::fault)?;
    let millis = |seconds: u32| u64::from(seconds) * 1_000;
    let settings = UpdateQueue {
        name: String::new(),
        visibility_ms: visibility_timeout_seconds.map(millis),
        retention_ms: message_retention_seconds.map(millis),
        max_messages,
        max_bytes,
    };
    Ok(UpdateQueueInput {
        queue,
        settings,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

impl ApiService {
    pub(super) async fn handle_update_queue(
        &self,
        validated: Validated<UpdateQueueInput>,
    ) -> Result<UpdateQueueResponse, Refusal> {
        let (permit, UpdateQueueInput { queue, settings, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let name = queue.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Queue)?.to_owned();
        let kind = Kind::UpdateQueue(UpdateQueue { name: name.clone(), ..settings });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        let queue = changed.view.queue(permit.account(), &name);
        let queue = queue.map(|queue| queues::to_api(&changed.view, queue)).transpose()?;
        Ok(UpdateQueueResponse { queue, control_index: changed.index.0 })
    }
}
