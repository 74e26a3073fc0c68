//! Built-in queues: create, delete, describe and list.
//!
//! In: authorized requests.
//! Out: queues, their message counts, and decrypted messages.
//! Never: reports a count that lacks a shard group.

mod counts;
mod fail;
mod fifo;
mod group_turns;
mod key_failures;
mod long_polls;
mod move_tasks;
mod peek;
mod purge;
mod queue_settings;
mod queue_tags;
mod readable;
mod receipts;
mod receive;
mod send_message;
mod settlements;
mod statements;
mod status;
mod subscribe;
mod watches;

use std::sync::Arc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    CreateQueueRequest, CreateQueueResponse, DeleteQueuePolicyRequest, DeleteQueuePolicyResponse, DeleteQueueRequest,
    DeleteQueueResponse, DescribeQueueRequest, DescribeQueueResponse, GetQueueArnRequest, GetQueueArnResponse,
    ListQueuesRequest, ListQueuesResponse, PurgeQueueRequest, PurgeQueueResponse, PutQueuePolicyRequest,
    PutQueuePolicyResponse, Queue, RedriveAllowPolicy, RedrivePolicy, SubscribeRequest, SubscribeResponse,
    UpdateQueueRequest,
};
use bascule_authz::entrance::{Destination, Sender};
use bascule_handlers::in_use::DeletedResource;
use bascule_handlers::page::Page;
use bascule_handlers::{ApiService, data_keys, discards, key_lookup, policies, request_fields, tags};
use bascule_ingress::routes::{RequestHandler, StreamHandler};
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Answer, Authorized, Incoming, RequestStream, ResponseStream, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::QUEUE_NAME_LIMIT_CHARS;
use bascule_model::name::QueueName;
use bascule_model::queue::{self, Redrive};
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::{self, ByName, Kind};
use bascule_statemachine::codec::shard;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;
use crate::consumers::Consumers;

pub(crate) use status::serve_other_nodes;

/// What this node knows about the consumers that call it.
#[derive(Default)]
pub(crate) struct Waiting {
    consumers: Arc<Consumers>,
    dead_letter_queues: status::DeadLetterQueues,
    group_turns: group_turns::GroupTurns,
    key_failures: key_failures::KeyFailures,
    long_polls: long_polls::LongPolls,
    questions: status::Questions,
    watches: watches::Watches,
}

struct CreateQueueInput {
    kind: control::Queue,
    key: String,
    write_options: WriteOptions,
}

struct DeleteQueueInput {
    queue: request_fields::NameOrArn,
    write_options: WriteOptions,
}

