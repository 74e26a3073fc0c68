//! Converts between SQS queue attributes and queue settings: `GetQueueAttributes` and `SetQueueAttributes`.

use std::collections::BTreeMap;

use bascule_model::name::QueueName;
use serde_json::{Value, json};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DeleteQueuePolicyRequest, DescribeQueueRequest, DescribeQueueResponse, PutQueuePolicyRequest, Queue,
    RedriveAllowPolicy, RedrivePolicy, UpdateQueueRequest,
};
use bascule_ingress::limits::RECEIVE_WAIT_LIMIT_SECONDS;

use super::errors::Error;
use super::protocol::omit_empty;
use super::{Call, Output};
use crate::query::{Params, excerpt, invalid};
use crate::service::Context;

const MESSAGE_MIN_BYTES: u32 = 1_024;
const MESSAGE_LIMIT_BYTES: u32 = 1_048_576;
const REDRIVE_DEFAULT_RECEIVES: u32 = 10;
const KEY_REUSE_MIN_SECONDS: u32 = 60;
const KEY_REUSE_DEFAULT_SECONDS: u32 = 300;
const KEY_REUSE_LIMIT_SECONDS: u32 = 86_400;

/// The attributes given in a request.
#[derive(Default, PartialEq)]
pub(super) struct Attributes {
    /// Has no queue name yet. An empty redrive policy removes the current one.
    pub(super) settings: UpdateQueueRequest,
    /// An empty policy removes the current one.
    pub(super) policy: Option<String>,
    pub(super) is_fifo: Option<bool>,
}

impl Attributes {
    pub(super) fn take(call: &mut Call<'_>, queue: &str) -> Result<Self, Error> {
        let mut map = call.protocol.map(&mut call.params, "Attributes")?;
        let mut attributes = Self::parse(&mut map).map_err(Error::in_attributes)?;
        let UpdateQueueRequest { kms_key_identifier: key, sqs_managed_sse_enabled: managed, .. } =
            &mut attributes.settings;
        match (key.as_deref().unwrap_or_default(), *managed) {
            ("", Some(true)) => *key = Some(String::new()),
            ("", _) => {}
            (_, Some(true)) => {
                let message = "You can use one type of server-side encryption (SSE) at one time. Give either \
                               KmsMasterKeyId or SqsManagedSseEnabled = true.";
                return Err(Error::new("InvalidAttributeName", message));
            }
            // The key implies it, also below feature level 2.
            _ => *managed = None,
        }
        if let Some(name) = map.into_texts()?.keys().next() {
            return Err(unknown(name));
        }
        if !queue.ends_with(QueueName::FIFO_SUFFIX) && attributes.is_fifo != Some(true) {
            // Tools send the defaults for a standard queue too.
            let given = &mut attributes.settings;
            let set = [
                ("ContentBasedDeduplication", given.content_based_deduplication.take() == Some(true)),
                ("DeduplicationScope", given.deduplication_scope.is_some()),
                ("FifoThroughputLimit", given.fifo_throughput_limit.is_some()),
            ];
            if let Some((name, _)) = set.into_iter().find(|(_, is_set)| *is_set) {
                return Err(unknown(name));
            }
        }
        Ok(attributes)
    }

    fn parse(map: &mut Params) -> Result<Self, Refusal> {
        let settings = UpdateQueueRequest {
            visibility_timeout_seconds: map.number("VisibilityTimeout")?,
            message_retention_seconds: map.number("MessageRetentionPeriod")?,
            delay_seconds: map.number("DelaySeconds")?,
            receive_wait_seconds: map.number_in("ReceiveMessageWaitTimeSeconds", 0, RECEIVE_WAIT_LIMIT_SECONDS)?,
            max_message_bytes: map.number_in("MaximumMessageSize", MESSAGE_MIN_BYTES, MESSAGE_LIMIT_BYTES)?,
            kms_key_identifier: map.text("KmsMasterKeyId")?,
            content_based_deduplication: map.flag("ContentBasedDeduplication")?,
            deduplication_scope: map.text("DeduplicationScope")?.filter(|it| !it.is_empty()),
            fifo_throughput_limit: map.text("FifoThroughputLimit")?.filter(|it| !it.is_empty()),
            sqs_managed_sse_enabled: map.flag("SqsManagedSseEnabled")?,
            kms_data_key_reuse_period_seconds: map.number_in(
                "KmsDataKeyReusePeriodSeconds",
                KEY_REUSE_MIN_SECONDS,
                KEY_REUSE_LIMIT_SECONDS,
            )?,
            redrive_allow_policy: map.text("RedriveAllowPolicy")?.as_deref().map(parse_redrive_allow).transpose()?,
            redrive_policy: map.text("RedrivePolicy")?.as_deref().map(parse_redrive).transpose()?,
            ..Default::default()
        };
        Ok(Self { settings, policy: map.text("Policy")?, is_fifo: map.flag("FifoQueue")? })
    }

