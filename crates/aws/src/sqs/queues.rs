//! Creates, finds, lists, tags, purges and deletes queues.
//!
//! Unlike in SQS, there is no 60-second wait after a purge or a deletion.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateQueueRequest, DeleteQueueRequest, DescribeQueueRequest, GetQueueArnRequest,
    ListDeadLetterSourceQueuesRequest, ListQueueTagsRequest, ListQueuesRequest, PurgeQueueRequest, Queue,
    TagQueueRequest, UntagQueueRequest,
};
use bascule_ingress::limits::PAGE_LIMIT_ITEMS;
use bascule_model::name::QueueName;

use super::attributes::{Attributes, set_policy};
use super::errors::{Error, INVALID_PARAMETER};
use super::protocol::omit_empty;
use super::{Call, Output};
use crate::service::Context;

const LIST_LIMIT_QUEUES: u32 = 1_000;
/// Bounds the work of a filtered list. If it is reached, the response has a token to continue with.
const LIST_LIMIT_CALLS: usize = 200;
/// How often, and at what interval, a create looks again for the policy of an existing queue.
const POLICY_WAIT_LIMIT_TIMES: usize = 30;
const POLICY_WAIT_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn create(mut call: Call<'_>) -> Output {
    let name = call.params.required("QueueName")?;
    let mut attributes = Attributes::take(&mut call, &name)?;
    let tags = call.protocol.map(&mut call.params, "tags")?.into_texts()?;
    call.params.finish()?;
    let is_fifo = attributes.is_fifo.take().unwrap_or_default();
    if !QueueName::parse(&name).is_ok_and(|name| name.is_fifo() == is_fifo) {
        let rule = if is_fifo {
            "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, must end with \
             .fifo suffix and be 1 to 80 in length."
        } else {
            "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length. Change QueueName, or \
             set FifoQueue for a name that ends in .fifo."
        };
        return Err(Error::new(INVALID_PARAMETER, rule));
    }
    match create_new(call.context, &name, &attributes, tags).await {
        Ok(()) => {}
        Err(refusal) if refusal.reason == Reason::ResourceAlreadyExists => {
            check_existing(call.context, &name, &attributes).await?;
        }
        Err(refusal) => return Err(Error::in_attributes(refusal)),
    }
    Ok(json!({ "QueueUrl": call.queue_url(&call.queue_arn(None, &name)?) }))
}

async fn create_new(
    context: &Context,
    name: &str,
    attributes: &Attributes,
    tags: BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let settings = &attributes.settings;
    let request = CreateQueueRequest {
        name: name.to_owned(),
        visibility_timeout_seconds: settings.visibility_timeout_seconds,
        message_retention_seconds: settings.message_retention_seconds,
        delay_seconds: settings.delay_seconds.unwrap_or_default(),
        receive_wait_seconds: settings.receive_wait_seconds.unwrap_or_default(),
        max_message_bytes: settings.max_message_bytes.unwrap_or_default(),
        redrive_policy: settings.redrive_policy.clone().filter(|policy| !policy.dead_letter_target_arn.is_empty()),
        kms_key_identifier: settings.kms_key_identifier.clone().unwrap_or_default(),
        redrive_allow_policy: settings.redrive_allow_policy.clone().filter(|it| !it.redrive_permission.is_empty()),
        kms_data_key_reuse_period_seconds: settings.kms_data_key_reuse_period_seconds.unwrap_or_default(),
        sqs_managed_sse_enabled: settings.sqs_managed_sse_enabled,
        content_based_deduplication: settings.content_based_deduplication.unwrap_or_default(),
        deduplication_scope: settings.deduplication_scope.clone().unwrap_or_default(),
        fifo_throughput_limit: settings.fifo_throughput_limit.clone().unwrap_or_default(),
        tags,
        ..Default::default()
    };
    let Some(policy) = attributes.policy.as_deref().filter(|policy| !policy.is_empty()) else {
        return context.call(request).await.map(drop);
    };
    // Validating first leaves no queue behind if the policy is invalid, and keeps the policy of an existing queue.
    match set_policy(context, name, policy, true).await {
        Err(refusal) if refusal.reason == Reason::ResourceNotFound => {}
        Err(refusal) => return Err(refusal),
        Ok(()) => {
            context.call(CreateQueueRequest { validate_only: true, ..request }).await?;
            return Err(Refusal::new(Reason::ResourceAlreadyExists, "The queue already exists."));
        }
    }
    context.call(request).await?;
    set_policy(context, name, policy, false).await.map_err(|refusal| {
        let cause = refusal.message;
        let message = format!("The queue was created, but setting its policy failed: {cause}. Use SetQueueAttributes.");
        // Not retryable: a retry would find the queue, and hide this message.
        Refusal::new(Reason::PolicyInvalid, message)
    })
}

/// SQS returns an existing queue unless one of the given attributes differs.
async fn check_existing(context: &Context, name: &str, attributes: &Attributes) -> Result<(), Error> {
    if *attributes == Attributes::default() {
        return Ok(());
    }
    let describe = || context.call(DescribeQueueRequest { queue_name: name.to_owned(), allow_stale: false });
    let mut existing = describe().await?.queue.unwrap_or_default();
    // An identical call may have created the queue just now, and sets the policy in a second step.
    for _ in 0..POLICY_WAIT_LIMIT_TIMES {
        if !existing.policy.is_empty() || attributes.first_difference(&existing) != Some("Policy") {
            break;
        }
        tokio::time::sleep(POLICY_WAIT_PAUSE).await;
        existing = describe().await?.queue.unwrap_or_default();
    }
    let Some(attribute) = attributes.first_difference(&existing) else { return Ok(()) };
    let message = format!("A queue already exists with the same name and a different value for attribute {attribute}");
    Err(Error::new("QueueNameExists", message))
}

