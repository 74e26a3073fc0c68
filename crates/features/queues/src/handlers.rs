//! Built-in queues: create, delete, describe, list, and receive.
//!
//! In: authorized requests.
//! Out: queues, their message counts, and decrypted messages.
//! Never: reports a count that lacks a shard group.

mod counts;
mod long_polls;
mod move_tasks;
mod queue_settings;
mod queue_tags;
mod receipts;
mod send_message;
mod settlements;
mod statements;
mod subscribe;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    CreateQueueRequest, CreateQueueResponse, DeleteQueuePolicyRequest, DeleteQueuePolicyResponse, DeleteQueueRequest,
    DeleteQueueResponse, DescribeQueueRequest, DescribeQueueResponse, GetQueueArnRequest, GetQueueArnResponse,
    ListQueuesRequest, ListQueuesResponse, PurgeQueueRequest, PurgeQueueResponse, PutQueuePolicyRequest,
    PutQueuePolicyResponse, Queue, QueueMessage, ReceiveMessageRequest, ReceiveMessageResponse, RedriveAllowPolicy,
    RedrivePolicy, SubscribeRequest, SubscribeResponse, UpdateQueueRequest,
};
use bascule_authz::EVENTS_SERVICE;
use bascule_authz::entrance::{Destination, Sender};
use bascule_handlers::in_use::DeletedResource;
use bascule_handlers::page::Page;
use bascule_handlers::queues::check_key;
use bascule_handlers::{ApiService, data_keys, key_lookup, policies, request_fields, tags};
use bascule_ingress::limits::{RECEIVE_LIMIT_MESSAGES, RECEIVE_WAIT_LIMIT_SECONDS};
use bascule_ingress::routes::{RequestHandler, StreamHandler};
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Answer, Authorized, Incoming, RequestStream, ResponseStream, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::{QUEUE_NAME_LIMIT_CHARS, VISIBILITY_LIMIT_SECONDS};
use bascule_model::name::QueueName;
use bascule_model::queue::{self, Redrive};
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::error::PayloadCryptoError;
use bascule_routing::event_text::{TextPermit, TextReader};
use bascule_routing::move_tasks::dead_letter_key;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::control::{self, ByName, Kind};
use bascule_statemachine::codec::shard::{self, Settlement};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::LeasedMessage;
use bascule_statemachine::shard::stored::BodyKind;
use bascule_view::View;

use crate::Handlers;
use crate::limits::{RECEIVE_LIMIT_BYTES, RECEIVE_PAUSE_MS, SUBSCRIBE_REDELIVERY_MS};

/// The consumers that wait for messages.
#[derive(Default)]
pub(crate) struct Waiting {
    long_polls: long_polls::LongPolls,
    watches: watches::Watches,
}

/// The SQS message attribute that carries an event's trace header
/// (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_ReceiveMessage.html>).
const TRACE_HEADER: &str = "AWSTraceHeader";

struct CreateQueueInput {
    kind: control::Queue,
    key: String,
    write_options: WriteOptions,
}

struct DeleteQueueInput {
    queue: request_fields::NameOrArn,
    write_options: WriteOptions,
}

struct ReceiveInput {
    queue: request_fields::NameOrArn,
    limit: u32,
    visibility_s: Option<u32>,
    /// `None` for the queue's default.
    wait_s: Option<u32>,
}

