//! Builds the event envelope, the JSON that patterns match and targets receive.
//!
//! Fields and their order are those of the user guide's page on event structure
//! (<https://docs.aws.amazon.com/eventbridge/latest/userguide/aws-events.html>).

use std::fmt::Write as _;

use bascule_model::arn::Scope;
use bascule_model::event::{Entry, EntryRefusal};
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_pattern::matcher::EnvelopeValue;

use crate::detail;

/// An event's envelope fields, not yet serialized.
#[derive(Debug)]
pub struct Envelope<'e> {
    entry: &'e Entry,
    /// The id, the account and the time, in one allocation. Each has a fixed length.
    generated: String,
    region: &'e str,
    detail: &'e str,
    /// The ordering key and the number of its account. They are not part of the JSON.
    ordering_key: (u64, String),
}

/// The only envelope version.
const VERSION: &str = "0";
const ID_END: usize = 36;
const ACCOUNT_END: usize = ID_END + 12;
const TIME_END: usize = ACCOUNT_END + 20;

impl<'e> Envelope<'e> {
    /// Builds the envelope of an entry. The time defaults to `now` and is truncated to seconds.
    ///
    /// # Errors
    /// Fails if the detail is not a JSON object or is nested too deeply.
    pub fn of(entry: &'e Entry, id: EventId, scope: &'e Scope, now: Millis) -> Result<Self, EntryRefusal> {
        let mut generated = String::with_capacity(TIME_END);
        // Writing to a `String` cannot fail.
        let _ = write!(generated, "{id}{}", scope.account());
        entry.time.unwrap_or(now).push_rfc3339_seconds(&mut generated);
        Ok(Self {
            entry,
            generated,
            region: scope.region(),
            detail: detail::check(&entry.detail)?,
            ordering_key: (0, String::new()),
        })
    }

    /// Returns all fields except the detail, with their keys.
    #[must_use]
    pub fn fields(&self) -> [(&'static str, EnvelopeValue<'_>); 8] {
        [
            ("version", EnvelopeValue::Text(VERSION)),
            ("id", EnvelopeValue::Text(&self.generated[..ID_END])),
            ("detail-type", EnvelopeValue::Text(&self.entry.detail_type)),
            ("source", EnvelopeValue::Text(&self.entry.source)),
            ("account", EnvelopeValue::Text(&self.generated[ID_END..ACCOUNT_END])),
            ("time", EnvelopeValue::Text(self.time())),
            ("region", EnvelopeValue::Text(self.region)),
            ("resources", EnvelopeValue::Texts(&self.entry.resources)),
        ]
    }

    pub(crate) fn set_ordering_key(&mut self, account: u64, key: String) {
        self.ordering_key = (account, key);
    }

    pub(crate) fn ordering_key(&self) -> (u64, &str) {
        (self.ordering_key.0, &self.ordering_key.1)
    }

    /// The entry that it was built from.
    #[must_use]
    pub const fn entry(&self) -> &'e Entry {
        self.entry
    }

    /// The event's time, in RFC 3339 form.
    #[must_use]
    pub fn time(&self) -> &str {
        &self.generated[ACCOUNT_END..]
    }

    /// The detail's key and text.
    #[must_use]
    pub const fn detail(&self) -> (&'static str, &'e str) {
        ("detail", self.detail)
    }

    /// The event as JSON text.
    #[must_use]
    pub fn write(&self) -> String {
        let mut text = String::with_capacity(256 + self.entry.size_bytes());
        text.push('{');
        for (key, known) in self.fields() {
            text.push('"');
            text.push_str(key);
            text.push_str("\":");
            match known {
                EnvelopeValue::Text(value) => quote(&mut text, value),
                EnvelopeValue::Texts(values) => quote_all(&mut text, values),
            }
            text.push(',');
        }
        let (key, detail) = self.detail();
        text.push('"');
        text.push_str(key);
        text.push_str("\":");
        text.push_str(detail);
        text.push('}');
        text
    }
}

/// Builds an envelope and serializes it with [`Envelope::write`].
///
/// # Errors
/// Fails like [`Envelope::of`].
pub fn render(entry: &Entry, id: EventId, scope: &Scope, now: Millis) -> Result<String, EntryRefusal> {
    Envelope::of(entry, id, scope, now).map(|envelope| envelope.write())
}

fn quote_all(text: &mut String, values: &[String]) {
    text.push('[');
    for (place, value) in values.iter().enumerate() {
        if place > 0 {
            text.push(',');
        }
        quote(text, value);
    }
    text.push(']');
}

/// Appends `value` as a JSON string.
pub fn quote(text: &mut String, value: &str) {
    if value.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        text.push_str(&serde_json::Value::from(value).to_string());
    } else {
        text.extend(["\"", value, "\""]);
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;
    use bascule_pattern::matcher::{Matcher, Scratch};

    use super::*;
    use crate::limits::DETAIL_LIMIT_LEVELS;

    #[test]
    fn the_deepest_detail_can_be_matched() {
        let scope = Scope::new("aws", "us-east-1", AccountId::parse("000000000012").unwrap()).unwrap();
        let detail = format!("{}1{}", "{\"a\":".repeat(DETAIL_LIMIT_LEVELS), "}".repeat(DETAIL_LIMIT_LEVELS));
        let entry = Entry { source: "s".to_owned(), detail_type: "t".to_owned(), detail, ..Entry::default() };
        let text = render(&entry, EventId([0x11; 16]), &scope, Millis(0)).unwrap();
        bascule_pattern::Event::parse(&text).unwrap();
        let envelope = Envelope::of(&entry, EventId([0x11; 16]), &scope, Millis(0)).unwrap();
        let (matcher, mut scratch, mut found) = (Matcher::default(), Scratch::default(), Vec::new());
        matcher.find_in(&envelope.fields(), envelope.detail(), &mut scratch, &mut found).unwrap();
    }

    #[test]
    fn an_entry_becomes_an_event() {
        let scope = Scope::new("aws", "us-east-1", AccountId::parse("000000000012").unwrap()).unwrap();
        let entry = Entry {
            source: "my \"app\"".to_owned(),
            detail_type: "line\nbreak".to_owned(),
            detail: " {\"a\": [1, 2.50, \"é\"]} ".to_owned(),
            resources: vec!["arn:x".to_owned(), "\\".to_owned()],
            ..Entry::default()
        };
        let id = EventId([0x11; 16]);
        let text = render(&entry, id, &scope, Millis(1_795_426_200_999)).unwrap();
        // The detail is preserved byte for byte.
        assert_eq!(
            text,
            concat!(
                r#"{"version":"0","id":"11111111-1111-1111-1111-111111111111","detail-type":"line\nbreak","#,
                r#""source":"my \"app\"","account":"000000000012","time":"2026-11-23T09:30:00Z","region":"us-east-1","#,
                r#""resources":["arn:x","\\"],"detail":{"a": [1, 2.50, "é"]}}"#
            )
        );
        let timed = Entry { time: Some(Millis(1_000)), resources: Vec::new(), ..entry };
        let text = render(&timed, id, &scope, Millis(5)).unwrap();
        assert!(text.contains(r#""time":"1970-01-01T00:00:01Z""#) && text.contains(r#""resources":[]"#), "{text}");
    }
}