pub(super) async fn get_url(mut call: Call<'_>) -> Output {
    let name = call.params.required("QueueName")?;
    let owner = call.params.text("QueueOwnerAWSAccountId")?;
    call.params.finish()?;
    let queue_name = call.queue_arn(owner.as_deref(), &name)?;
    let response = call.context.call(GetQueueArnRequest { queue_name, allow_stale: false }).await?;
    Ok(json!({ "QueueUrl": call.queue_url(&response.arn) }))
}

pub(super) async fn list(mut call: Call<'_>) -> Output {
    let prefix = call.params.text_or_empty("QueueNamePrefix")?;
    let page = take_page(&mut call)?;
    let (urls, token) = list_urls(&call, page, &prefix, |_| true).await?;
    Ok(omit_empty(json!({ "QueueUrls": urls, "NextToken": token })))
}

pub(super) async fn list_sources(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    let (page_size, page_token) = take_page(&mut call)?;
    let request = ListDeadLetterSourceQueuesRequest { queue_name, allow_stale: false, page_size, page_token };
    let (urls, token) = match call.context.call(request.clone()).await {
        Ok(page) => {
            let urls: Vec<String> = page.queue_arns.iter().map(|arn| call.queue_url(arn)).collect();
            (urls, Some(page.next_page_token).filter(|token| !token.is_empty()))
        }
        Err(denial) if denial.reason == Reason::AccessDenied => match sources_from_list(&call, request).await {
            Err(refusal) if refusal.reason == Reason::AccessDenied => return Err(denial.into()),
            found => found?,
        },
        Err(refusal) => return Err(refusal.into()),
    };
    let mut output = omit_empty(json!({ "NextToken": token }));
    output["queueUrls"] = urls.into();
    Ok(output)
}

/// Needs `sqs:GetQueueUrl` and `sqs:ListQueues`, which policies written for release 0.2.0 grant for this call.
async fn sources_from_list(
    call: &Call<'_>,
    request: ListDeadLetterSourceQueuesRequest,
) -> Result<(Vec<String>, Option<String>), Refusal> {
    let context = call.context.named("sqs", "ListDeadLetterSourceQueues");
    let arn = context.call(GetQueueArnRequest { queue_name: request.queue_name, allow_stale: false }).await?.arn;
    let is_source = |queue: &Queue| queue.redrive_policy.iter().any(|policy| policy.dead_letter_target_arn == arn);
    list_urls(call, (request.page_size, request.page_token), "", is_source).await
}

/// Takes the size and the token of a page, which must be the last unread parameters.
fn take_page(call: &mut Call<'_>) -> Result<(u32, String), Refusal> {
    let limit = call.params.number_in("MaxResults", 1, LIST_LIMIT_QUEUES)?.unwrap_or(LIST_LIMIT_QUEUES);
    let token = call.params.text_or_empty("NextToken")?;
    call.params.finish().map(|()| (limit, token))
}

/// Fills one SQS page from the API's smaller pages. Returns the URLs and the token of the next page.
async fn list_urls(
    call: &Call<'_>,
    (limit, mut page_token): (u32, String),
    prefix: &str,
    include: impl Fn(&Queue) -> bool,
) -> Result<(Vec<String>, Option<String>), Refusal> {
    let limit = limit as usize;
    let mut urls = Vec::new();
    for round in 0..LIST_LIMIT_CALLS {
        let page_size = (limit - urls.len()).min(PAGE_LIMIT_ITEMS) as u32;
        // The first call has brought this node's view up to date.
        let request = ListQueuesRequest {
            name_prefix: prefix.to_owned(),
            allow_stale: round > 0,
            include_counts: false,
            include_status: false,
            page_size,
            page_token,
        };
        let page = call.context.call(request).await?;
        urls.extend(page.queues.iter().filter(|queue| include(queue)).map(|queue| call.queue_url(&queue.arn)));
        page_token = page.next_page_token;
        if page_token.is_empty() || urls.len() >= limit {
            break;
        }
    }
    Ok((urls, Some(page_token).filter(|token| !token.is_empty())))
}

pub(super) async fn delete(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    call.params.finish()?;
    call.context.call(DeleteQueueRequest { queue_name, ..Default::default() }).await?;
    Ok(Value::Null)
}

pub(super) async fn purge(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    call.params.finish()?;
    call.context.call(PurgeQueueRequest { queue_name, ..Default::default() }).await?;
    Ok(Value::Null)
}

pub(super) async fn tag(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    let tags = call.protocol.map(&mut call.params, "Tags")?.into_texts()?;
    call.params.finish()?;
    call.context.call(TagQueueRequest { queue_name, tags, ..Default::default() }).await?;
    Ok(Value::Null)
}

pub(super) async fn untag(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    let tag_keys = call.protocol.texts(&mut call.params, "TagKeys")?;
    call.params.finish()?;
    call.context.call(UntagQueueRequest { queue_name, tag_keys, ..Default::default() }).await?;
    Ok(Value::Null)
}

pub(super) async fn list_tags(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    call.params.finish()?;
    let response = call.context.call(ListQueueTagsRequest { queue_name, allow_stale: false }).await?;
    Ok(omit_empty(json!({ "Tags": response.tags })))
}
