//! Writes the XML responses and errors of the AWS query protocol.

use prost_types::Timestamp;
use serde_json::{Value, json};

/// Content type of the documents that this module writes.
pub const CONTENT_TYPE: &str = "text/xml";

/// How the items of a list are written.
#[derive(Clone, Copy)]
enum Lists {
    /// `<Tags><member>…</member><member>…</member></Tags>`
    Wrapped,
    /// `<Tag>…</Tag><Tag>…</Tag>`
    Flattened,
}

/// A successful response. Object keys become element names, so they must not come from a request. Nulls are omitted.
pub fn response(namespace: &str, action: &str, result: &Value, request_id: &str) -> String {
    envelope(namespace, action, result, request_id, Lists::Wrapped)
}

/// Like [`response`], but a list repeats its element for each item, as in SQS.
pub fn flattened_response(namespace: &str, action: &str, result: &Value, request_id: &str) -> String {
    envelope(namespace, action, result, request_id, Lists::Flattened)
}

/// An error response.
pub fn error(namespace: &str, status: u16, code: &str, message: &str, request_id: &str) -> String {
    let fault = if status < 500 { "Sender" } else { "Receiver" };
    let mut out = format!("<ErrorResponse xmlns=\"{namespace}\">");
    element(&mut out, "Error", &json!({ "Type": fault, "Code": code, "Message": message }), Lists::Wrapped);
    element(&mut out, "RequestId", &request_id.into(), Lists::Wrapped);
    out + "</ErrorResponse>"
}

/// A time in ISO 8601 format, in whole seconds.
pub fn time(time: &Timestamp) -> String {
    bascule_api::time::millis(time).unwrap_or_default().rfc3339_seconds()
}

/// Whether XML 1.0 can represent the character.
pub fn is_valid_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{FFFD}' | '\u{10000}'..)
}

fn envelope(namespace: &str, action: &str, result: &Value, request_id: &str, lists: Lists) -> String {
    let mut out = format!("<{action}Response xmlns=\"{namespace}\">");
    element(&mut out, &format!("{action}Result"), result, lists);
    element(&mut out, "ResponseMetadata", &json!({ "RequestId": request_id }), lists);
    out + "</" + action + "Response>"
}

fn element(out: &mut String, name: &str, value: &Value, lists: Lists) {
    match (value, lists) {
        (Value::Null, _) => return,
        (Value::Array(items), Lists::Flattened) => {
            return items.iter().for_each(|item| element(out, name, item, lists));
        }
        _ => {}
    }
    out.extend(["<", name, ">"]);
    match value {
        Value::Array(items) => items.iter().for_each(|item| element(out, "member", item, lists)),
        Value::Object(members) => members.iter().for_each(|(name, member)| element(out, name, member, lists)),
        Value::String(text) => escape(out, text),
        scalar => out.push_str(&scalar.to_string()),
    }
    out.extend(["</", name, ">"]);
}

fn escape(out: &mut String, text: &str) {
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            // Parsers turn a literal carriage return into a line feed.
            '\r' => out.push_str("&#xD;"),
            _ if is_valid_char(character) => out.push(character),
            _ => out.push(char::REPLACEMENT_CHARACTER),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_become_elements() {
        let rows = [
            (json!("<&>\r\0é"), Lists::Wrapped, "<A>&lt;&amp;&gt;&#xD;\u{FFFD}é</A>"),
            (json!({ "B": true, "C": null }), Lists::Wrapped, "<A><B>true</B></A>"),
            (json!([1, 2]), Lists::Wrapped, "<A><member>1</member><member>2</member></A>"),
            (json!([1, 2]), Lists::Flattened, "<A>1</A><A>2</A>"),
            (json!([]), Lists::Wrapped, "<A></A>"),
        ];
        for (value, lists, expected) in rows {
            let mut out = String::new();
            element(&mut out, "A", &value, lists);
            assert_eq!(out, expected);
        }
    }
}
