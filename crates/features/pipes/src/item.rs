//! What goes to an enrichment or a target: a record of the source, or a part of the enrichment's answer.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use serde_json::value::RawValue;

use bascule_model::order::content_id;
use bascule_model::time::Millis;
use bascule_targets::source::{BodyEncoding, Content, Record};

/// One item.
pub(crate) struct Item<'a> {
    /// The position in the job of the record that it stands for. `None` if it stands for all.
    pub(crate) owner: Option<usize>,
    /// What recognizes it in a repeat.
    pub(crate) identity: Option<String>,
    /// Its ordering key.
    pub(crate) key: Option<&'a str>,
    /// When the source got it.
    pub(crate) created: Option<Millis>,
    json: Json<'a>,
}

enum Json<'a> {
    Record(&'a Content, OnceLock<String>),
    Answer(String),
}

impl<'a> Item<'a> {
    /// The record at this position of its job.
    pub(crate) fn of_record(at: usize, record: &'a Record) -> Self {
        Self {
            owner: Some(at),
            identity: record.identity.clone(),
            key: record.key.as_deref(),
            created: record.created,
            json: Json::Record(&record.content, OnceLock::new()),
        }
    }

    /// Returns the items of an enrichment's answer to `asked`, or `None` if the answer is not JSON.
    pub(crate) fn of_answer(asked: &[Self], answer: &[u8]) -> Option<Vec<Self>> {
        let parts = answer_parts(str::from_utf8(answer).ok()?)?;
        let (count, only) = (parts.len(), Some(asked).filter(|it| it.len() == 1).and_then(<[_]>::first));
        let identities = asked.iter().map(|it| it.identity.as_deref()).collect::<Option<Vec<_>>>();
        let of_all = identities.map(|all| content_id(all.join("\n").as_bytes()));
        let shared_key = asked.first()?.key.filter(|key| asked.iter().all(|it| it.key == Some(key)));
        let items = parts.into_iter().enumerate().map(|(at, json)| {
            let counterpart = only.or_else(|| asked.get(at).filter(|_| count == asked.len()));
            // Nothing says that a repeated answer has the same order, so a position alone could hide another item.
            let identity = match only.filter(|_| count == 1) {
                Some(only) => only.identity.clone(),
                None => of_all.as_ref().map(|all| format!("{all}/{at}/{}", content_id(json.as_bytes()))),
            };
            Self {
                owner: only.and_then(|it| it.owner),
                identity,
                key: counterpart.map_or(shared_key, |it| it.key),
                created: counterpart.and_then(|it| it.created),
                json: Json::Answer(json),
            }
        });
        Some(items.collect())
    }

    /// Its JSON as filters and paths read it: the payload is decoded, and is JSON if it can be.
    pub(crate) fn readable(&self) -> &str {
        match &self.json {
            Json::Record(content, readable) => readable.get_or_init(|| record_json(content, true)),
            Json::Answer(json) => json,
        }
    }

    /// Its JSON as a target gets it without a template.
    pub(crate) fn original(&self) -> String {
        match &self.json {
            Json::Record(content, _) => record_json(content, false),
            Json::Answer(json) => json.clone(),
        }
    }

    /// Returns the source, the detail type and the detail of an outbox row.
    pub(crate) fn outbox_event(&self) -> Option<(String, String, &str)> {
        let Json::Record(Content::Read { fields, body: Some(body), encoding: BodyEncoding::Json, .. }, _) = &self.json
        else {
            return None;
        };
        let fields: BTreeMap<&str, &RawValue> = serde_json::from_str(fields).ok()?;
        let text = |name| serde_json::from_str::<String>(fields.get(name)?.get()).ok();
        Some((text("source")?, text("detailType")?, str::from_utf8(body).ok()?))
    }
}

/// Whether the text is one JSON value. Its depth is not limited, since nothing is built.
pub(crate) fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// Returns the text as a JSON string.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_else(|_| Value::Null.to_string())
}

fn without_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

fn record_json(content: &Content, decodes: bool) -> String {
    let Content::Read { fields, member, body, encoding } = content else { return "{}".to_owned() };
    let start = fields.trim_end().strip_suffix('}').unwrap_or(fields);
    let with = |payload: &str| [start, ",\"", member, "\":", payload, "}"].concat();
    let Some(body) = body else { return with("null") };
    let is_structure = |text: &str| without_mark(text).starts_with(['{', '[']) && is_json(without_mark(text));
    match (str::from_utf8(body), encoding) {
        (Ok(text), BodyEncoding::Json) if is_json(text) => with(text),
        (Ok(text), _) if decodes && is_structure(text) => with(without_mark(text)),
        (Ok(text), _) if decodes || *encoding != BodyEncoding::Base64 => with(&quoted(text)),
        _ => with(&quoted(&STANDARD.encode(body))),
    }
}

