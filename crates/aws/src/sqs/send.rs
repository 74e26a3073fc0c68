//! `SendMessage` and `SendMessageBatch`.

use std::collections::BTreeMap;

use bascule_model::name::QueueName;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::trace;
use bascule_api::v1::{MessageAttribute, SendMessageEntry, SendMessageRequest};
use bascule_model::limits::TRACE_HEADER_LIMIT_CHARS;

use super::errors::{Error, INVALID_PARAMETER};
use super::protocol::omit_empty;
use super::receive::{TRACE_HEADER, sequence_number};
use super::{Call, Output, batch, checksum};
use crate::query::{Params, invalid};
use crate::xml;

const NO_GROUP: &str = "The request must contain the parameter MessageGroupId.";

/// A message to send, and the checksums that its response will have.
struct Outgoing {
    entry: SendMessageEntry,
    checksums: Value,
}

pub(super) async fn one(mut call: Call<'_>) -> Output {
    let queue = call.queue()?;
    let params = std::mem::take(&mut call.params);
    let message = parse(&call, params);
    if lacks_group(&queue, &message) {
        return Err(Error::new("MissingRequiredParameterException", NO_GROUP));
    }
    send(&call, queue, vec![message]).await?.pop().ok_or_else(Error::no_result)?
}

pub(super) async fn batch(mut call: Call<'_>) -> Output {
    let queue = call.queue()?;
    let (ids, entries) = batch::entries(&mut call, "SendMessageBatch")?;
    let messages: Vec<_> = entries.into_iter().map(|params| parse(&call, params)).collect();
    if messages.iter().any(|message| lacks_group(&queue, message)) {
        return Err(Error::new(INVALID_PARAMETER, NO_GROUP));
    }
    let results = send(&call, queue, messages).await.map_err(|refusal| match refusal.reason {
        Reason::RequestTooLarge => Error::new("BatchRequestTooLong", refusal.message),
        _ => refusal.into(),
    })?;
    Ok(batch::response(ids, results))
}

fn lacks_group(queue: &str, message: &Result<Outgoing, Error>) -> bool {
    queue.ends_with(QueueName::FIFO_SUFFIX) && message.as_ref().is_ok_and(|it| it.entry.message_group_id.is_empty())
}

/// Sends the valid messages in one call. Returns a result for every message, in order.
async fn send(
    call: &Call<'_>,
    queue_name: String,
    mut messages: Vec<Result<Outgoing, Error>>,
) -> Result<Vec<Output>, Refusal> {
    let entries: Vec<_> = messages.iter_mut().flatten().map(|message| std::mem::take(&mut message.entry)).collect();
    let mut results = Vec::new().into_iter();
    if !entries.is_empty() {
        let request = SendMessageRequest { queue_name, entries, ..Default::default() };
        results = call.context.call(request).await?.results.into_iter();
    }
    let outputs = messages.into_iter().map(|message| {
        let mut output = message?.checksums;
        let result = results.next().ok_or_else(Error::no_result)?;
        if !result.error_code.is_empty() {
            return Err(Error::of_entry(&result.error_code, &result.error_message));
        }
        output["MessageId"] = result.message_id.into();
        if let Some(number) = sequence_number(result.sequence_number) {
            output["SequenceNumber"] = number.into();
        }
        Ok(output)
    });
    Ok(outputs.collect())
}

fn parse(call: &Call<'_>, mut params: Params) -> Result<Outgoing, Error> {
    let body = params.required("MessageBody")?;
    check_characters("InvalidMessageContents", "Invalid characters found. The message body", &body)?;
    let mut id = |name| match params.text(name)? {
        Some(text) if text.is_empty() => Err(Error::value(name, "", "It must have 1 to 128 characters.")),
        given => Ok(given.unwrap_or_default()),
    };
    let ids = (id("MessageGroupId")?, id("MessageDeduplicationId")?);
    let delay_seconds = params.number("DelaySeconds")?;
    let message_attributes = attributes(call.protocol.map(&mut params, "MessageAttributes")?)?;
    let system = attributes(call.protocol.map(&mut params, "MessageSystemAttributes")?)?;
    params.finish()?;
    let is_trace = |(name, value): (&String, &MessageAttribute)| {
        name == TRACE_HEADER && value.data_type == "String" && value.binary_value.is_empty()
    };
    if !system.iter().all(is_trace) {
        return Err(invalid("MessageSystemAttributes", "can only contain AWSTraceHeader, of type String").into());
    }
    let trace_header = system.get(TRACE_HEADER).map(|attribute| attribute.string_value.clone()).unwrap_or_default();
    let checksums = omit_empty(json!({
        "MD5OfMessageBody": checksum::md5(body.as_bytes()),
        "MD5OfMessageAttributes": checksum::of_attributes(&message_attributes),
        "MD5OfMessageSystemAttributes": checksum::of_attributes(&system),
    }));
    let mut entry = SendMessageEntry { body, delay_seconds, message_attributes, trace_header, ..Default::default() };
    (entry.message_group_id, entry.message_deduplication_id) = ids;
    if let Some(context) = trace::of_headers(&call.request.headers) {
        entry.inherit_trace(&context);
    }
    if system.is_empty() {
        // Proxies add to this header, so its length must not fail the message.
        let header = call.request.header("x-amzn-trace-id").filter(|header| header.len() <= TRACE_HEADER_LIMIT_CHARS);
        entry.trace_header = header.unwrap_or_default().to_owned();
    }
    Ok(Outgoing { entry, checksums })
}

fn attributes(map: Params) -> Result<BTreeMap<String, MessageAttribute>, Error> {
    map.into_structures()?.into_iter().map(|(name, value)| Ok((name, attribute(value)?))).collect()
}

fn attribute(mut params: Params) -> Result<MessageAttribute, Error> {
    let data_type = params.required("DataType")?;
    let string_value = params.text_or_empty("StringValue")?;
    check_characters(INVALID_PARAMETER, "The type of a message attribute", &data_type)?;
    check_characters(INVALID_PARAMETER, "The value of a message attribute", &string_value)?;
    let binary_value =
        STANDARD.decode(params.text_or_empty("BinaryValue")?).map_err(|_| invalid("BinaryValue", "must be base64"))?;
    // SQS reserves these members, and some SDKs send them empty.
    params.reject_items("StringListValues")?;
    params.reject_items("BinaryListValues")?;
    params.finish()?;
    Ok(MessageAttribute { data_type, string_value, binary_value })
}

/// SQS accepts only characters that a consumer can also receive as XML.
fn check_characters(error: &'static str, what: &str, text: &str) -> Result<(), Error> {
    let Some(character) = text.chars().find(|&character| !xml::is_valid_char(character)) else { return Ok(()) };
    let code = u32::from(character);
    let message = format!("{what} contains U+{code:04X}, which is not allowed. Encode binary data as base64.");
    Err(Error::new(error, message))
}