fn check_create(_: &Authorized, request: CreateQueueRequest) -> Result<CreateQueueInput, Refusal> {
    let mut queue = queue::Queue::new(QueueName::parse(&request.name).map_err(errors::fault)?);
    queue.visibility_s = request.visibility_timeout_seconds.unwrap_or(queue.visibility_s);
    queue.retention_s = request.message_retention_seconds.unwrap_or(queue.retention_s);
    queue.redrive = request.redrive_policy.map(redrive_of).transpose()?;
    (queue.max_messages, queue.max_bytes) = (request.max_messages, request.max_bytes);
    queue.check().map_err(errors::fault)?;
    let kind = control::Queue {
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

fn check_receive(_: &Authorized, request: ReceiveMessageRequest) -> Result<ReceiveInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let limit = at_most("MaxMessages", request.max_messages, RECEIVE_LIMIT_MESSAGES)?.max(1);
    let visibility = request.visibility_timeout;
    let visibility_s =
        visibility.map(|asked| at_most("VisibilityTimeout", asked, VISIBILITY_LIMIT_SECONDS)).transpose()?;
    let wait_s = at_most("WaitSeconds", request.wait_seconds, RECEIVE_WAIT_LIMIT_SECONDS)?;
    Ok(ReceiveInput { queue, limit, visibility_s, wait_s: (!request.use_queue_wait).then_some(wait_s) })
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
        let warnings = deleted.warnings(&view, &arn, "Queue", name.as_str(), self.services.clock.wall()).await;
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
        let queue = ApiService::find_queue(&view, &permit, &queue)?.uid;
        if let Some(group) = self.services.leaders.groups().first().copied().filter(|_| !validate_only) {
            // Leaders purge without this call's record, so replicate it on its own. It is already on this node's disk.
            let _ = self.services.propose.shard(group, None, Vec::new()).await;
        }
        let mut deleted_message_count = 0;
        for group in self.services.leaders.groups().into_iter().filter(|_| !validate_only) {
            let mut mark = None;
            loop {
                let purged = self.services.leaders.purge(group, queue, mark).await;
                let (deleted, more) = purged.map_err(|error| errors::query_error(&error))?;
                deleted_message_count += deleted;
                if more.is_none() {
                    break;
                }
                mark = more;
            }
        }
        Ok(PurgeQueueResponse { deleted_message_count, control_index: view.index.0 })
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
        let (permit, (page, ListQueuesRequest { name_prefix: prefix, allow_stale, include_counts, .. })) =
            validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let rows = view.queues(permit.account()).filter_map(|queue| {
            let name = queue.settings.name.as_str();
            name.starts_with(&prefix).then_some((name, queue))
        });
        let (rows, next_page_token) = page.take(&self.services.handles, rows)?;
        let counts = if include_counts { self.count_listed(&permit, &rows).await } else { Vec::new() };
        let shown = |queue| Ok(Queue { policy: String::new(), ..to_api(&view, queue)? });
        let queues =
            rows.into_iter().map(|queue: &Arc<bascule_view::Queue>| shown(queue)).collect::<Result<_, Refusal>>()?;
        Ok(ListQueuesResponse { queues, counts, next_page_token })
    }

    async fn receive(&self, validated: Validated<ReceiveInput>) -> Result<ReceiveMessageResponse, Refusal> {
        let (permit, ReceiveInput { queue, limit, visibility_s, wait_s }) = validated.into_parts();
        let view = self.services.view_store.current();
        let queue = ApiService::find_queue(&view, &permit, &queue)?;
        let uid = queue.uid;
        let own_ms = u64::from(queue.settings.visibility_s) * 1_000;
        let visibility_ms = visibility_s.map_or(own_ms, |seconds| u64::from(seconds) * 1_000);
        let wait_ms = u64::from(wait_s.unwrap_or(queue.receive_wait_s)) * 1_000;
        let began = self.services.clock.boot();
        let left_ms = || wait_ms.saturating_sub(self.services.clock.boot().since(began));
        let mut messages = self.receive_now(&permit, &view, uid, limit, visibility_ms).await?;
        let mut retired = Box::pin(permit.draining());
        let poll = self.state.long_polls.join(uid);
        let mut turn = None;
        while messages.is_empty() && left_ms() > 0 {
            let visible = async {
                if turn.is_none() {
                    turn = Some(poll.turn().await);
                } else {
                    // Another consumer was faster, or the leader's clock is behind. Pause to avoid a busy loop.
                    tokio::time::sleep(Duration::from_millis(RECEIVE_PAUSE_MS)).await;
                }
                let wait = self.services.leaders.visible(uid, left_ms());
                self.state.watches.limited(permit.caller_account(), view.sharing_accounts(), wait).await;
            };
            tokio::select! {
                _ = tokio::time::timeout(Duration::from_millis(left_ms()), visible) => {}
                () = self.stack.drained() => break,
                () = &mut retired => break,
            }
            // The permission may have been revoked during the wait.
            permit.reauthorize()?;
            if turn.is_some() {
                messages =
                    self.receive_now(&permit, &self.services.view_store.current(), uid, limit, visibility_ms).await?;
            }
        }
        Ok(ReceiveMessageResponse { messages })
    }

    async fn receive_now(
        &self,
        permit: &Authorized,
        view: &View,
        queue: Uid,
        limit: u32,
        visibility_ms: u64,
    ) -> Result<Vec<QueueMessage>, Refusal> {
        check_key(view, queue)?;
        let (mut messages, mut failure) = (Vec::new(), None);
        let mut bytes = 0;
        let groups = self.services.leaders.groups_with_messages(queue).await;
        let redrive = if groups.is_empty() { None } else { redrive(&self.services, view, queue) };
        for group in groups {
            let left = limit - u32::try_from(messages.len()).unwrap_or(limit).min(limit);
            // Each group applies its own byte limit, so query another only while the response is still small.
            if left == 0 || bytes > RECEIVE_LIMIT_BYTES / 3 {
                break;
            }
            let received = self.services.leaders.receive(group, queue, left, visibility_ms, redrive.clone()).await;
            let received = match received {
                Ok(received) => received,
                // Return the messages already received. The rest stay in the queue.
                Err(_) if !messages.is_empty() => break,
                Err(error) => return Err(errors::query_error(&error)),
            };
            let (decrypted, refusal) = self.decrypt_messages(permit, view, group, received).await;
            bytes += decrypted.iter().map(|it| send_message::size(&it.body, &it.message_attributes)).sum::<usize>();
            messages.extend(decrypted);
            failure = failure.or(refusal);
        }
        failure.filter(|_| messages.is_empty()).map_or(Ok(messages), Err)
    }

    /// Decrypts received messages. Those whose key is denied or unusable return to the queue after a pause, so that they
    /// do not block messages under other keys. Also returns the reason for that.
    pub(super) async fn decrypt_messages(
        &self,
        permit: &Authorized,
        view: &View,
        group: GroupId,
        received: Vec<LeasedMessage>,
    ) -> (Vec<QueueMessage>, Option<Refusal>) {
        let (mut messages, mut waiting, mut failure) = (Vec::with_capacity(received.len()), Vec::new(), None);
        let mut keys = BTreeMap::new();
        for message in received {
            if let Some(key) = dead_letter_key(view, &message.message)
                && let Err(refusal) = keys.entry(key.uid).or_insert_with(|| permit.authorize_dead_letter_key(key))
            {
                failure = Some(refusal.clone());
                waiting.push(message);
                continue;
            }
            match self.decrypt_message(view, group, &message).await {
                Ok(decrypted) => messages.extend(decrypted),
                Err(refusal) => {
                    waiting.push(message);
                    failure = Some(refusal);
                }
            }
        }
        if !waiting.is_empty() {
            self.return_to_queue(group, &waiting, SUBSCRIBE_REDELIVERY_MS).await;
        }
        (messages, failure)
    }

    /// Puts messages back in the queue if they cannot be decrypted yet. They become visible after `visible_in_ms`. No
    /// consumer saw them, so the receive does not count towards the redrive limit.
    pub(super) async fn return_to_queue(&self, group: GroupId, received: &[LeasedMessage], visible_in_ms: u64) {
        let settlements = received.iter().map(|received| Settlement {
            receipt: Some(received.receipt),
            visible_in_ms: Some(visible_in_ms),
            unseen: true,
        });
        if let Err(error) = self.services.leaders.settle(group, settlements.collect()).await {
            tracing::warn!(%group, %error, "cannot return undecrypted messages to the queue; they will reappear after their visibility timeout");
        }
    }

    /// Decrypts a message for its consumer. Returns `None` if it is permanently unreadable; it then stays in the queue.
    async fn decrypt_message(
        &self,
        view: &View,
        group: GroupId,
        received: &LeasedMessage,
    ) -> Result<Option<QueueMessage>, Refusal> {
        let message = &received.message;
        let Some(place) = FrameBinding::of_message(message) else {
            tracing::error!(%group, sequence = received.receipt.sequence, "skipping a queue message written by a newer version; upgrade this node to read it");
            return Ok(None);
        };
        let payload = match self.services.crypto.decrypt(view, place, message.frame()).await {
            Ok(payload) => payload,
            Err(error @ PayloadCryptoError::Payload(_)) => {
                tracing::error!(%group, sequence = received.receipt.sequence, %error, "skipping a queue message written by a newer version; upgrade this node to read it");
                return Ok(None);
            }
            // Its owner has destroyed the key, so there is nothing to report.
            Err(error @ PayloadCryptoError::CustomerKey(_)) if error.is_final() => return Ok(None),
            Err(error) if error.is_final() => {
                tracing::error!(%group, sequence = received.receipt.sequence, %error, "skipping a queue message that cannot be decrypted");
                return Ok(None);
            }
            Err(error) => return Err(errors::crypto_error(&error)),
        };
        let id = message.delivery_id().unwrap_or_default();
        let permit = TextPermit::for_receiver(message, &payload);
        let own = TextReader::new(&self.services.crypto, view, Some(permit)).attributes(message).await.into_iter();
        let trace = payload.xray_header();
        let (traceparent, tracestate) = payload.trace().map(|it| (it.traceparent(), it.state)).unwrap_or_default();
        // Older nodes cannot read a handle that includes the time.
        let received_at = Services::cluster(view)?.has(Feature::ReceiptTimes).then(|| self.services.clock.wall());
        Ok(Some(QueueMessage {
            message_attributes: send_message::attributes_to_api(payload.attributes),
            message_id: id.to_string(),
            receipt_handle: receipts::write(&self.services.handles, group, &received.receipt, received_at),
            body: String::from_utf8_lossy(&payload.body).into_owned(),
            receive_count: message.receive_count(),
            sent_time: Some(timestamp(message.enqueued())),
            first_received_time: Some(timestamp(message.first_received())),
            attributes: own.chain(trace.map(|header| (TRACE_HEADER.to_owned(), header))).collect(),
            traceparent,
            tracestate,
            message_group_id: payload.message_group_id,
            sender_id: match message.body_kind() {
                Some(BodyKind::Sent) => payload.sender_id,
                _ => EVENTS_SERVICE.to_owned(),
            },
            earlier_receive_count: message.earlier_receive_count(),
        }))
    }
}

handlers! {
    CreateQueueRequest: check_create => handle_create_queue;
    UpdateQueueRequest: queue_settings::check => handle_update_queue;
    DeleteQueueRequest: check_delete => handle_delete_queue;
    PurgeQueueRequest: check_purge => handle_purge_queue;
    DescribeQueueRequest: check_describe => handle_describe_queue;
    ListQueuesRequest: check_list => handle_list_queues;
    ReceiveMessageRequest: check_receive => receive;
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
