//! Updates a queue's timeouts and size limits.

use bascule_api::status::Refusal;
use bascule_api::v1::{RedrivePolicy, UpdateQueueRequest, UpdateQueueResponse};
use bascule_model::arn::Arn;
use bascule_model::fault::Kind as Noun;
use bascule_model::limits::MESSAGE_DELAY_LIMIT_SECONDS;
use bascule_model::name::QueueName;
use bascule_model::queue::Queue;
use bascule_routing::view::View;
use bascule_statemachine::codec::control::{Kind, UpdateQueue};

use crate::errors;
use crate::handlers::{ApiService, queues, request_fields};
use crate::limits::{MESSAGE_LIMIT_BYTES, MESSAGE_LIMIT_MIN_BYTES, RECEIVE_WAIT_LIMIT_SECONDS};
use crate::services::{Services, WriteOptions};
use crate::stack::{Authorized, Validated};

/// A validated UpdateQueue request.
pub(super) struct UpdateQueueInput {
    pub(super) queue: request_fields::NameOrArn,
    pub(super) settings: UpdateQueue,
    pub(super) key: Option<String>,
    pub(super) write_options: WriteOptions,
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
        request.delay_seconds.is_some(),
        request.receive_wait_seconds.is_some(),
        request.max_message_bytes.is_some(),
        request.redrive_policy.is_some(),
        request.kms_key_identifier.is_some(),
    ];
    if !given.contains(&true) {
        let reason = "at least one setting, such as VisibilityTimeout, must be given";
        return Err(errors::field("QueueAttributes", reason, ""));
    }
    let mut validated = Queue::new(QueueName::parse(&queue.name).map_err(errors::fault)?);
    let redrive = request.redrive_policy.clone().filter(|policy| *policy != RedrivePolicy::default());
    validated.redrive = redrive.map(queues::redrive_of).transpose()?;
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
        delay_s: request.delay_seconds.map(delay).transpose()?,
        receive_wait_s: request.receive_wait_seconds.map(receive_wait).transpose()?,
        max_message_bytes: request.max_message_bytes.map(max_message_bytes).transpose()?,
        redrive_after: validated.redrive.map_or(0, |redrive| redrive.after),
        redrive_to: request.redrive_policy.map(|policy| policy.dead_letter_target_arn),
        ..UpdateQueue::default()
    };
    Ok(UpdateQueueInput {
        queue,
        settings,
        key: request.kms_key_identifier,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

pub(super) fn delay(seconds: u32) -> Result<u32, Refusal> {
    queues::at_most("DelaySeconds", seconds, MESSAGE_DELAY_LIMIT_SECONDS)
}

pub(super) fn receive_wait(seconds: u32) -> Result<u32, Refusal> {
    queues::at_most("ReceiveWaitSeconds", seconds, RECEIVE_WAIT_LIMIT_SECONDS)
}

pub(super) fn max_message_bytes(bytes: u32) -> Result<u32, Refusal> {
    if bytes == 0 || (MESSAGE_LIMIT_MIN_BYTES..=MESSAGE_LIMIT_BYTES).contains(&bytes) {
        return Ok(bytes);
    }
    let reason = format!("it must be {MESSAGE_LIMIT_MIN_BYTES} to {MESSAGE_LIMIT_BYTES}");
    Err(errors::field("MaxMessageBytes", reason, &bytes.to_string()))
}

/// Checks that a redrive policy names an existing queue in the same account and region.
pub(super) fn check_dead_letter_queue(view: &View, permit: &Authorized, arn: &str) -> Result<(), Refusal> {
    let scope = Services::cluster(view)?.scope.of_account(permit.account());
    let field = "RedrivePolicy.deadLetterTargetArn";
    let to = Arn::parse(field, arn).map_err(errors::fault)?;
    let what = "The dead-letter queue must be in the same account and region: its ARN";
    scope.check_local(field, what, &to).map_err(errors::fault)?;
    if to.scope().as_ref() != Some(&scope) || view.queue_of(&to).is_none() {
        let reason = "it must be an existing queue in the same account";
        return Err(errors::field(field, reason, arn));
    }
    Ok(())
}

impl ApiService {
    pub(super) async fn handle_update_queue(
        &self,
        validated: Validated<UpdateQueueInput>,
    ) -> Result<UpdateQueueResponse, Refusal> {
        let (permit, UpdateQueueInput { queue, settings, key, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let name = queue.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Queue)?.to_owned();
        if let Some(arn) = settings.redrive_to.as_deref().filter(|arn| !arn.is_empty()) {
            check_dead_letter_queue(&view, &permit, arn)?;
        }
        let kind = Kind::UpdateQueue(UpdateQueue { name: name.clone(), ..settings });
        let owner = |view: &View| view.queue(permit.account(), &name).map(|queue| queue.uid);
        let (content, kind) = self.update_with_key(&permit, key, owner, kind).await?;
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let queue = changed.view.queue(permit.account(), &name);
        let queue = queue.map(|queue| queues::to_api(&changed.view, queue)).transpose()?;
        Ok(UpdateQueueResponse { queue, control_index: changed.index.0 })
    }
}
