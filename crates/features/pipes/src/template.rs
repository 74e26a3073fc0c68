//! Parses and renders the input templates of pipes, and the settings that are text or a path.
//!
//! A template that begins with `{`, `[` or `"` makes JSON. Any other makes text, in which strings have no quotes.

use bascule_model::fault::Fault;
use bascule_view::transform::Path;

use crate::limits::{PARAMETER_LIMIT_CHARS, RENDERED_LIMIT_BYTES, TEMPLATE_LIMIT_CHARS, TEMPLATE_LIMIT_PATHS};

/// A variable that is not a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reserved {
    PipeArn,
    PipeName,
    SourceArn,
    EnrichmentArn,
    TargetArn,
    IngestionTime,
    /// The record as a target gets it without a template.
    Event,
    /// The record as paths read it.
    EventJson,
}

const RESERVED: [(&str, Reserved); 8] = [
    ("aws.pipes.pipe-arn", Reserved::PipeArn),
    ("aws.pipes.pipe-name", Reserved::PipeName),
    ("aws.pipes.source-arn", Reserved::SourceArn),
    ("aws.pipes.enrichment-arn", Reserved::EnrichmentArn),
    ("aws.pipes.target-arn", Reserved::TargetArn),
    ("aws.pipes.event.ingestion-time", Reserved::IngestionTime),
    ("aws.pipes.event", Reserved::Event),
    ("aws.pipes.event.json", Reserved::EventJson),
];

#[derive(Debug, Clone, PartialEq, Eq)]
enum Variable {
    Path(Path),
    Reserved(Reserved),
}

#[derive(Debug)]
enum Part {
    Text(String),
    /// The variable at this position, and whether it stands in a JSON string.
    Variable(usize, bool),
}

/// A parsed template.
#[derive(Debug)]
pub(crate) struct Template {
    parts: Vec<Part>,
    /// Each with its name as written.
    variables: Vec<(String, Variable)>,
    is_json: bool,
}

impl Template {
    /// Parses the setting `field`. An empty text is no template.
    pub(crate) fn parse(field: &str, text: &str) -> Result<Option<Self>, Fault> {
        Fault::check_max_chars(field, text, TEMPLATE_LIMIT_CHARS)?;
        // Editors on Windows put this mark at the start of a file.
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(None);
        }
        let is_json = text.trim_start().starts_with(['{', '[', '"']);
        let mut template = Self { parts: Vec::new(), variables: Vec::new(), is_json };
        let (mut rest, mut is_quoted, mut is_escaped) = (text, false, false);
        while let Some(letter) = rest.chars().next() {
            if let Some(name) = variable_name(rest).filter(|_| !is_escaped) {
                let at = template.position_of(name).map_err(|why| Fault::invalid(field, why, name))?;
                template.parts.push(Part::Variable(at, is_quoted && is_json));
                rest = &rest[name.len() + 2..];
                continue;
            }
            is_quoted ^= letter == '"' && !is_escaped;
            is_escaped = is_json && letter == '\\' && !is_escaped;
            match template.parts.last_mut() {
                Some(Part::Text(text)) => text.push(letter),
                _ => template.parts.push(Part::Text(letter.into())),
            }
            rest = &rest[letter.len_utf8()..];
        }
        let sample = template.filled(&vec![None; template.variables.len()]).unwrap_or_default();
        match serde_json::from_str::<&serde_json::value::RawValue>(&sample) {
            Err(why) if is_json => {
                Err(Fault::invalid(field, format!("it begins like JSON, but is not valid: {why}"), ""))
            }
            _ => Ok(Some(template)),
        }
    }

    fn position_of(&mut self, name: &str) -> Result<usize, String> {
        if let Some(at) = self.variables.iter().position(|(known, _)| known == name) {
            return Ok(at);
        }
        if self.variables.len() >= TEMPLATE_LIMIT_PATHS {
            return Err(format!("a template can have {TEMPLATE_LIMIT_PATHS} different variables"));
        }
        let variable = match RESERVED.iter().find(|(known, _)| *known == name) {
            Some((_, reserved)) => Variable::Reserved(*reserved),
            None if name.starts_with('$') => Variable::Path(Path::parse(name)?),
            None => return Err(format!("unknown variable; there are {}", RESERVED.map(|(name, _)| name).join(", "))),
        };
        self.variables.push((name.to_owned(), variable));
        Ok(self.variables.len() - 1)
    }

    /// Renders the template for a record. `reserved` returns a variable's value as JSON. A missing value is an empty
    /// string, unless it is all of the template.
    pub(crate) fn render(&self, record: &str, reserved: &dyn Fn(Reserved) -> String) -> Result<String, String> {
        let (mut values, mut bytes) = (Vec::with_capacity(self.variables.len()), 0);
        for (_, variable) in &self.variables {
            let value = match variable {
                Variable::Path(path) => path.find_in(record),
                Variable::Reserved(name) => Some(reserved(*name)),
            };
            bytes += value.as_ref().map_or(0, String::len);
            if bytes > RENDERED_LIMIT_BYTES {
                return Err(too_long());
            }
            values.push(value);
        }
        let text = self.filled(&values)?;
        match (&values[..], &self.variables[..]) {
            ([None], [(name, _)]) if text.trim().is_empty() => Err(format!("the record has no value at `{name}`")),
            _ => Ok(text),
        }
    }

    fn filled(&self, values: &[Option<String>]) -> Result<String, String> {
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Text(part) => text.push_str(part),
                Part::Variable(at, is_quoted) => {
                    let json = values[*at].as_deref().unwrap_or(r#""""#);
                    match (self.is_json, is_quoted) {
                        (true, false) => text.push_str(json),
                        // Escaped, so that a value cannot end the string and add members of its own.
                        (true, true) => {
                            let quoted = serde_json::Value::from(plain_text(json)).to_string();
                            text.push_str(&quoted[1..quoted.len() - 1]);
                        }
                        (false, _) => text.push_str(&plain_text(json)),
                    }
                }
            }
            if text.len() > RENDERED_LIMIT_BYTES {
                return Err(too_long());
            }
        }
        Ok(text)
    }
}

