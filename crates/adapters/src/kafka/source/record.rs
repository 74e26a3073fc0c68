//! Reads one stored record, and gives it the shape that AWS's pipes have for self-managed Kafka.

use std::fmt::Write as _;

use bascule_egress::Address;
use bascule_model::time::Millis;
use bascule_targets::source::{BodyEncoding, Content, Handle, RECORD_LIMIT_BYTES, Record};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::batch::{Damaged, Placed};
use super::limits::KEY_AND_HEADERS_LIMIT_BYTES;
use super::problems::{self, Damage};
use crate::kafka::reply::Reader;

/// A record as a batch holds it.
pub(super) struct Stored<'a> {
    pub(super) time_delta: i64,
    pub(super) offset_delta: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    /// Their number, and then each name and value.
    headers: &'a [u8],
}

impl<'a> Stored<'a> {
    pub(super) fn read(batch: &mut Reader<'a>) -> Option<Self> {
        let mut record = Reader(nullable(batch)??);
        let (_attributes, time_delta, offset_delta) = (record.take(1)?, varint(&mut record)?, varint(&mut record)?);
        let (key, value) = (nullable(&mut record)?, nullable(&mut record)?);
        Some(Self { time_delta, offset_delta, key, value, headers: record.0 })
    }

    /// Returns `None` if the headers are malformed.
    pub(super) fn each_header(&self, mut header: impl FnMut(&[u8], Option<&[u8]>)) -> Option<()> {
        let mut rest = Reader(self.headers);
        for _ in 0..u32::try_from(varint(&mut rest)?).ok()? {
            header(nullable(&mut rest)??, nullable(&mut rest)?);
        }
        rest.0.is_empty().then_some(())
    }
}

/// Reads a number of seven bits a byte, whose lowest bit is its sign.
fn varint(rest: &mut Reader<'_>) -> Option<i64> {
    let (mut bits, mut shift) = (0_u64, 0);
    while shift < 64 {
        let [byte, later @ ..] = rest.0 else { break };
        rest.0 = later;
        bits |= u64::from(*byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        }
        shift += 7;
    }
    None
}

/// Reads bytes with their length. The inner `None` is null.
fn nullable<'a>(rest: &mut Reader<'a>) -> Option<Option<&'a [u8]>> {
    match varint(rest)? {
        -1 => Some(None),
        length => rest.take(usize::try_from(length).ok()?).map(Some),
    }
}

/// What all records of a source have in common.
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) group: String,
    /// The first of the pipe's addresses.
    pub(super) server: String,
    /// The fields up to the partition in `eventSourceKey`, and from there to the value of `partition`.
    fields: [String; 2],
}

impl Origin {
    pub(super) fn new(topic: &str, group: &str, addresses: &[Address]) -> Self {
        let servers = quoted(&addresses.iter().map(Address::to_string).collect::<Vec<_>>().join(","));
        let name = quoted(topic);
        let open_name = name.strip_suffix('"').unwrap_or_default();
        let fields = [
            format!(r#"{{"eventSource":"SelfManagedKafka","bootstrapServers":{servers},"eventSourceKey":{open_name}-"#),
            format!(r#"","topic":{name},"partition":"#),
        ];
        let server = addresses.first().map(Address::to_string).unwrap_or_default();
        Self { topic: topic.to_owned(), group: group.to_owned(), server, fields }
    }

    pub(super) fn record(&self, handle: Handle, partition: usize, placed: &Placed<'_>) -> Record {
        let Placed { offset, time, stored, .. } = placed;
        let damage = if stored.value.unwrap_or_default().len() > RECORD_LIMIT_BYTES {
            Some(Damage::ValueTooLarge)
        } else {
            let size_bytes = stored.key.unwrap_or_default().len() + stored.headers.len();
            (size_bytes > KEY_AND_HEADERS_LIMIT_BYTES).then_some(Damage::KeyAndHeadersTooLarge)
        };
        let (name, group) = (self.name(partition, *offset), partition.to_string());
        let content = match damage {
            Some(damage) => Content::Unreadable(problems::unreadable(self, partition, damage, Some(offset + 1))),
            None => Content::Read {
                fields: self.fields(&group, placed),
                member: "value",
                // A slice would keep the whole batch in memory for as long as the pipe holds this record.
                body: stored.value.map(Bytes::copy_from_slice),
                encoding: BodyEncoding::Base64,
            },
        };
        let text = |key| str::from_utf8(key).map_or_else(|_| STANDARD.encode(key), str::to_owned);
        let key = stored.key.filter(|_| damage.is_none()).map(text);
        // A topic that is created again uses the same offsets.
        let identity = Some(format!("{name}@{time}"));
        Record { handle, name, identity, group, key, created: created(*time), content }
    }

    /// The record that stands for a damaged batch.
    pub(super) fn damaged(&self, handle: Handle, partition: usize, offset: i64, damaged: Damaged) -> Record {
        let content = Content::Unreadable(problems::unreadable(self, partition, damaged.damage, damaged.after));
        let (name, group) = (self.name(partition, offset), partition.to_string());
        Record { handle, name, identity: None, group, key: None, created: None, content }
    }

    fn name(&self, partition: usize, offset: i64) -> String {
        format!("{}-{partition}-{offset}", self.topic)
    }

    fn fields(&self, partition: &str, Placed { offset, time, is_append_time, stored }: &Placed<'_>) -> String {
        let [start, middle] = &self.fields;
        let variable_bytes = 2 * stored.key.unwrap_or_default().len() + 4 * stored.headers.len();
        let mut fields = String::with_capacity(start.len() + middle.len() + 128 + variable_bytes);
        let kind = if *is_append_time { "LOG_APPEND_TIME" } else { "CREATE_TIME" };
        // Writing to a string cannot fail.
        let _ = write!(
            fields,
            r#"{start}{partition}{middle}{partition},"offset":{offset},"timestamp":{time},"timestampType":"{kind}""#
        );
        if let Some(key) = stored.key {
            fields.push_str(r#","key":""#);
            STANDARD.encode_string(key, &mut fields);
            fields.push('"');
        }
        fields.push_str(r#","headers":["#);
        stored.each_header(|name, value| write_header(&mut fields, name, value));
        fields.push_str("]}");
        fields
    }
}

/// A negative time means that the record has none.
pub(super) fn created(time: i64) -> Option<Millis> {
    u64::try_from(time).ok().map(Millis)
}

/// AWS writes the value as Java's bytes, which have a sign.
fn write_header(fields: &mut String, name: &[u8], value: Option<&[u8]>) {
    fields.push_str(if fields.ends_with('[') { "{" } else { ",{" });
    fields.push_str(&quoted(&String::from_utf8_lossy(name)));
    let Some(value) = value else { return fields.push_str(":null}") };
    fields.push_str(":[");
    for (place, byte) in value.iter().enumerate() {
        if place > 0 {
            fields.push(',');
        }
        let _ = write!(fields, "{}", byte.cast_signed());
    }
    fields.push_str("]}");
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}