/// As in AWS, `""`, `{}`, `[]` and `null` are empty answers. Other text, such as a proxy's error page, must not replace
/// the records.
fn answer_parts(answer: &str) -> Option<Vec<String>> {
    let answer = without_mark(answer);
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(answer) {
        return Some(items.into_iter().map(|item| item.get().to_owned()).collect());
    }
    let is_empty_object = answer.strip_prefix('{').is_some_and(|rest| rest.trim_start() == "}");
    if is_empty_object || ["", "null", r#""""#].contains(&answer) {
        return Some(Vec::new());
    }
    is_json(answer).then(|| vec![answer.to_owned()])
}

#[cfg(test)]
pub(crate) mod tests {
    use bascule_targets::source::Handle;

    use super::*;

    pub(crate) fn record(number: u64, group: &str, body: &[u8], encoding: BodyEncoding) -> Record {
        let (fields, body) = (r#"{"a":1}"#.to_owned(), Some(body.to_vec().into()));
        Record {
            handle: Handle(number),
            name: format!("r{number}"),
            identity: Some(format!("r{number}")),
            group: group.to_owned(),
            key: Some(group.to_owned()),
            created: None,
            content: Content::Read { fields, member: "b", body, encoding },
        }
    }

    #[test]
    fn a_payload_is_read_as_json_if_it_is_json() {
        use BodyEncoding::{Base64, Json, Text};
        for (body, encoding, readable, original) in [
            (&br#"{"x":1}"#[..], Text, r#"{"x":1}"#, r#""{\"x\":1}""#),
            (b"\xef\xbb\xbf[1]\r\n", Text, "[1]", "\"\u{feff}[1]\\r\\n\""),
            (b"12", Text, r#""12""#, r#""12""#),
            (br#"{"x":1},"y":2"#, Text, r#""{\"x\":1},\"y\":2""#, r#""{\"x\":1},\"y\":2""#),
            (b"{}", Base64, "{}", r#""e30=""#),
            (b"hi", Base64, r#""hi""#, r#""aGk=""#),
            (b"\xff", Base64, r#""/w==""#, r#""/w==""#),
            (b"{}", Json, "{}", "{}"),
            (br#"1,"a":2"#, Json, r#""1,\"a\":2""#, r#""1,\"a\":2""#),
        ] {
            let record = record(1, "g", body, encoding);
            let (item, whole) = (Item::of_record(0, &record), |payload| format!(r#"{{"a":1,"b":{payload}}}"#));
            assert_eq!((item.readable(), item.original()), (&*whole(readable), whole(original)));
        }
    }

    #[test]
    fn an_answer_replaces_the_records() {
        let records = [record(1, "k", b"", BodyEncoding::Text), record(2, "l", b"", BodyEncoding::Text)];
        let asked: Vec<_> = records.iter().enumerate().map(|(at, it)| Item::of_record(at, it)).collect();
        for (count, answer, expected) in [
            (1, "", ""),
            (1, " { } ", ""),
            (1, "[]", ""),
            (1, "null", ""),
            (1, "[{}]", "k:{}"),
            (1, r#""plain""#, r#"k:"plain""#),
            (1, "[1,2]", "k:1 k:2"),
            (2, "[1,2]", "k:1 l:2"),
            (2, r#"{"a":1}"#, r#":{"a":1}"#),
        ] {
            let items = Item::of_answer(&asked[..count], answer.as_bytes()).unwrap();
            let shown: Vec<_> = items.iter().map(|it| format!("{}:{}", it.key.unwrap_or(""), it.readable())).collect();
            assert_eq!(shown.join(" "), expected, "{answer}");
        }
        for broken in [&b"<html>"[..], br#"{"cut":"#, b"\xff"] {
            assert!(Item::of_answer(&asked, broken).is_none());
        }
        let identity = |answer: &[u8]| Item::of_answer(&asked, answer).unwrap().remove(0).identity;
        assert_eq!(identity(b"[1,2]"), identity(b"[1,3]"));
        assert_ne!(identity(b"[1,2]"), identity(b"[2,1]"));
    }
}
