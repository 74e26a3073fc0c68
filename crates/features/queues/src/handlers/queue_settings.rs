//! Updates a queue's settings, and validates those that creating it shares.

use bascule_api::status::Refusal;
use bascule_api::v1::{RedriveAllowPolicy, RedrivePolicy, UpdateQueueRequest, UpdateQueueResponse};
use bascule_handlers::{discards, request_fields};
use bascule_ingress::errors;
use bascule_ingress::limits::RECEIVE_WAIT_LIMIT_SECONDS;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::arn::Arn;
use bascule_model::fault::Kind as Noun;
use bascule_model::limits::MESSAGE_DELAY_LIMIT_SECONDS;
use bascule_model::name::QueueName;
use bascule_model::queue::Queue;
use bascule_statemachine::codec::control::{Kind, RedriveAllow, UpdateQueue};
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::limits::{MESSAGE_LIMIT_BYTES, MESSAGE_LIMIT_MIN_BYTES};
use crate::{Handlers, handlers};

/// As in SQS.
const REDRIVE_ALLOW_LIMIT_QUEUES: usize = 10;
const KEY_REUSE_MIN_SECONDS: u32 = 60;
const KEY_REUSE_LIMIT_SECONDS: u32 = 86_400;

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
        request.redrive_allow_policy.is_some(),
        request.kms_data_key_reuse_period_seconds.is_some(),
        request.sqs_managed_sse_enabled.is_some(),
        request.content_based_deduplication.is_some(),
        request.deduplication_scope.is_some(),
        request.fifo_throughput_limit.is_some(),
    ];
    if !given.contains(&true) {
        let reason = "at least one setting, such as VisibilityTimeout, must be given";
        return Err(errors::field("QueueAttributes", reason, ""));
    }
    let mut validated = Queue::new(QueueName::parse(&queue.name).map_err(errors::fault)?);
    let redrive = request.redrive_policy.clone().filter(|policy| *policy != RedrivePolicy::default());
    validated.redrive = redrive.map(handlers::redrive_of).transpose()?;
    validated.visibility_s = visibility_timeout_seconds.unwrap_or(validated.visibility_s);
    validated.retention_s = message_retention_seconds.unwrap_or(validated.retention_s);
    (validated.max_messages, validated.max_bytes) = (max_messages.unwrap_or_default(), max_bytes.unwrap_or_default());
    validated.check().map_err(errors::fault)?;
    let millis = |seconds: u32| u64::from(seconds) * 1_000;
    let (scope, limit) = (request.deduplication_scope.as_deref(), request.fifo_throughput_limit.as_deref());
    let [deduplicates_content, deduplicates_per_group, has_limit_per_group] =
        handlers::fifo::settings(&validated.name, request.content_based_deduplication, scope, limit)?;
    let settings = UpdateQueue {
        deduplicates_content,
        deduplicates_per_group,
        has_limit_per_group,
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
        redrive_allow: match request.redrive_allow_policy {
            Some(policy) if policy == RedriveAllowPolicy::default() => Some(RedriveAllow::default()),
            policy => policy.map(redrive_allow).transpose()?,
        },
        key_reuse_s: request.kms_data_key_reuse_period_seconds.map(key_reuse).transpose()?,
        hides_managed_sse: request.sqs_managed_sse_enabled.map(|enabled| !enabled),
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
    handlers::at_most("DelaySeconds", seconds, MESSAGE_DELAY_LIMIT_SECONDS)
}

pub(super) fn receive_wait(seconds: u32) -> Result<u32, Refusal> {
    handlers::at_most("ReceiveWaitSeconds", seconds, RECEIVE_WAIT_LIMIT_SECONDS)
}

pub(super) fn max_message_bytes(bytes: u32) -> Result<u32, Refusal> {
    if bytes == 0 || (MESSAGE_LIMIT_MIN_BYTES..=MESSAGE_LIMIT_BYTES).contains(&bytes) {
        return Ok(bytes);
    }
    let reason = format!("it must be {MESSAGE_LIMIT_MIN_BYTES} to {MESSAGE_LIMIT_BYTES}");
    Err(errors::field("MaxMessageBytes", reason, &bytes.to_string()))
}

