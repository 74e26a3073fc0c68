//! Turns a message of RabbitMQ into a record.

use serde::Serialize;

use bascule_model::id::hash;
use bascule_targets::source::{BodyEncoding, Content, Handle, RECORD_LIMIT_BYTES, Record};

use super::Origin;
use super::decoder::Delivery;
use super::properties::Properties;
use crate::rabbitmq::reply::FRAME_LIMIT_BYTES;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Fields<'a> {
    event_source: &'static str,
    event_source_arn: &'a str,
    event_source_key: &'a str,
    basic_properties: Properties<'a>,
    redelivered: bool,
}

/// The record has no time of creation, because the property `timestamp` is whatever the producer chose.
pub(super) fn of(origin: &Origin, delivery: Delivery) -> Record {
    let name = format!("{}-{:08x}-{}", origin.queue, origin.connection, delivery.tag);
    let (identity, content) = read(origin, delivery).unwrap_or_else(|why| (None, Content::Unreadable(why)));
    Record { handle: Handle(0), group: name.clone(), name, identity, key: None, created: None, content }
}

/// Returns the identity and the content, or why there are none.
fn read(origin: &Origin, delivery: Delivery) -> Result<(Option<String>, Content), String> {
    let Delivery { is_redelivered, properties, body_bytes, body, .. } = delivery;
    let properties = properties.ok_or_else(|| {
        format!("its properties have more than {FRAME_LIMIT_BYTES} bytes, the most that a pipe reads")
    })?;
    let body =
        body.ok_or_else(|| format!("its body has {body_bytes} bytes, and a pipe reads at most {RECORD_LIMIT_BYTES}"))?;
    let properties =
        Properties::read(&properties, body_bytes).map_err(|why| format!("its properties are invalid: {}", why.0))?;
    // A producer may give different messages the same id.
    let id = properties.message_id.filter(|id| !id.is_empty());
    let identity = id.map(|id| format!("{:032x}", u128::from_be_bytes(hash("rabbitmq-message", &[id, &body]))));
    let fields = Fields {
        event_source: "aws:rmq",
        event_source_arn: &origin.name,
        event_source_key: &origin.key,
        basic_properties: properties,
        redelivered: is_redelivered,
    };
    let fields = serde_json::to_string(&fields).map_err(|_| "its properties cannot be written as JSON")?;
    Ok((identity, Content::Read { fields, member: "data", body: Some(body.into()), encoding: BodyEncoding::Base64 }))
}
