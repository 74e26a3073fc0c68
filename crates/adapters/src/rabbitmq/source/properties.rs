//! Reads the properties of a message into the form that AWS calls `basicProperties`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use bascule_model::time::Millis;

use crate::rabbitmq::reply::Reader;
use crate::wire::Malformed;

/// How deeply tables and arrays may be nested, with the headers themselves. RabbitMQ's own `x-death` needs 4.
const DEPTH_LIMIT_LEVELS: usize = 16;
const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

type Text<'a> = Option<Cow<'a, str>>;
type Table<'a> = BTreeMap<Cow<'a, str>, Field<'a>>;

/// The members are in the order of the protocol.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Properties<'a> {
    content_type: Text<'a>,
    content_encoding: Text<'a>,
    headers: Table<'a>,
    delivery_mode: Option<u8>,
    priority: Option<u8>,
    correlation_id: Text<'a>,
    reply_to: Text<'a>,
    expiration: Text<'a>,
    #[serde(serialize_with = "lossy")]
    pub message_id: Option<&'a [u8]>,
    timestamp: Option<String>,
    r#type: Text<'a>,
    user_id: Text<'a>,
    app_id: Text<'a>,
    cluster_id: Text<'a>,
    body_size: u64,
}

/// A value in a table.
#[derive(Serialize)]
#[serde(untagged)]
enum Field<'a> {
    Plain(Value),
    /// AWS shows even a text as the numbers of its bytes.
    Bytes {
        bytes: &'a [u8],
    },
    Array(Vec<Self>),
    Table(Table<'a>),
}

/// The properties in turn. A flag for each says whether it is there, the first in the highest bit.
struct Flagged<'a> {
    flags: u16,
    fields: Reader<'a>,
}

impl<'a> Flagged<'a> {
    fn next<T>(&mut self, read: fn(&mut Reader<'a>) -> Result<T, Malformed>) -> Result<Option<T>, Malformed> {
        let is_there = self.flags & 0x8000 != 0;
        self.flags <<= 1;
        is_there.then(|| read(&mut self.fields)).transpose()
    }

    fn text(&mut self) -> Result<Text<'a>, Malformed> {
        Ok(self.next(Reader::short)?.map(String::from_utf8_lossy))
    }
}

impl<'a> Properties<'a> {
    pub fn read(bytes: &'a [u8], body_size: u64) -> Result<Self, Malformed> {
        let mut fields = Reader(bytes);
        let mut all = Flagged { flags: fields.u16()?, fields };
        Ok(Self {
            content_type: all.text()?,
            content_encoding: all.text()?,
            headers: table(all.next(Reader::long)?.unwrap_or_default(), 1)?,
            delivery_mode: all.next(Reader::array)?.map(u8::from_be_bytes),
            priority: all.next(Reader::array)?.map(u8::from_be_bytes),
            correlation_id: all.text()?,
            reply_to: all.text()?,
            expiration: all.text()?,
            message_id: all.next(Reader::short)?,
            timestamp: all.next(Reader::array)?.and_then(date),
            r#type: all.text()?,
            user_id: all.text()?,
            app_id: all.text()?,
            cluster_id: all.text()?,
            body_size,
        })
    }
}

fn lossy<S: serde::Serializer>(bytes: &Option<&[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
    bytes.map(String::from_utf8_lossy).serialize(serializer)
}

fn table(bytes: &[u8], depth: usize) -> Result<Table<'_>, Malformed> {
    let (mut fields, mut table) = (Reader(bytes), Table::new());
    while !fields.0.is_empty() {
        table.insert(String::from_utf8_lossy(fields.short()?), field(&mut fields, depth)?);
    }
    Ok(table)
}

/// The types are RabbitMQ's, which differ from those of the specification.
fn field<'a>(fields: &mut Reader<'a>, depth: usize) -> Result<Field<'a>, Malformed> {
    Ok(Field::Plain(match fields.array()? {
        [b'A' | b'F'] if depth >= DEPTH_LIMIT_LEVELS => return Err(Malformed("its headers have more than 16 levels")),
        [b'F'] => return table(fields.long()?, depth + 1).map(Field::Table),
        [b'A'] => {
            let (mut items, mut array) = (Reader(fields.long()?), Vec::new());
            while !items.0.is_empty() {
                array.push(field(&mut items, depth + 1)?);
            }
            return Ok(Field::Array(array));
        }
        [b'S' | b'x'] => return Ok(Field::Bytes { bytes: fields.long()? }),
        [b't'] => (fields.array()? != [0]).into(),
        [b'b'] => i8::from_be_bytes(fields.array()?).into(),
        [b'B'] => u8::from_be_bytes(fields.array()?).into(),
        [b's'] => i16::from_be_bytes(fields.array()?).into(),
        [b'u'] => fields.u16()?.into(),
        [b'I'] => i32::from_be_bytes(fields.array()?).into(),
        [b'i'] => u32::from_be_bytes(fields.array()?).into(),
        [b'l' | b'L'] => i64::from_be_bytes(fields.array()?).into(),
        [b'f'] => f32::from_be_bytes(fields.array()?).into(),
        [b'd'] => f64::from_be_bytes(fields.array()?).into(),
        [b'D'] => {
            let [scale, digits @ ..] = fields.array::<5>()?;
            (f64::from(i32::from_be_bytes(digits)) / 10_f64.powi(scale.into())).into()
        }
        [b'T'] => date(fields.array()?).into(),
        [b'V'] => Value::Null,
        _ => return Err(Malformed("a header has an unknown type")),
    }))
}

/// Writes seconds since 1970 as AWS does: `Jan 1, 1970, 12:33:41 AM`, in UTC. `None` after the year 9999.
fn date(seconds: [u8; 8]) -> Option<String> {
    let time = Millis(u64::from_be_bytes(seconds).checked_mul(1_000)?);
    let text = (time <= Millis::LAST).then(|| time.rfc3339_seconds())?;
    let number = |at: usize| text.get(at..at + 2)?.parse::<usize>().ok();
    let (year, month, day) = (text.get(..4)?, MONTHS.get(number(5)?.checked_sub(1)?)?, number(8)?);
    let (hour, rest) = (number(11)?, text.get(13..19)?);
    Some(format!("{month} {day}, {year}, {}{rest} {}", (hour + 11) % 12 + 1, if hour < 12 { "AM" } else { "PM" }))
}
