//! Reads the oldest messages of a queue without receiving them.

use std::collections::BTreeMap;

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{PeekMessagesRequest, PeekMessagesResponse, PeekedMessage, QueueMessage};
use bascule_authz::EVENTS_SERVICE;
use bascule_handlers::queues::check_key;
use bascule_handlers::{ApiService, request_fields};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::id::EventId;
use bascule_model::uid::{Sequence, Uid};
use bascule_routing::event_text;
use bascule_routing::move_tasks::message_keys;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::StoredDeadLetter as Row;
use bascule_view::View;

use super::{at_most, fifo};
use crate::Handlers;
use crate::limits::RECEIVE_LIMIT_BYTES;

const DEFAULT_MESSAGES: u32 = 10;
const LIMIT_MESSAGES: u32 = 100;
/// How many messages are read at a time. Each can have 1 MiB.
const READ_ROWS: usize = 10;
/// Room for the error and the attributes of a message.
const OVERHEAD_BYTES: usize = 8 << 10;
const KEY_UNUSABLE: &str = "their key cannot be used now";

fn check(_: &Authorized, request: PeekMessagesRequest) -> Result<(request_fields::NameOrArn, usize), Refusal> {
    let limit = at_most("MaxMessages", request.max_messages, LIMIT_MESSAGES)?;
    let limit = if limit == 0 { DEFAULT_MESSAGES } else { limit };
    Ok((request_fields::queue("QueueName", &request.queue_name)?, limit as usize))
}

/// Keeps the oldest messages that fit into a response.
fn keep_oldest(rows: &mut Vec<Row>, limit: usize) {
    rows.sort_by_key(|row| (row.message.enqueued(), row.group, row.sequence));
    let mut bytes = 0;
    let fitting = rows.iter().take(limit).take_while(|row| {
        bytes += row.message.counted_bytes() + OVERHEAD_BYTES;
        bytes <= RECEIVE_LIMIT_BYTES
    });
    let count = fitting.count().max(1);
    rows.truncate(count);
}

/// Returns the id in the body of a message that a rule has sent, if the body is an event.
fn id_in_body(message: &QueueMessage) -> Option<String> {
    let body = (message.event_id.is_empty() && message.sender_id == EVENTS_SERVICE).then_some(&message.body)?;
    let event: serde_json::Value = serde_json::from_str(body).ok()?;
    event.get("detail-type")?;
    EventId::parse(event.get("id")?.as_str()?).map(|id| id.to_string())
}

impl Handlers {
    async fn oldest_rows(&self, view: &View, queue: Uid, limit: usize) -> Result<Vec<Row>, Refusal> {
        let mut oldest = Vec::new();
        for group in fifo::possible_groups(view, queue) {
            let mut after = (Sequence(0), Uid(0));
            loop {
                let read = self.services.leaders.dead_letters(group, queue, after, READ_ROWS).await;
                let read = read.map_err(|error| errors::query_error(&error))?;
                let Some(last) = read.last() else { break };
                let is_all = read.len() < READ_ROWS;
                after = (last.sequence, last.target);
                oldest.extend(read);
                keep_oldest(&mut oldest, limit);
                // A group's later messages are newer, so they would not be kept either.
                if is_all || !oldest.iter().any(|row| (row.group, (row.sequence, row.target)) == (group, after)) {
                    break;
                }
            }
        }
        Ok(oldest)
    }

    /// Returns the message, or why it is left out.
    async fn peeked(&self, permit: &Authorized, view: &View, row: &Row) -> Result<PeekedMessage, &'static str> {
        let stored = &row.message;
        if message_keys(view, stored).any(|key| permit.authorize_message_key(key).is_err()) {
            return Err("the caller is denied `kms:Decrypt` on their key");
        }
        let binding = FrameBinding::of_message(stored).ok_or("a newer version wrote them")?;
        let payload = self.services.crypto.decrypt(view, binding, stored.frame()).await;
        let payload =
            payload.map_err(|error| if error.is_final() { "they cannot be decrypted" } else { KEY_UNUSABLE })?;
        let mut message = self.readable(view, stored, row.sequence.0, payload).await;
        if let Some(id) = id_in_body(&message) {
            message.event_id = id;
        }
        message.first_received_time.take_if(|_| stored.receive_count() == 0);
        let hidden_until_time = (stored.due() > self.services.clock.wall()).then(|| timestamp(stored.due()));
        Ok(PeekedMessage { message: Some(message), hidden_until_time })
    }

    async fn peek(
        &self,
        validated: Validated<(request_fields::NameOrArn, usize)>,
    ) -> Result<PeekMessagesResponse, Refusal> {
        let (permit, (queue, limit)) = validated.into_parts();
        let view = self.services.view(false).await?;
        let queue = ApiService::find_queue(&view, &permit, &queue)?.uid;
        Services::require_feature(&view, Feature::DeadLetterQueueRedrive)?;
        check_key(&view, queue)?;
        let (mut response, mut left_out) = (PeekMessagesResponse::default(), BTreeMap::<&str, usize>::new());
        // A provider that is down may take seconds to fail, so each key is tried only until it fails.
        let mut failed_keys = Vec::new();
        for row in self.oldest_rows(&view, queue, limit).await? {
            let key = event_text::key_of(row.message.frame());
            let peeked =
                if failed_keys.contains(&key) { Err(KEY_UNUSABLE) } else { self.peeked(&permit, &view, &row).await };
            match peeked {
                Ok(message) => response.messages.push(message),
                Err(why) => {
                    failed_keys.extend((why == KEY_UNUSABLE).then_some(key));
                    *left_out.entry(why).or_default() += 1;
                }
            }
        }
        let note = |(why, count)| format!("{count} of the oldest messages are left out, because {why}.");
        response.notes = left_out.into_iter().map(note).collect();
        Ok(response)
    }
}

handlers! {
    PeekMessagesRequest: check => peek;
}
