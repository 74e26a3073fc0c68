//! Turns a row of the outbox into a record.

use std::str::FromStr;

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use bascule_model::time::Millis;
use bascule_targets::source::{BodyEncoding, Content, Handle, RECORD_LIMIT_BYTES, Record, SourceError, SourceResult};

use super::codec::Columns;

// The table checks these too, but users may write their own definition.
pub(super) const KEY_LIMIT_CHARS: usize = 128;
pub(super) const SOURCE_LIMIT_CHARS: usize = 256;
pub(super) const DETAIL_TYPE_LIMIT_CHARS: usize = 128;

/// Begins the group of a row without a key, which its position completes. No text in PostgreSQL has this character.
const UNORDERED: char = '\0';

/// A row as a fetch returns it.
pub(super) struct Row {
    pub(super) position: i64,
    pub(super) id: String,
    key: Option<String>,
    source: Option<String>,
    detail_type: Option<String>,
    created: Option<Millis>,
    /// The size of the detail, which is not sent if it is too large.
    pub(super) size_bytes: usize,
    detail: Option<Bytes>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Fields<'a> {
    event_source: &'static str,
    #[serde(rename = "eventSourceARN")]
    origin: &'a str,
    id: &'a str,
    ordering_key: Option<&'a str>,
    source: &'a str,
    detail_type: &'a str,
    time: Option<String>,
}

impl Row {
    /// Decodes the rows of a fetch. It fails if one could not be deleted without touching another.
    pub(super) fn decode_all(rows: Vec<Columns>) -> SourceResult<Vec<Self>> {
        let rows: Option<Vec<Self>> = rows.into_iter().map(Self::decode).collect();
        rows.filter(|rows| rows.is_sorted_by(|a, b| a.position < b.position)).ok_or_else(|| {
            let message = "a row of the outbox has no id, or no position of its own. Give it one, and give the table \
                           the constraints that `bascule pipe outbox-sql` prints";
            SourceError(message.to_owned())
        })
    }

    fn decode(columns: Columns) -> Option<Self> {
        let [position, id, key, source, detail_type, created, size, detail] = columns.try_into().ok()?;
        let is_uuid = |id: &String| id.len() == 36 && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        Some(Self {
            position: parsed(&position)?,
            id: parsed(&id).filter(is_uuid)?,
            key: parsed(&key),
            source: parsed(&source),
            detail_type: parsed(&detail_type),
            created: time(&created),
            size_bytes: parsed(&size).unwrap_or(0),
            detail,
        })
    }

    /// `origin` is the source as the pipe names it.
    pub(super) fn into_record(self, handle: Handle, origin: &str) -> Record {
        let content = self.content(origin).unwrap_or_else(|why| {
            Content::Unreadable(format!("{why}. Correct or delete the row with the position {}", self.position))
        });
        Record {
            handle,
            // An application can set the id, and nothing makes it unique.
            identity: Some(format!("{}/{}", self.id, self.position)),
            name: self.id,
            group: self.key.clone().unwrap_or_else(|| format!("{UNORDERED}{}", self.position)),
            key: self.key,
            created: self.created,
            content,
        }
    }

    fn content(&self, origin: &str) -> Result<Content, String> {
        if self.size_bytes > RECORD_LIMIT_BYTES {
            return Err(format!("its `detail` has {} bytes, and the limit is {RECORD_LIMIT_BYTES}", self.size_bytes));
        }
        let detail = self.detail.as_ref().filter(|detail| serde_json::from_slice::<&RawValue>(detail).is_ok());
        let body = Some(detail.ok_or("its `detail` is not JSON")?.clone());
        let fields = Fields {
            event_source: "postgres",
            origin,
            id: &self.id,
            ordering_key: self
                .key
                .as_deref()
                .map(|key| name("ordering_key", Some(key), KEY_LIMIT_CHARS))
                .transpose()?,
            source: name("source", self.source.as_deref(), SOURCE_LIMIT_CHARS)?,
            detail_type: name("detail_type", self.detail_type.as_deref(), DETAIL_TYPE_LIMIT_CHARS)?,
            time: self.created.map(Millis::rfc3339_seconds),
        };
        let fields = serde_json::to_string(&fields).map_err(|_| "it cannot be written as JSON")?;
        Ok(Content::Read { fields, member: "detail", body, encoding: BodyEncoding::Json })
    }
}