    /// The first given attribute that has another value in the queue.
    pub(super) fn first_difference(&self, queue: &Queue) -> Option<&'static str> {
        fn differs<T: PartialEq>(given: Option<T>, current: T) -> bool {
            given.is_some_and(|given| given != current)
        }
        let given = &self.settings;
        let parsed = |policy: &str| serde_json::from_str::<Value>(policy).ok();
        let allowed = queue.redrive_allow_policy.clone().unwrap_or_default();
        let comparisons = [
            ("VisibilityTimeout", differs(given.visibility_timeout_seconds, queue.visibility_timeout_seconds)),
            ("MessageRetentionPeriod", differs(given.message_retention_seconds, queue.message_retention_seconds)),
            ("DelaySeconds", differs(given.delay_seconds, queue.delay_seconds)),
            ("ReceiveMessageWaitTimeSeconds", differs(given.receive_wait_seconds, queue.receive_wait_seconds)),
            ("MaximumMessageSize", differs(given.max_message_bytes, max_message_bytes(queue))),
            ("RedrivePolicy", differs(given.redrive_policy.clone(), queue.redrive_policy.clone().unwrap_or_default())),
            ("KmsMasterKeyId", differs(given.kms_key_identifier.as_ref(), &queue.kms_key_identifier)),
            ("SqsManagedSseEnabled", differs(given.sqs_managed_sse_enabled, has_managed_sse(queue))),
            ("KmsDataKeyReusePeriodSeconds", differs(given.kms_data_key_reuse_period_seconds, key_reuse(queue))),
            ("RedriveAllowPolicy", differs(given.redrive_allow_policy.as_ref(), &allowed)),
            (
                "ContentBasedDeduplication",
                differs(given.content_based_deduplication, queue.content_based_deduplication),
            ),
            ("DeduplicationScope", differs(given.deduplication_scope.as_ref(), &queue.deduplication_scope)),
            ("FifoThroughputLimit", differs(given.fifo_throughput_limit.as_ref(), &queue.fifo_throughput_limit)),
            ("Policy", differs(self.policy.as_deref().map(parsed), parsed(&queue.policy))),
        ];
        comparisons.into_iter().find_map(|(name, differs)| differs.then_some(name))
    }
}

fn unknown(name: &str) -> Error {
    Error::new("InvalidAttributeName", format!("Unknown Attribute {}.", excerpt(name)))
}

fn max_message_bytes(queue: &Queue) -> u32 {
    if queue.max_message_bytes == 0 { MESSAGE_LIMIT_BYTES } else { queue.max_message_bytes }
}

fn has_managed_sse(queue: &Queue) -> bool {
    queue.kms_key_identifier.is_empty() && queue.sqs_managed_sse_enabled != Some(false)
}

fn key_reuse(queue: &Queue) -> u32 {
    match queue.kms_data_key_reuse_period_seconds {
        0 => KEY_REUSE_DEFAULT_SECONDS,
        seconds => seconds,
    }
}

fn parse_redrive(text: &str) -> Result<RedrivePolicy, Refusal> {
    parse_object("RedrivePolicy", text, |members| {
        let dead_letter_target_arn = members.required("deadLetterTargetArn")?;
        let max_receive_count = members.number("maxReceiveCount")?.unwrap_or(REDRIVE_DEFAULT_RECEIVES);
        Ok(RedrivePolicy { dead_letter_target_arn, max_receive_count })
    })
}

fn parse_redrive_allow(text: &str) -> Result<RedriveAllowPolicy, Refusal> {
    parse_object("RedriveAllowPolicy", text, |members| {
        let redrive_permission = members.required("redrivePermission")?;
        Ok(RedriveAllowPolicy { redrive_permission, source_queue_arns: members.texts("sourceQueueArns")? })
    })
}

/// Reads an attribute that holds a JSON object. An empty text gives the default, which removes the attribute.
fn parse_object<T: Default>(name: &str, text: &str, read: fn(&mut Params) -> Result<T, Refusal>) -> Result<T, Refusal> {
    if text.is_empty() {
        return Ok(T::default());
    }
    let mut members = Params::from_json(text.as_bytes()).map_err(|_| invalid(name, "must be a JSON object"))?;
    let value = read(&mut members).and_then(|value| members.finish().map(|()| value));
    value.map_err(|refusal| Refusal::new(refusal.reason, format!("{name}: {}", refusal.message)).with_field(name, ""))
}

pub(super) async fn get(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    let names = call.protocol.texts(&mut call.params, "AttributeNames")?;
    call.params.finish()?;
    let mut values = render(call.context.call(DescribeQueueRequest { queue_name, allow_stale: false }).await?);
    let known = |name: &str| name == "All" || values.contains_key(name);
    if let Some(name) = names.iter().find(|name| !known(name)) {
        return Err(unknown(name));
    }
    values.retain(|name, value| !value.is_empty() && names.iter().any(|wanted| wanted == "All" || wanted == name));
    Ok(omit_empty(json!({ "Attributes": values })))
}