fn check_create(_: &Authorized, request: CreateQueueRequest) -> Result<CreateQueueInput, Refusal> {
    let mut queue = queue::Queue::new(QueueName::parse(&request.name).map_err(errors::fault)?);
    queue.visibility_s = request.visibility_timeout_seconds.unwrap_or(queue.visibility_s);
    queue.retention_s = request.message_retention_seconds.unwrap_or(queue.retention_s);
    queue.redrive = request.redrive_policy.map(redrive_of).transpose()?;
    (queue.max_messages, queue.max_bytes) = (request.max_messages, request.max_bytes);
    queue.check().map_err(errors::fault)?;
    let (scope, limit) = (Some(request.deduplication_scope.as_str()), Some(request.fifo_throughput_limit.as_str()));
    let [deduplicates_content, deduplicates_per_group, has_limit_per_group] =
        fifo::settings(&queue.name, Some(request.content_based_deduplication), scope, limit)?
            .map(Option::unwrap_or_default);
    fifo::check_scope(deduplicates_per_group, has_limit_per_group)?;
    let kind = control::Queue {
        deduplicates_content,
        deduplicates_per_group,
        has_limit_per_group,
        name: queue.name.as_str().to_owned(),
        visibility_ms: u64::from(queue.visibility_s) * 1_000,
        retention_ms: u64::from(queue.retention_s) * 1_000,
        redrive_to: request_fields::text(queue.redrive.as_ref().map(|redrive| &redrive.to)),
        redrive_after: queue.redrive.as_ref().map_or(0, |redrive| redrive.after),
        max_messages: queue.max_messages,
        max_bytes: queue.max_bytes,
        delay_s: queue_settings::delay(request.delay_seconds)?,
        receive_wait_s: queue_settings::receive_wait(request.receive_wait_seconds)?,
        max_message_bytes: queue_settings::max_message_bytes(request.max_message_bytes)?,
        tags: tags::pairs(request.tags)?,
        redrive_allow: request.redrive_allow_policy.map(queue_settings::redrive_allow).transpose()?,
        key_reuse_s: queue_settings::key_reuse(request.kms_data_key_reuse_period_seconds)?,
        hides_managed_sse: request.sqs_managed_sse_enabled == Some(false),
    };
    Ok(CreateQueueInput {
        kind,
        key: request.kms_key_identifier,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

pub(super) fn redrive_of(given: RedrivePolicy) -> Result<Redrive, Refusal> {
    let to = Arn::parse("RedrivePolicy.deadLetterTargetArn", &given.dead_letter_target_arn).map_err(errors::fault)?;
    Ok(Redrive { to, after: given.max_receive_count })
}

fn check_purge(_: &Authorized, request: PurgeQueueRequest) -> Result<(request_fields::NameOrArn, bool), Refusal> {
    request_fields::request_id(request.request_id)?;
    Ok((request_fields::queue("QueueName", &request.queue_name)?, request.validate_only))
}

fn check_delete(_: &Authorized, request: DeleteQueueRequest) -> Result<DeleteQueueInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    Ok(DeleteQueueInput {
        queue,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_describe(_: &Authorized, request: DescribeQueueRequest) -> Result<(request_fields::NameOrArn, bool), Refusal> {
    Ok((request_fields::queue("QueueName", &request.queue_name)?, request.allow_stale))
}

fn check_list(permit: &Authorized, request: ListQueuesRequest) -> Result<(Page, ListQueuesRequest), Refusal> {
    let prefix = &request.name_prefix;
    Fault::check_max_chars("NamePrefix", prefix, QUEUE_NAME_LIMIT_CHARS).map_err(errors::fault)?;
    let page = Page::check(permit, request.page_size, request.page_token.clone(), &[prefix])?;
    Ok((page, request))
}

pub(super) fn at_most(field: &str, value: u32, max: u32) -> Result<u32, Refusal> {
    if value <= max {
        Ok(value)
    } else {
        Err(errors::field(field, format!("it must be 0 to {max}"), &value.to_string()))
    }
}

pub(super) fn arn_of(view: &View, queue: &bascule_view::Queue) -> Result<String, Refusal> {
    Ok(Arn::queue(&Services::cluster(view)?.scope.of_account(queue.account), &queue.settings.name).to_string())
}

/// Fails for a caller of another account. As in SQS, a queue's policy cannot let one manage its permissions and tasks.
pub(super) fn require_owner(permit: &Authorized) -> Result<(), Refusal> {
    if permit.account() == permit.caller_account() {
        return Ok(());
    }
    let message = format!("only principals of the queue's account may call {}", permit.operation().name());
    Err(Refusal::new(Reason::AccessDenied, message))
}

pub(super) fn to_api(view: &View, queue: &bascule_view::Queue) -> Result<Queue, Refusal> {
    let settings = &queue.settings;
    let redrive = |redrive: &Redrive| RedrivePolicy {
        dead_letter_target_arn: redrive.to.to_string(),
        max_receive_count: redrive.after,
    };
    Ok(Queue {
        redrive_policy: settings.redrive.as_ref().map(redrive),
        arn: arn_of(view, queue)?,
        visibility_timeout_seconds: settings.visibility_s,
        message_retention_seconds: settings.retention_s,
        name: settings.name.to_string(),
        kms_key_identifier: view.keys.identifier_of(queue.uid).to_owned(),
        creation_time: Some(timestamp(queue.created)),
        policy: queue.document.clone(),
        max_messages: settings.max_messages,
        max_bytes: settings.max_bytes,
        delay_seconds: queue.delay_s,
        receive_wait_seconds: queue.receive_wait_s,
        max_message_bytes: queue.max_message_bytes,
        redrive_allow_policy: queue
            .redrive_allow
            .clone()
            .map(|it| RedriveAllowPolicy { redrive_permission: it.permission, source_queue_arns: it.sources }),
        kms_data_key_reuse_period_seconds: queue.key_reuse_s,
        sqs_managed_sse_enabled: queue.hides_managed_sse.then_some(false),
        last_modified_time: queue.changed.map(timestamp),
        fifo_queue: queue.is_fifo(),
        content_based_deduplication: queue.deduplicates_content,
        deduplication_scope: fifo::word(queue, fifo::SCOPES, queue.deduplicates_per_group),
        fifo_throughput_limit: fifo::word(queue, fifo::THROUGHPUT_LIMITS, queue.has_limit_per_group),
    })
}

/// Returns the queue's redrive settings, or `None` if it has none, or its dead-letter queue is gone or refuses it.
pub(super) fn redrive(services: &Services, view: &View, queue: Uid) -> Option<shard::Redrive> {
    let queue = view.queue_by_uid(queue)?;
    let settings = queue.settings.redrive.as_ref()?;
    let to = view.queue_of(&settings.to)?;
    let source = arn_of(view, queue).ok().filter(|arn| to.allows_source(arn))?;
    let (sender, to) = (Sender::redrive_policy(view, queue), Destination::Queue(to));
    let decided = sender.decide(view, to, None, services.clock.wall(), |_, _| {});
    let permit =
        decided.inspect_err(|denial| services.put.steps().entrances().add(view, &sender, to, Some(denial), 1)).ok()?;
    let keeps_count = view.cluster.as_ref()?.has(Feature::QueueAttributes);
    Some(shard::Redrive { queue: permit.destination().0, after: settings.after, source, keeps_count })
}

impl Handlers {
    async fn handle_create_queue(
        &self,
        validated: Validated<CreateQueueInput>,
    ) -> Result<CreateQueueResponse, Refusal> {
        let (permit, CreateQueueInput { kind, key, write_options }) = validated.into_parts();
        let view = self.services.view(key.is_empty()).await?;
        // If the queue already exists, the state machine checks that the settings are identical.
        if !kind.redrive_to.is_empty() && view.queue(permit.account(), &kind.name).is_none() {
            queue_settings::check_dead_letter_queue(&view, &permit, &kind.name, &kind.redrive_to)?;
        }
        let name = kind.name.clone();
        let kind = Kind::CreateQueue(kind);
        let content = if key.is_empty() { [0; 16] } else { data_keys::request_hash(&kind, &key) };
        // Creating a queue again succeeds if it names the same key, in any spelling.
        let present = view.queue(permit.account(), &name).map(|it| view.keys.key_of(it.uid).map(|key| key.uid));
        let named = key_lookup::resolve_key(&view, &permit, "KmsKeyIdentifier", &key).ok();
        let kind = match present.zip(named) {
            Some((present, named)) if present == named.map(|key| key.uid) => kind,
            _ => self.with_key(&permit, &key, None, kind).await?,
        };
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let queue = changed.view.queue(permit.account(), &name);
        // The state machine does not compare keys.
        if key.is_empty() && queue.is_some_and(|queue| changed.view.keys.key_of(queue.uid).is_some()) {
            return Err(errors::fault(Fault::already_exists(Noun::Queue, &name)));
        }
        let queue = queue.map(|queue| to_api(&changed.view, queue)).transpose()?;
        Ok(CreateQueueResponse { queue, control_index: changed.index.0 })
    }

    async fn handle_delete_queue(
        &self,
        validated: Validated<DeleteQueueInput>,
    ) -> Result<DeleteQueueResponse, Refusal> {
        let (permit, DeleteQueueInput { queue, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let scope = &Services::cluster(&view)?.scope;
        let name = QueueName::parse(queue.local_name(scope, permit.account(), Noun::Queue)?).map_err(errors::fault)?;
        let arn = Arn::queue(&scope.of_account(permit.account()), &name);
        let deleted = DeletedResource::Target(arn.clone());
        let mut warnings = deleted.warnings(&view, &arn, "Queue", name.as_str(), self.services.clock.wall()).await;
        if let Some(queue) = view.queue(permit.account(), name.as_str()) {
            warnings.extend(discards::of_queue(&self.services, queue).await);
        }
        let kind = Kind::DeleteQueue(ByName { name: name.as_str().to_owned() });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        Ok(DeleteQueueResponse { warnings, control_index: changed.index.0 })
    }

    async fn handle_purge_queue(
        &self,
        validated: Validated<(request_fields::NameOrArn, bool)>,
    ) -> Result<PurgeQueueResponse, Refusal> {
        let (permit, (queue, validate_only)) = validated.into_parts();
        // The queue may just have been created again through another node.
        let view = self.services.view(false).await?;
        let found = ApiService::find_queue(&view, &permit, &queue)?;
        if validate_only {
            let count = discards::messages(&self.services, &found).await;
            return Ok(PurgeQueueResponse {
                deleted_message_count: count.total,
                count_is_lower_bound: count.is_lower_bound,
                control_index: view.index.0,
            });
        }
        let queue = found.uid;
        if let Some(group) = self.services.leaders.groups().first().copied() {
            // Leaders purge without this call's record, so replicate it on its own. It is already on this node's disk.
            let _ = self.services.propose.shard(group, None, Vec::new()).await;
        }
        let deleted_message_count = self.purge_groups(queue).await?;
        Ok(PurgeQueueResponse { deleted_message_count, count_is_lower_bound: false, control_index: view.index.0 })
    }

    async fn handle_describe_queue(
        &self,
        validated: Validated<(request_fields::NameOrArn, bool)>,
    ) -> Result<DescribeQueueResponse, Refusal> {
        let (permit, (queue, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let queue = ApiService::find_queue(&view, &permit, &queue)?;
        Ok(DescribeQueueResponse { queue: Some(to_api(&view, &queue)?), ..self.count_messages(queue.uid).await? })
    }

    async fn handle_list_queues(
        &self,
        validated: Validated<(Page, ListQueuesRequest)>,
    ) -> Result<ListQueuesResponse, Refusal> {
        let (
            permit,
            (page, ListQueuesRequest { name_prefix: prefix, allow_stale, include_counts, include_status, .. }),
        ) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let rows = view.queues(permit.account()).filter_map(|queue| {
            let name = queue.settings.name.as_str();
            name.starts_with(&prefix).then_some((name, queue))
        });
        let (rows, next_page_token) = page.take(&self.services.handles, rows)?;
        let counts =
            if include_counts || include_status { self.count_listed(&permit, &rows).await } else { Vec::new() };
        let statuses =
            if include_status { self.listed_statuses(&permit, &view, &rows, &counts).await } else { Vec::new() };
        let shown = |queue| Ok(Queue { policy: String::new(), ..to_api(&view, queue)? });
        let queues =
            rows.into_iter().map(|queue: &Arc<bascule_view::Queue>| shown(queue)).collect::<Result<_, Refusal>>()?;
        let counts = counts.into_iter().map(|(counts, _)| counts).collect();
        Ok(ListQueuesResponse { queues, counts, statuses, next_page_token })
    }
}

handlers! {
    CreateQueueRequest: check_create => handle_create_queue;
    UpdateQueueRequest: queue_settings::check => handle_update_queue;
    DeleteQueueRequest: check_delete => handle_delete_queue;
    PurgeQueueRequest: check_purge => handle_purge_queue;
    DescribeQueueRequest: check_describe => handle_describe_queue;
    ListQueuesRequest: check_list => handle_list_queues;
}

impl RequestHandler<PutQueuePolicyRequest> for Handlers {
    fn handle(&self, request: Incoming<PutQueuePolicyRequest>) -> Answer<'_, PutQueuePolicyRequest> {
        let work = async |validated| {
            let (queue, changed) = self.change_queue_policy(validated).await?;
            Ok(PutQueuePolicyResponse { queue, control_index: changed.index.0, warnings: changed.warnings })
        };
        self.stack.run(request, policies::check_put_queue, work)
    }
}

impl RequestHandler<DeleteQueuePolicyRequest> for Handlers {
    fn handle(&self, request: Incoming<DeleteQueuePolicyRequest>) -> Answer<'_, DeleteQueuePolicyRequest> {
        let work = async |validated| {
            let (queue, changed) = self.change_queue_policy(validated).await?;
            Ok(DeleteQueuePolicyResponse { queue, control_index: changed.index.0 })
        };
        self.stack.run(request, policies::check_delete_queue, work)
    }
}

impl StreamHandler<SubscribeRequest, RequestStream<SubscribeRequest>> for Handlers {
    fn open(
        &self,
        request: Incoming<RequestStream<SubscribeRequest>>,
    ) -> Result<ResponseStream<SubscribeResponse>, Refusal> {
        self.stack.stream(request, |opening| subscribe::responses(self.clone(), opening))
    }
}

impl RequestHandler<GetQueueArnRequest> for Handlers {
    fn handle(&self, request: Incoming<GetQueueArnRequest>) -> Answer<'_, GetQueueArnRequest> {
        let check = |_: &Authorized, request: GetQueueArnRequest| {
            Ok((request_fields::queue("QueueName", &request.queue_name)?, request.allow_stale))
        };
        let work = async |validated: Validated<(request_fields::NameOrArn, bool)>| {
            let (permit, (queue, allow_stale)) = validated.into_parts();
            let view = self.services.view(allow_stale).await?;
            let queue = ApiService::find_queue(&view, &permit, &queue)?;
            Ok(GetQueueArnResponse { arn: arn_of(&view, &queue)? })
        };
        self.stack.run(request, check, work)
    }
}
