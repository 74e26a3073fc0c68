//! Renders a delivery as one line of JSON.

use std::fmt::Write as _;

use serde_json::value::RawValue;

use bascule_routing::detail::is_object;
use bascule_routing::envelope::quote;

use super::Line;

/// Room for the time, the delivery id, the names of the fields and a trace context.
const HEAD_BYTES: usize = 256;

impl Line<'_> {
    /// Returns the line with its line break. `fields` follow the time `ts`.
    #[must_use]
    pub fn render(&self, ts: &str, fields: &[(&str, &str)]) -> String {
        let mut text = String::with_capacity(HEAD_BYTES + self.group.len() + self.event.len());
        text.push('{');
        for (name, value) in [("ts", ts)].iter().chain(fields).chain(&[("group", self.group)]) {
            push_field(&mut text, name, value);
        }
        // Writing to a `String` cannot fail.
        let _ = write!(text, "\"delivery_id\":\"{}\",", self.delivery_id);
        for (name, value) in self.trace.into_iter().flat_map(|context| context.headers()) {
            push_field(&mut text, name, &value);
        }
        text.push_str("\"event\":");
        // Keep the output one object on one line: quote non-JSON input, and replace line breaks in JSON, where they are
        // only whitespace.
        match as_json(self.event) {
            Some(json) if has_line_break(json) => text.push_str(&json.replace(['\n', '\r'], " ")),
            Some(json) => text.push_str(json),
            None => quote(&mut text, self.event),
        }
        text + "}\n"
    }
}

/// Returns the JSON value without surrounding whitespace. Only a transformed input needs the parser.
fn as_json(text: &str) -> Option<&str> {
    if text.starts_with('{') && is_object(text) {
        return Some(text);
    }
    serde_json::from_str::<&RawValue>(text).ok().map(RawValue::get)
}

fn push_field(text: &mut String, name: &str, value: &str) {
    text.extend(["\"", name, "\":"]);
    quote(text, value);
    text.push(',');
}

fn has_line_break(text: &str) -> bool {
    // Without an early exit, the compiler vectorizes this loop.
    text.bytes().fold(false, |found, byte| found | (byte == b'\n') | (byte == b'\r'))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bascule_authz::plain_text::PlainOutput;
    use bascule_model::id::DeliveryId;
    use bascule_model::name::AccountId;

    use super::*;

    fn line<'a>(group: &'a str, event: &'a str) -> Line<'a> {
        let permit = PlainOutput::Files.permit(&bascule_view::View::default(), false).unwrap();
        Line { permit, account: AccountId::default(), group, event, delivery_id: DeliveryId([5; 16]), trace: None }
    }

    #[test]
    fn each_delivery_is_one_line_of_json() {
        for (event, expected) in [
            ("{\"a\":1.10}", "{\"a\":1.10}"),
            ("{\n \"a\": 1\r\n}", "{  \"a\": 1  }"),
            ("no json\n{", "\"no json\\n{\""),
            ("{},\"group\":{}", "\"{},\\\"group\\\":{}\""),
            (" [1] ", "[1]"),
            ("1} {2", "\"1} {2\""),
        ] {
            for fields in [&[][..], &[("msg", "m\n")]] {
                let text = line("g\"", event).render("now", fields);
                let parsed: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&text).unwrap();
                assert_eq!(parsed["event"].get(), expected, "{event}");
                assert_eq!(parsed["group"].get(), "\"g\\\"\"");
                assert!(text.ends_with("}\n") && text.matches('\n').count() == 1, "{text}");
            }
        }
    }
}