pub(super) fn key_reuse(seconds: u32) -> Result<u32, Refusal> {
    if seconds == 0 || (KEY_REUSE_MIN_SECONDS..=KEY_REUSE_LIMIT_SECONDS).contains(&seconds) {
        return Ok(seconds);
    }
    let reason = format!("it must be {KEY_REUSE_MIN_SECONDS} to {KEY_REUSE_LIMIT_SECONDS}");
    Err(errors::field("KmsDataKeyReusePeriodSeconds", reason, &seconds.to_string()))
}

pub(super) fn redrive_allow(policy: RedriveAllowPolicy) -> Result<RedriveAllow, Refusal> {
    let RedriveAllowPolicy { redrive_permission: permission, source_queue_arns: sources } = policy;
    let counts = match permission.as_str() {
        "allowAll" | "denyAll" => 0..=0,
        "byQueue" => 1..=REDRIVE_ALLOW_LIMIT_QUEUES,
        _ => {
            let reason = "it must be `allowAll`, `denyAll` or `byQueue`";
            return Err(errors::field("RedriveAllowPolicy.redrivePermission", reason, &permission));
        }
    };
    let field = "RedriveAllowPolicy.sourceQueueArns";
    if !counts.contains(&sources.len()) {
        let reason = format!("`byQueue` takes 1 to {REDRIVE_ALLOW_LIMIT_QUEUES} ARNs, and the other permissions none");
        return Err(errors::field(field, reason, &sources.len().to_string()));
    }
    for text in &sources {
        if !matches!(Arn::parse(field, text).map_err(errors::fault)?.queue_name(), Ok(Some(_))) {
            return Err(errors::field(field, "it must be the ARN of a queue", text));
        }
    }
    Ok(RedriveAllow { permission, sources })
}

/// Checks that the redrive policy of the queue `name` names an existing queue in the same account and region, which
/// allows it.
pub(super) fn check_dead_letter_queue(view: &View, permit: &Authorized, name: &str, arn: &str) -> Result<(), Refusal> {
    let scope = Services::cluster(view)?.scope.of_account(permit.account());
    let field = "RedrivePolicy.deadLetterTargetArn";
    let to = Arn::parse(field, arn).map_err(errors::fault)?;
    let what = "The dead-letter queue must be in the same account and region: its ARN";
    scope.check_local(field, what, &to).map_err(errors::fault)?;
    let Some(found) = view.queue_of(&to).filter(|_| to.scope().as_ref() == Some(&scope)) else {
        return Err(errors::field(field, "it must be an existing queue in the same account", arn));
    };
    if !found.allows_source(&Arn::queue(&scope, &QueueName::parse(name).map_err(errors::fault)?).to_string()) {
        let reason = format!("that queue does not allow `{name}` to use it; change its redrive allow policy");
        return Err(errors::field(field, reason, arn));
    }
    Ok(())
}

impl Handlers {
    pub(super) async fn handle_update_queue(
        &self,
        validated: Validated<UpdateQueueInput>,
    ) -> Result<UpdateQueueResponse, Refusal> {
        let (permit, UpdateQueueInput { queue, mut settings, key, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let name = queue.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Queue)?.to_owned();
        if let Some(arn) = settings.redrive_to.as_deref().filter(|arn| !arn.is_empty()) {
            check_dead_letter_queue(&view, &permit, &name, arn)?;
        }
        let mut warnings = Vec::new();
        if let Some(old) = view.queue(permit.account(), &name) {
            if let Some(retention_ms) = settings.retention_ms {
                warnings.extend(discards::of_retention(&self.services, old, retention_ms).await);
            }
            handlers::fifo::check_scope(
                settings.deduplicates_per_group.unwrap_or(old.deduplicates_per_group),
                settings.has_limit_per_group.unwrap_or(old.has_limit_per_group),
            )?;
        }
        if !Services::cluster(&view)?.has(Feature::QueueAttributes) {
            // Release 0.2.0 accepted these values, and no queue has others yet.
            settings.redrive_allow.take_if(|policy| policy.permission.is_empty());
            settings.hides_managed_sse.take_if(|hides| !*hides);
        }
        let kind = Kind::UpdateQueue(UpdateQueue { name: name.clone(), ..settings });
        let owner = |view: &View| view.queue(permit.account(), &name).map(|queue| queue.uid);
        let (content, kind) = self.update_with_key(&permit, key, owner, kind).await?;
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let queue = changed.view.queue(permit.account(), &name);
        let queue = queue.map(|queue| handlers::to_api(&changed.view, queue)).transpose()?;
        Ok(UpdateQueueResponse { queue, warnings, control_index: changed.index.0 })
    }
}