fn too_long() -> String {
    format!("the template makes more than {RENDERED_LIMIT_BYTES} bytes of the record")
}

/// Returns the name of the variable at the start of the text. Other text in angle brackets, such as markup, is no variable.
fn variable_name(text: &str) -> Option<&str> {
    let inner =
        text.strip_prefix('<').filter(|it| it.starts_with("$.") || it.starts_with("$>") || it.starts_with("aws."));
    Some(inner?.split_once('>')?.0)
}

/// Returns the characters of a JSON string, and any other JSON as it is.
fn plain_text(json: &str) -> String {
    json.starts_with('"').then(|| serde_json::from_str(json).ok()).flatten().unwrap_or_else(|| json.to_owned())
}

/// A setting that is text, or a path into the record.
#[derive(Debug)]
pub(crate) struct Parameter {
    field: &'static str,
    text: String,
    path: Option<Path>,
}

impl Parameter {
    /// An empty text is no setting.
    pub(crate) fn parse(field: &'static str, text: &str) -> Result<Option<Self>, Fault> {
        Fault::check_max_chars(field, text, PARAMETER_LIMIT_CHARS)?;
        let path = text.starts_with("$.").then(|| Path::parse(text)).transpose();
        let path = path.map_err(|why| Fault::invalid(field, why, text))?;
        Ok((!text.is_empty()).then(|| Self { field, text: text.to_owned(), path }))
    }

    /// Its text, unless it is a path.
    pub(crate) fn fixed(&self) -> Option<&str> {
        self.path.is_none().then_some(self.text.as_str())
    }

    /// Returns its value. `record` is called only for a path.
    pub(crate) fn value<'a>(&self, record: impl FnOnce() -> &'a str) -> Result<String, String> {
        let Some(path) = &self.path else { return Ok(self.text.clone()) };
        let found = path.find_in(record()).filter(|json| json != "null").map(|json| plain_text(&json));
        let missing = || format!("`{}`: the record has no value at `{}`", self.field, self.text);
        found.filter(|text| !text.is_empty()).ok_or_else(missing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = r#"{"id":"m1","body":{"name":"A \"B\"","total":2.50,"items":[1,2]},"none":null}"#;

    fn rendered(template: &str) -> Result<String, String> {
        let template = Template::parse("InputTemplate", template).map_err(|fault| fault.to_string())?.unwrap();
        template.render(RECORD, &|name| format!(r#""{name:?}""#))
    }

    #[test]
    fn a_template_makes_json_or_text() {
        for (template, expected) in [
            ("<$.body>", r#"{"name":"A \"B\"","total":2.50,"items":[1,2]}"#),
            ("<$>", RECORD),
            ("<$.body.name>", r#"A "B""#),
            (r#"Hello "<$.body.name>", <b><$.missing></b> \<$.id>"#, r#"Hello "A "B"", <b></b> \m1"#),
            (r#"{"n":<$.body.name>,"t":<$.body.total>,"m":<$.missing>}"#, r#"{"n":"A \"B\"","t":2.50,"m":""}"#),
            (r#"{"n":"\"<$.body.name>\" <$.body.items><$.missing>"}"#, r#"{"n":"\"A \"B\"\" [1,2]"}"#),
            ("\u{feff}[<aws.pipes.pipe-name>,\r\n<$.none>]", "[\"PipeName\",\r\nnull]"),
        ] {
            assert_eq!(rendered(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn a_wrong_template_or_a_missing_value_is_named() {
        let many: String = (0..=TEMPLATE_LIMIT_PATHS).map(|at| format!("<$.a{at}>")).collect();
        for (template, expected) in [
            (r#"{"a":<$.id>"#, "begins like JSON"),
            ("<aws.pipes.name>", "unknown variable"),
            ("<$.a b>", "not allowed in a field name"),
            (&many, "100 different variables"),
            ("<$.missing>\n", "no value at `$.missing`"),
        ] {
            let found = rendered(template).unwrap_err();
            assert!(found.contains(expected), "{template}: {found}");
        }
        let large = format!(r#"{{"a":"{}"}}"#, "x".repeat(1_000_000));
        let twice = Template::parse("InputTemplate", "<$.a><$.a>").unwrap().unwrap();
        assert_eq!(twice.render(&large, &|_| String::new()), Err(too_long()));
    }

    #[test]
    fn a_parameter_is_text_or_a_path() {
        let value = |text| Parameter::parse("Key", text).unwrap().unwrap().value(|| RECORD).ok();
        let found = ["fixed", "$.id", "$.body.total", "$.none", "$.missing"].map(value);
        assert_eq!(found.each_ref().map(Option::as_deref), [Some("fixed"), Some("m1"), Some("2.50"), None, None]);
    }
}
