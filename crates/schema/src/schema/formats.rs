//! Checks the `format` of strings, for the validators that ask for it.

use std::sync::LazyLock;

use jsonschema::{Keyword, ValidationError, Validator};
use serde_json::{Value, json};

use super::Draft;
use super::graph::Graph;
use super::json::Json;
use super::meter::{Metered, Node};
use crate::SchemaError;

/// Replaces `format`, with its position in [`NAMES`].
pub(super) const FORMAT: &str = "x-format";
/// The formats whose check takes time in proportion to the text. They mean the same in every draft.
const NAMES: [&str; 11] =
    ["date", "date-time", "time", "duration", "email", "hostname", "ipv4", "ipv6", "uri", "uri-reference", "uuid"];
const STEPS_PER_CHECK: u64 = 20;
/// No valid text of the other formats is longer, and the check of a host name can take quadratic time.
const NAME_LIMIT_BYTES: usize = 320;

static CHECKS: LazyLock<Vec<Option<Validator>>> = LazyLock::new(|| {
    let options =
        jsonschema::options().offline().with_draft(jsonschema::Draft::Draft202012).should_validate_formats(true);
    NAMES.iter().map(|name| options.build(&json!({ "format": name })).ok()).collect()
});

pub(super) fn position(name: &Value) -> Option<usize> {
    NAMES.iter().position(|known| name == known)
}

/// Makes each known format a keyword that decides validity.
pub(super) fn enforce(graph: &mut Graph) {
    for subschema in &mut graph.subschemas {
        // Draft 4 ignores the keywords beside a reference.
        let is_ignored = graph.draft == Draft::Draft4 && subschema.alias().is_some();
        if let Some(name) = subschema.annotations.get("format").filter(|it| !is_ignored && position(it).is_some()) {
            subschema.body["format"] = name.clone();
        }
    }
}

/// Finds formats such as `datetime` and `URL`. Other unknown ones, such as `int64`, are meant for other tools.
pub(super) fn misspelled(graph: &Graph) -> impl Iterator<Item = SchemaError> {
    let plain = |name: &str| name.replace(['-', '_', ' '], "").to_ascii_lowercase().replace("url", "uri");
    graph.subschemas.iter().filter_map(move |subschema| {
        let written = subschema.annotations.get("format").filter(|it| position(it).is_none())?.as_str()?;
        let meant = NAMES.iter().find(|known| plain(known) == plain(written))?;
        let cause = format!("it is not a format that can be checked. Did you mean `{meant}`?");
        Some(SchemaError::new(&format!("{}/format", subschema.pointer), cause))
    })
}

/// The keyword that replaces `format`.
pub(super) struct Check(pub usize);

impl<'a> Keyword<'a, Metered> for Check {
    fn is_valid(&self, node: Node<'a>) -> bool {
        let Json::String(text) = node.value else { return true };
        let is_name = matches!(NAMES.get(self.0), Some(&("email" | "hostname")));
        (!is_name || text.len() <= NAME_LIMIT_BYTES)
            && node.meter.is_some_and(|meter| meter.spend(STEPS_PER_CHECK + text.len() as u64))
            && CHECKS.get(self.0).and_then(Option::as_ref).is_some_and(|it| it.is_valid(&Value::from(text.as_ref())))
    }

    fn validate(&self, node: Node<'a>) -> Result<(), ValidationError<'a>> {
        if self.is_valid(node) { Ok(()) } else { Err(ValidationError::custom("")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Format, Formats, Schema};

    #[test]
    fn formats_are_checked_only_on_request() {
        let rows = [
            ("date", "2028-02-29", "2027-02-29"),
            ("date-time", "2027-01-01T10:00:00+01:00", "2027-01-01 10:00"),
            ("time", "10:00:00Z", "25:00:00Z"),
            ("duration", "P1DT2H", "2h"),
            ("email", "a@example.com", "a.example.com"),
            ("hostname", "a.example.com", "a_b..c"),
            ("ipv4", "10.0.0.1", "10.0.0.256"),
            ("ipv6", "::1", "::g"),
            ("uri", "https://example.com/a", "/a"),
            ("uri-reference", "/a", "a b"),
            ("uuid", "00000000-0000-4000-8000-000000000001", "1"),
        ];
        assert_eq!(rows.map(|(name, ..)| name), NAMES);
        for ((name, good, bad), language) in
            rows.iter().flat_map(|row| [(row, Format::Draft4), (row, Format::Draft2020)])
        {
            let text =
                json!({"properties": {"a": {"$ref": "#/definitions/a"}}, "definitions": {"a": {"format": name}}});
            let check = |formats, value: Value| {
                Schema::compile_for(formats, language, &text.to_string())
                    .unwrap()
                    .validate(&json!({ "a": value }).to_string())
            };
            assert_eq!([check(Formats::Enforced, json!(good)), check(Formats::Enforced, json!(7))], [Ok(()), Ok(())]);
            assert_eq!(check(Formats::Ignored, json!(bad)), Ok(()));
            let violation = check(Formats::Enforced, json!(bad)).unwrap_err().to_string();
            assert_eq!(violation, format!("detail.a must have the format \"{name}\" (rule #/definitions/a/format)"));
        }
    }

    #[test]
    fn an_unknown_format_checks_nothing_and_a_misspelled_one_is_reported() {
        for (name, meant) in [("int64", None), ("datetime", Some("`date-time`")), ("URL", Some("`uri`"))] {
            let text = json!({"properties": {"a": {"format": name}}}).to_string();
            let schema = Schema::compile_for(Formats::Enforced, Format::Draft2020, &text).unwrap();
            assert_eq!(schema.validate(r#"{"a":"x"}"#), Ok(()));
            let found = schema.ignored_keywords().first().map(ToString::to_string);
            assert_eq!(found.map(|it| it.contains(meant.unwrap_or("?"))), meant.map(|_| true), "{name}");
        }
    }
}
