//! Validates messages and sends them directly to a queue.

use std::collections::BTreeMap;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{MessageAttribute, SendMessageEntry, SendMessageRequest, SendMessageResponse, SendMessageResult};
use bascule_authz::permit::Permit;
use bascule_handlers::{ApiService, message_attributes, request_fields};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id::DeliveryId;
use bascule_model::limits::TRACE_HEADER_LIMIT_CHARS;
use bascule_model::order::KEY_LIMIT_CHARS;
use bascule_model::trace::TraceContext;
use bascule_routing::error::EntryError;
use bascule_routing::put::Accepted;
use bascule_routing::queue_space::{ReserveError, SizeSources};
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::NewMessage;
use bascule_statemachine::level::Feature;
use bascule_statemachine::limits::SEND_LIMIT_ROWS;
use bascule_statemachine::ports::query::QueueSize;
use bascule_view::{Queue, View};

use super::fifo;
use crate::Handlers;
use crate::handlers::queue_settings;
use crate::limits::MESSAGE_LIMIT_BYTES;

struct SendInput {
    queue: request_fields::NameOrArn,
    entries: Vec<SendMessageEntry>,
    validate_only: bool,
}

/// Returns the size of a message as SQS counts it.
pub(super) fn size(body: &str, attributes: &BTreeMap<String, MessageAttribute>) -> usize {
    let sizes = attributes
        .iter()
        .map(|(name, it)| name.len() + it.data_type.len() + it.string_value.len() + it.binary_value.len());
    body.len() + sizes.sum::<usize>()
}

fn check(_: &Authorized, request: SendMessageRequest) -> Result<SendInput, Refusal> {
    let SendMessageRequest { queue_name, entries, request_id, validate_only } = request;
    request_fields::request_id(request_id)?;
    if !(1..=SEND_LIMIT_ROWS).contains(&entries.len()) {
        return Err(errors::field(
            "Entries",
            format!("there must be 1 to {SEND_LIMIT_ROWS}"),
            &entries.len().to_string(),
        ));
    }
    let bytes: usize = entries.iter().map(|entry| size(&entry.body, &entry.message_attributes)).sum();
    if bytes > MESSAGE_LIMIT_BYTES as usize {
        let message = format!("the messages have {bytes} bytes in total; the limit is {MESSAGE_LIMIT_BYTES}");
        return Err(Refusal::new(Reason::RequestTooLarge, message));
    }
    Ok(SendInput { queue: request_fields::queue("QueueName", &queue_name)?, entries, validate_only })
}

/// Returns the payload and the delay of a valid entry.
fn check_entry(entry: SendMessageEntry, queue: &Queue) -> Result<(Payload, u32), Refusal> {
    if entry.body.is_empty() {
        return Err(errors::field("Body", "a value is required", ""));
    }
    let max_bytes = if queue.max_message_bytes == 0 { MESSAGE_LIMIT_BYTES } else { queue.max_message_bytes };
    for (field, found, max, unit) in [
        ("Body", size(&entry.body, &entry.message_attributes), max_bytes as usize, "bytes, including attributes"),
        ("TraceHeader", entry.trace_header.len(), TRACE_HEADER_LIMIT_CHARS, "bytes"),
    ] {
        if found > max {
            return Err(errors::field(field, format!("the limit is {max} {unit}"), &found.to_string()));
        }
    }
    let deduplication_id = fifo::deduplication_id(&entry, queue)?;
    let group = entry.message_group_id;
    if group.len() > KEY_LIMIT_CHARS || !group.bytes().all(|byte| byte.is_ascii_graphic()) {
        let reason = format!("it must be 1 to {KEY_LIMIT_CHARS} letters, digits or punctuation marks of ASCII");
        return Err(errors::field("MessageGroupId", reason, &group));
    }
    let delay_s = queue_settings::delay(entry.delay_seconds.filter(|_| !queue.is_fifo()).unwrap_or(queue.delay_s))?;
    let attributes = message_attributes::from_api(entry.message_attributes)?;
    let (trace_header, trace) = (entry.trace_header, TraceContext::parse(&entry.traceparent, &entry.tracestate));
    let payload = Payload {
        body: entry.body.into(),
        trace_header,
        attributes,
        message_group_id: group,
        deduplication_id,
        ..Payload::default()
    };
    Ok((payload.with_trace(trace.as_ref()), delay_s))
}

