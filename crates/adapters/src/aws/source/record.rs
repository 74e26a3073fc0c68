//! Turns the messages in a reply of SQS into records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use bascule_model::time::Millis;
use bascule_targets::source::{BodyEncoding, Content, Handle, RECORD_LIMIT_BYTES, Record, SourceResult};

use crate::aws::errors::garbled;

/// SQS makes ids of up to 100 characters, groups of up to 128, and receipt handles of up to 1,024.
const NAME_LIMIT_BYTES: usize = 4_096;

/// What a pipe reads.
pub struct Origin {
    pub arn: String,
    pub region: String,
    pub is_fifo: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reply {
    messages: Option<Vec<Message>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    message_id: String,
    receipt_handle: String,
    body: String,
    #[serde(rename = "MD5OfBody")]
    md5_of_body: Option<String>,
    #[serde(rename = "MD5OfMessageAttributes")]
    md5_of_message_attributes: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
    message_attributes: Option<BTreeMap<String, Attribute>>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all(deserialize = "PascalCase", serialize = "camelCase"))]
struct Attribute {
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
    /// SQS reserves the two lists, and never fills them.
    #[serde(skip_deserializing)]
    string_list_values: [u8; 0],
    #[serde(skip_deserializing)]
    binary_list_values: [u8; 0],
    data_type: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Fields<'a> {
    message_id: &'a str,
    receipt_handle: &'static str,
    attributes: &'a BTreeMap<String, String>,
    message_attributes: BTreeMap<String, Attribute>,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5_of_message_attributes: Option<String>,
    md5_of_body: Option<String>,
    event_source: &'static str,
    #[serde(rename = "eventSourceARN")]
    event_source_arn: &'a str,
    aws_region: &'a str,
}

/// Returns each record with its receipt handle. A reply may have at most `limit`.
pub fn all(reply: &[u8], limit: usize, origin: &Origin) -> SourceResult<Vec<(Record, String)>> {
    let messages = serde_json::from_slice::<Reply>(reply).ok().map(|reply| reply.messages.unwrap_or_default());
    let messages = messages.filter(|messages| messages.len() <= limit).ok_or_else(garbled)?;
    Ok(messages.into_iter().map(|message| of(message, origin)).collect::<Option<_>>().ok_or_else(garbled)?)
}

fn of(message: Message, origin: &Origin) -> Option<(Record, String)> {
    let Message { message_id: name, receipt_handle, body, .. } = message;
    let attributes = message.attributes.unwrap_or_default();
    // A standard queue can have groups too, but keeps no order in them.
    let key = if origin.is_fifo { Some(attributes.get("MessageGroupId")?.clone()) } else { None };
    let group = key.clone().unwrap_or_else(|| name.clone());
    if ![&name, &group, &receipt_handle].iter().all(|text| (1..=NAME_LIMIT_BYTES).contains(&text.len())) {
        return None;
    }
    let fields = Fields {
        message_id: &name,
        receipt_handle: "",
        attributes: &attributes,
        message_attributes: message.message_attributes.unwrap_or_default(),
        md5_of_message_attributes: message.md5_of_message_attributes,
        md5_of_body: message.md5_of_body,
        event_source: "aws:sqs",
        event_source_arn: &origin.arn,
        aws_region: &origin.region,
    };
    let content = if body.len() > RECORD_LIMIT_BYTES {
        Content::Unreadable(format!("its body has {} bytes, and a pipe reads at most {RECORD_LIMIT_BYTES}", body.len()))
    } else {
        let fields = serde_json::to_string(&fields).ok()?;
        Content::Read { fields, member: "body", body: Some(body.into()), encoding: BodyEncoding::Text }
    };
    let created = attributes.get("SentTimestamp").and_then(|text| text.parse().ok()).map(Millis);
    let record = Record { handle: Handle(0), identity: Some(name.clone()), name, group, key, created, content };
    Some((record, receipt_handle))
}
