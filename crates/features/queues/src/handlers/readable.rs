//! Converts a stored message and its decrypted payload to the form of the API.

use bascule_api::time::timestamp;
use bascule_api::v1::QueueMessage;
use bascule_authz::EVENTS_SERVICE;
use bascule_routing::event_text::{TextPermit, TextReader, TextSource};
use bascule_routing::put::runs::RunFacts;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::public_sequence;
use bascule_statemachine::shard::stored::{BodyKind, REDRIVE_SOURCE, StoredMessage};
use bascule_view::View;

use crate::Handlers;

/// The SQS message attribute that carries an event's trace header
/// (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_ReceiveMessage.html>).
const TRACE_HEADER: &str = "AWSTraceHeader";

impl Handlers {
    /// Returns the message without a receipt handle. `sequence` is its number in its shard group.
    pub(super) async fn readable(
        &self,
        view: &View,
        message: &StoredMessage,
        sequence: u64,
        payload: Payload,
    ) -> QueueMessage {
        let id = message.delivery_id().unwrap_or_default();
        let permit = TextPermit::for_receiver(message, &payload);
        let mut reader = TextReader::new(&self.services.crypto, view, Some(permit));
        let own = reader.attributes(message).await.into_iter();
        let last_error = match message.last_error() {
            "" => String::new(),
            stored => reader.read(stored, TextSource::default()).await,
        };
        let event_id = message.event_id().filter(|_| message.body_kind() != Some(BodyKind::Sent));
        // Only the run's own event, which is encrypted, says which schedule a dead letter is from.
        let is_letter = message.attributes().any(|(name, _)| name == "ERROR_CODE");
        let own =
            own.chain(is_letter.then(|| RunFacts::of(&payload)).flatten().into_iter().flat_map(RunFacts::attributes));
        let trace = payload.xray_header();
        let (traceparent, tracestate) = payload.trace().map(|it| (it.traceparent(), it.state)).unwrap_or_default();
        let is_moved = message.fifo().is_some() && message.attributes().any(|(name, _)| name == REDRIVE_SOURCE);
        QueueMessage {
            message_deduplication_id: if is_moved { id.to_string() } else { payload.deduplication_id },
            sequence_number: message
                .fifo()
                .map_or(payload.ordering_sequence, |fifo| public_sequence(fifo.control_index, sequence)),
            message_attributes: bascule_handlers::message_attributes::to_api(payload.attributes),
            message_id: id.to_string(),
            receipt_handle: String::new(),
            body: text_of(&payload.body),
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
            event_id: event_id.map(|id| id.to_string()).unwrap_or_default(),
            last_error,
        }
    }
}

/// Checking valid text is much faster than the lossy conversion.
fn text_of(body: &[u8]) -> String {
    str::from_utf8(body).map_or_else(|_| String::from_utf8_lossy(body).into_owned(), str::to_owned)
}