fn deleted(queue: &Queue) -> Refusal {
    errors::fault(Fault::not_found(Noun::Queue, queue.settings.name.as_str()))
}

impl Handlers {
    async fn handle_send_message(&self, validated: Validated<SendInput>) -> Result<SendMessageResponse, Refusal> {
        let (mut permit, SendInput { queue, entries, validate_only }) = validated.into_parts();
        let mut view = self.services.view_store.current();
        if !ApiService::find_queue(&view, &permit, &queue).is_ok_and(|queue| permit.permits().get(queue.uid).is_some())
        {
            // The queue may have just been created through another node.
            view = self.services.view(false).await?;
            permit.reauthorize()?;
            permit = permit.renewed(view.index).await?;
        }
        let has_groups = entries.iter().any(|entry| !entry.message_group_id.is_empty());
        Services::require_feature(&view, if has_groups { Feature::QueueAttributes } else { Feature::DirectSends })?;
        let queue = ApiService::find_queue(&view, &permit, &queue)?;
        let mut response = SendMessageResponse { control_index: view.index.0, ..SendMessageResponse::default() };
        let mut messages = Vec::new();
        for entry in entries {
            let mut result = SendMessageResult::default();
            match check_entry(entry, &queue) {
                Ok(_) if validate_only => {}
                Ok((mut payload, delay_s)) => {
                    if !Services::cluster(&view)?.has(Feature::TraceContext) {
                        payload.keep_only_xray_header();
                    }
                    if Services::cluster(&view)?.has(Feature::QueueAttributes) {
                        permit.caller()?.id().clone_into(&mut payload.sender_id);
                    }
                    let message = self.services.put.new_message(&view, &queue, &payload, delay_s).await;
                    let message = message.map_err(|error| errors::write_error(&error))?;

                    messages.push(message);
                }
                Err(refusal) => {
                    response.failed_entry_count += 1;
                    (result.error_code, result.error_message) = (refusal.reason.name().to_owned(), refusal.message);
                }
            }
            response.results.push(result);
        }
        if !messages.is_empty() {
            let permit = permit.permits().get(queue.uid).ok_or_else(|| deleted(&queue))?;
            let stored = self.store_messages(&view, permit, &queue, messages).await?;
            for (result, stored) in response.results.iter_mut().filter(|it| it.error_code.is_empty()).zip(stored) {
                match stored {
                    Ok(Accepted { id, sequence, is_repeat }) => {
                        result.message_id = DeliveryId(id.0).to_string();
                        (result.sequence_number, result.deduplicated) = (sequence, is_repeat);
                    }
                    Err(error) => {
                        response.failed_entry_count += 1;
                        (result.error_code, result.error_message) =
                            (errors::entry(&error).name().to_owned(), error.to_string());
                    }
                }
            }
        }
        Ok(response)
    }

    async fn store_messages(
        &self,
        view: &View,
        permit: Permit,
        queue: &Queue,
        messages: Vec<NewMessage>,
    ) -> Result<Vec<Result<Accepted, EntryError>>, Refusal> {
        let Services { put, leaders, propose, clock, .. } = &self.services;
        let _reservation = if queue.has_limit() {
            let sources = SizeSources { tables: None, leaders: &**leaders, propose: &**propose, clock: &**clock };
            let bytes = messages.iter().map(|message| counted_bytes(&message.frame) as u64).sum();
            let needed = QueueSize { messages: messages.len() as u64, bytes };
            let reserved = put.queue_spaces().reserve(&sources, (queue.uid, &queue.settings), view, needed).await;
            Some(reserved.map_err(|error| match error {
                ReserveError::Full(message) => Refusal::new(Reason::LimitExceeded, message),
                ReserveError::Uncounted(why) => {
                    Refusal::new(Reason::NoLeader, format!("cannot check the queue's size limit: {why}"))
                }
            })?)
        } else {
            None
        };
        let stored = put.send(permit, messages).await.map_err(|error| errors::write_error(&error))?;
        stored.ok_or_else(|| deleted(queue))
    }
}

handlers! {
    SendMessageRequest: check => handle_send_message;
}