fn name<'a>(column: &str, value: Option<&'a str>, limit_chars: usize) -> Result<&'a str, String> {
    let value = value.filter(|value| (1..=limit_chars).contains(&value.chars().count()));
    value.ok_or_else(|| format!("its `{column}` does not have 1 to {limit_chars} characters"))
}

/// Returns the position of the row, if this is the group of a row without a key.
pub(super) fn unordered_position(group: &str) -> Option<i64> {
    group.strip_prefix(UNORDERED)?.parse().ok()
}

pub(super) fn parsed<T: FromStr>(value: &Option<Bytes>) -> Option<T> {
    std::str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}

pub(super) fn time(value: &Option<Bytes>) -> Option<Millis> {
    parsed(value).map(Millis).filter(|time| *time <= Millis::LAST)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const ID: &str = "0b0e7c1e-52d5-4f0c-8d5c-1f6a3e9d2b47";

    /// A valid row with one column changed.
    fn columns(at: usize, value: Option<&str>) -> Columns {
        let mut all = ["7", ID, "k", "shop", "Order \"placed\"", "86400123", "8", r#"{"a": 1}"#].map(Some);
        all[at] = value;
        all.iter().map(|value| value.map(|text| text.to_owned().into())).collect()
    }

    fn record(columns: Columns) -> Option<Record> {
        Some(Row::decode_all(vec![columns]).ok()?.pop()?.into_record(Handle(1), "postgres://db:5432/shop"))
    }

    #[test]
    fn a_row_has_its_columns_as_fields() {
        let found = record(columns(2, Some("7"))).unwrap();
        let Content::Read { fields, body, .. } = found.content else { panic!("unreadable") };
        let expected = json!({
            "eventSource": "postgres", "eventSourceARN": "postgres://db:5432/shop", "id": ID, "orderingKey": "7",
            "source": "shop", "detailType": "Order \"placed\"", "time": "1970-01-02T00:00:00Z",
        });
        assert_eq!(serde_json::from_str::<Value>(&fields).unwrap(), expected);
        assert_eq!((body.unwrap(), found.created), (r#"{"a": 1}"#.into(), Some(Millis(86_400_123))));
        assert_eq!((found.name.as_str(), found.group.as_str(), unordered_position(&found.group)), (ID, "7", None));
        let unordered = record(columns(2, None)).unwrap();
        assert_eq!((unordered.key, unordered_position(&unordered.group)), (None, Some(7)));
    }

    #[test]
    fn a_bad_value_spoils_only_its_row_unless_it_names_the_row() {
        let long = "é".repeat(129);
        for (at, value, expected) in [
            (0, None, "error"),
            (1, None, "error"),
            (1, Some("7"), "error"),
            (2, Some(&long[2..]), "read"),
            (2, Some(&long[..]), "`ordering_key` does not have 1 to 128"),
            (3, None, "`source`"),
            (4, Some(""), "`detail_type`"),
            (5, Some("-1"), "read"),
            (6, Some("1048576"), "read"),
            (6, Some("1048577"), "1048577 bytes"),
            (7, None, "not JSON"),
            (7, Some(r#"1,"id":"forged""#), "not JSON"),
        ] {
            let found = match record(columns(at, value)).map(|record| record.content) {
                None => "error".to_owned(),
                Some(Content::Read { .. }) => "read".to_owned(),
                Some(Content::Unreadable(why)) => why,
            };
            assert!(found.contains(expected), "{at} {value:?}: {found}");
        }
        assert!(Row::decode_all(vec![columns(2, None), columns(2, None)]).is_err());
    }
}
