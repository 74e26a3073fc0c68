//! Gives a message of a built-in queue the form that it has in a pipe in AWS.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use serde_json::{Map, Value, json};

use bascule_api::time::millis;
use bascule_api::v1::{MessageAttribute, QueueMessage};
use bascule_model::arn::Arn;
use bascule_targets::source::{BodyEncoding, Content, Handle, Record};

/// Its `receiptHandle` is empty, because only the pipe may settle the message.
pub(super) fn of(message: QueueMessage, handle: Handle, queue: &Arn) -> Record {
    let created = message.sent_time.as_ref().and_then(millis);
    let first_received = message.first_received_time.as_ref().and_then(millis);
    let own = [
        ("ApproximateReceiveCount", message.receive_count.to_string()),
        ("SentTimestamp", created.unwrap_or_default().0.to_string()),
        ("SenderId", message.sender_id),
        ("ApproximateFirstReceiveTimestamp", first_received.unwrap_or_default().0.to_string()),
        ("MessageGroupId", message.message_group_id.clone()),
        ("MessageDeduplicationId", message.message_deduplication_id),
        (
            "SequenceNumber",
            Some(message.sequence_number).filter(|it| *it > 0).map(|it| it.to_string()).unwrap_or_default(),
        ),
    ];
    let own = own.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value));
    let attributes: Map<_, _> =
        message.attributes.into_iter().chain(own).map(|(name, value)| (name, value.into())).collect();
    let given: Map<_, _> =
        message.message_attributes.into_iter().map(|(name, value)| (name, attribute(value))).collect();
    let fields = json!({
        "messageId": message.message_id,
        "receiptHandle": "",
        "attributes": attributes,
        "messageAttributes": given,
        "md5OfBody": format!("{:032x}", u128::from_be_bytes(Md5::digest(&message.body).into())),
        "eventSource": "aws:sqs",
        "eventSourceARN": queue.to_string(),
        "awsRegion": queue.region(),
    });
    let key = queue.resource().ends_with(".fifo").then_some(message.message_group_id);
    Record {
        handle,
        identity: Some(message.message_id.clone()),
        group: key.clone().unwrap_or_else(|| message.message_id.clone()),
        name: message.message_id,
        key,
        created,
        content: Content::Read {
            fields: fields.to_string(),
            member: "body",
            body: Some(message.body.into()),
            encoding: BodyEncoding::Text,
        },
    }
}

fn attribute(MessageAttribute { data_type, string_value, binary_value }: MessageAttribute) -> Value {
    let (member, value) = match data_type.starts_with("Binary") {
        true => ("binaryValue", STANDARD.encode(binary_value)),
        false => ("stringValue", string_value),
    };
    json!({member: value, "stringListValues": [], "binaryListValues": [], "dataType": data_type})
}
