//! `ReceiveMessage`, and the selection of the attributes that it returns.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use bascule_api::time::millis;
use bascule_api::v1::{MessageAttribute, QueueMessage, ReceiveMessageRequest};
use bascule_ingress::limits::{RECEIVE_LIMIT_MESSAGES, RECEIVE_WAIT_LIMIT_SECONDS};
use bascule_model::trace::{TRACEPARENT, TRACESTATE};

use super::errors::Error;
use super::protocol::{Protocol, omit_empty};
use super::{Call, Output, checksum};
use crate::query::Params;
use crate::xml;

pub(super) const TRACE_HEADER: &str = "AWSTraceHeader";

pub(super) async fn receive(mut call: Call<'_>) -> Output {
    let queue_name = call.queue()?;
    let Call { context, protocol, mut params, .. } = call;
    let mut system_names = protocol.texts(&mut params, "AttributeNames")?;
    system_names.extend(protocol.texts(&mut params, "MessageSystemAttributeNames")?);
    let patterns = protocol.texts(&mut params, "MessageAttributeNames")?;
    let wait = number_in(&mut params, "WaitTimeSeconds", 0, RECEIVE_WAIT_LIMIT_SECONDS)?;
    let request = ReceiveMessageRequest {
        queue_name,
        max_messages: number_in(&mut params, "MaxNumberOfMessages", 1, RECEIVE_LIMIT_MESSAGES)?.unwrap_or(1),
        visibility_timeout: params.number("VisibilityTimeout")?,
        wait_seconds: wait.unwrap_or_default(),
        use_queue_wait: wait.is_none(),
        receive_request_attempt_id: params.text_or_empty("ReceiveRequestAttemptId")?,
    };
    params.finish()?;
    let mut messages = context.call(request).await?.messages;
    if protocol == Protocol::Query {
        messages.iter_mut().for_each(replace_invalid_characters);
    }
    let messages: Vec<_> = messages.into_iter().map(|message| render(message, &system_names, &patterns)).collect();
    Ok(omit_empty(Value::from_iter([("Messages", messages)])))
}

fn number_in(params: &mut Params, name: &str, min: u32, max: u32) -> Result<Option<u32>, Error> {
    match params.number(name)? {
        Some(number) if !(min..=max).contains(&number) => {
            Err(Error::value(name, &number.to_string(), &format!("Must be between {min} and {max}, if provided.")))
        }
        number => Ok(number),
    }
}

/// Rules and gRPC clients can enqueue text that XML cannot represent. The checksums must match what the client reads.
fn replace_invalid_characters(message: &mut QueueMessage) {
    let values = message.message_attributes.values_mut().map(|attribute| &mut attribute.string_value);
    for text in values.chain(message.attributes.values_mut()).chain([&mut message.body]) {
        *text = text.replace(|character| !xml::is_valid_char(character), "\u{FFFD}");
    }
}

fn render(message: QueueMessage, system_names: &[String], patterns: &[String]) -> Value {
    let time = |time: Option<_>| time.as_ref().and_then(millis).map_or(0, |time| time.0).to_string();
    let mut system = BTreeMap::from([
        ("SentTimestamp".to_owned(), time(message.sent_time)),
        ("ApproximateFirstReceiveTimestamp".to_owned(), time(message.first_received_time)),
        (
            "ApproximateReceiveCount".to_owned(),
            message.receive_count.saturating_add(message.earlier_receive_count).to_string(),
        ),
        ("MessageGroupId".to_owned(), message.message_group_id),
        ("MessageDeduplicationId".to_owned(), message.message_deduplication_id),
        ("SequenceNumber".to_owned(), sequence_number(message.sequence_number).unwrap_or_default()),
        ("SenderId".to_owned(), message.sender_id),
    ]);
    system.retain(|_, value| !value.is_empty());
    let mut custom = message.message_attributes;
    // OpenTelemetry's instrumentations ask for these by name. With `All`, a consumer that sends a message's attributes
    // on could exceed their limit.
    if !custom.contains_key(TRACEPARENT) {
        for (name, string_value) in [(TRACEPARENT, message.traceparent), (TRACESTATE, message.tracestate)] {
            if !string_value.is_empty() && patterns.iter().any(|pattern| pattern == name) {
                custom.entry(name.to_owned()).or_insert_with(|| string_attribute(string_value));
            }
        }
    }
    for (name, string_value) in message.attributes {
        if name == TRACE_HEADER || name == "DeadLetterQueueSourceArn" {
            system.insert(name, string_value);
        } else if !string_value.is_empty() {
            // EventBridge describes a dead letter (RULE_ARN, ERROR_CODE and so on) in ordinary message attributes.
            custom.insert(name, string_attribute(string_value));
        }
    }
    system.retain(|name, _| system_names.iter().any(|wanted| wanted == "All" || wanted == name));
    custom.retain(|name, _| patterns.iter().any(|pattern| selects(pattern, name)));
    let values: Map<_, _> = custom.iter().map(|(name, value)| (name.clone(), render_attribute(value))).collect();
    omit_empty(json!({
        "MessageId": message.message_id,
        "ReceiptHandle": message.receipt_handle,
        "MD5OfBody": checksum::md5(message.body.as_bytes()),
        "Body": message.body,
        "Attributes": system,
        "MD5OfMessageAttributes": checksum::of_attributes(&custom),
        "MessageAttributes": values,
    }))
}

fn string_attribute(string_value: String) -> MessageAttribute {
    MessageAttribute { data_type: "String".to_owned(), string_value, binary_value: Vec::new() }
}

fn render_attribute(attribute: &MessageAttribute) -> Value {
    if attribute.binary_value.is_empty() {
        json!({ "DataType": attribute.data_type, "StringValue": attribute.string_value })
    } else {
        json!({ "DataType": attribute.data_type, "BinaryValue": STANDARD.encode(&attribute.binary_value) })
    }
}

/// A pattern is a name, `PREFIX.*`, or `All`.
fn selects(pattern: &str, name: &str) -> bool {
    matches!(pattern, "All" | "*")
        || pattern.strip_suffix(".*").map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// Gives a sequence number 20 digits, as in SQS, so that programs may also compare them as text.
pub(super) fn sequence_number(number: u64) -> Option<String> {
    (number > 0).then(|| format!("1{number:019}"))
}