/// The attributes of a queue; those that are not set are empty.
fn render(description: DescribeQueueResponse) -> BTreeMap<&'static str, String> {
    let queue = description.queue.unwrap_or_default();
    let redrive = queue.redrive_policy.as_ref().map(|policy| {
        json!({ "deadLetterTargetArn": policy.dead_letter_target_arn, "maxReceiveCount": policy.max_receive_count })
    });
    let allowed = queue.redrive_allow_policy.as_ref().map(|policy| {
        omit_empty(
            json!({ "redrivePermission": policy.redrive_permission, "sourceQueueArns": policy.source_queue_arns }),
        )
    });
    let shows_key_reuse = queue.kms_data_key_reuse_period_seconds != 0 || !queue.kms_key_identifier.is_empty();
    let if_fifo = |value: bool| if queue.fifo_queue { value.to_string() } else { String::new() };
    BTreeMap::from([
        ("ApproximateNumberOfMessages", description.visible_message_count.to_string()),
        ("ApproximateNumberOfMessagesNotVisible", description.in_flight_message_count.to_string()),
        ("ApproximateNumberOfMessagesDelayed", description.delayed_message_count.to_string()),
        ("CreatedTimestamp", queue.creation_time.unwrap_or_default().seconds.to_string()),
        (
            "LastModifiedTimestamp",
            queue.last_modified_time.or(queue.creation_time).unwrap_or_default().seconds.to_string(),
        ),
        ("VisibilityTimeout", queue.visibility_timeout_seconds.to_string()),
        ("MessageRetentionPeriod", queue.message_retention_seconds.to_string()),
        ("DelaySeconds", queue.delay_seconds.to_string()),
        ("ReceiveMessageWaitTimeSeconds", queue.receive_wait_seconds.to_string()),
        ("MaximumMessageSize", max_message_bytes(&queue).to_string()),
        ("RedrivePolicy", redrive.map(|policy| policy.to_string()).unwrap_or_default()),
        ("SqsManagedSseEnabled", has_managed_sse(&queue).to_string()),
        ("KmsDataKeyReusePeriodSeconds", if shows_key_reuse { key_reuse(&queue).to_string() } else { String::new() }),
        ("RedriveAllowPolicy", allowed.map(|policy| policy.to_string()).unwrap_or_default()),
        ("FifoQueue", if_fifo(true)),
        ("ContentBasedDeduplication", if_fifo(queue.content_based_deduplication)),
        ("DeduplicationScope", queue.deduplication_scope),
        ("FifoThroughputLimit", queue.fifo_throughput_limit),
        ("KmsMasterKeyId", queue.kms_key_identifier),
        ("Policy", queue.policy),
        ("QueueArn", queue.arn),
    ])
}

pub(super) async fn set(mut call: Call<'_>) -> Output {
    let queue = call.queue()?;
    let Attributes { settings, policy, is_fifo } = Attributes::take(&mut call, &queue)?;
    match (is_fifo, queue.ends_with(QueueName::FIFO_SUFFIX)) {
        (Some(true), false) => return Err(unknown("FifoQueue")),
        (Some(false), true) => {
            let message = "Invalid value for the parameter FifoQueue. Reason: Modifying queue type is not supported.";
            return Err(Error::new("InvalidAttributeValue", message));
        }
        _ => {}
    }
    call.params.finish()?;
    update(call.context, &queue, settings, policy.as_deref()).await.map_err(Error::in_attributes)?;
    Ok(Value::Null)
}

async fn update(
    context: &Context,
    queue: &str,
    settings: UpdateQueueRequest,
    policy: Option<&str>,
) -> Result<(), Refusal> {
    let has_settings = settings != UpdateQueueRequest::default();
    let request = UpdateQueueRequest { queue_name: queue.to_owned(), ..settings };
    match (has_settings, policy) {
        (true, None) => context.call(request).await.map(drop),
        (false, Some(policy)) => set_policy(context, queue, policy, false).await,
        // Nothing changes, but the queue must exist and the caller needs the permission.
        (false, None) => set_policy(context, queue, "", true).await,
        // An invalid policy must not leave the settings changed. The policy goes last, because it may lock the caller out.
        (true, Some(policy)) => {
            set_policy(context, queue, policy, true).await?;
            context.call(request).await?;
            set_policy(context, queue, policy, false).await
        }
    }
}

/// Replaces the queue's policy, or removes it if `policy` is empty.
pub(super) async fn set_policy(
    context: &Context,
    queue: &str,
    policy: &str,
    validate_only: bool,
) -> Result<(), Refusal> {
    let (queue_name, policy) = (queue.to_owned(), policy.to_owned());
    if policy.is_empty() {
        context.call(DeleteQueuePolicyRequest { queue_name, validate_only, ..Default::default() }).await?;
    } else {
        context.call(PutQueuePolicyRequest { queue_name, policy, validate_only, ..Default::default() }).await?;
    }
    Ok(())
}
