//! Reads request parameters in the AWS query protocol (`Tags.member.1.Key=team`) and their JSON equivalent.

use std::collections::BTreeMap;

use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::service::Request;

/// The largest valid request, ten messages with ten attributes each, has about 400 parameters.
const PARAMETERS_LIMIT_COUNT: usize = 2_048;
/// The deepest valid name has six parts: `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType`.
const NAME_LIMIT_PARTS: usize = 8;
const EXCERPT_LIMIT_CHARS: usize = 80;
/// Metadata key that marks the error for a missing parameter, which SQS reports with a separate code.
pub const MISSING: &str = "missing";

/// The parameters of a request, or the members of a structure in it.
///
/// Each accessor removes what it reads, so [`Params::finish`] can reject parameters that would have no effect.
/// There is no `Debug`, because parameters include tokens and message bodies.
#[derive(Default)]
pub struct Params {
    members: Map<String, Value>,
}

/// Shortens text from a request for use in an error message.
pub fn excerpt(text: &str) -> String {
    bascule_model::secret_scan::excerpt(text, EXCERPT_LIMIT_CHARS)
}

/// The error for a parameter; `problem` completes the sentence "The parameter X …".
pub fn invalid(name: &str, problem: &str) -> Refusal {
    Refusal::new(Reason::ValidationFailed, format!("The parameter {} {problem}.", excerpt(name)))
        .with_field(name, problem)
}

/// The error for a required parameter that is absent.
pub fn missing(name: &str) -> Refusal {
    Refusal::new(Reason::ValidationFailed, format!("The request must contain the parameter {name}."))
        .with_metadata(MISSING, name)
}

fn unsupported(name: &str) -> Refusal {
    invalid(name, "is not supported by Bascule. Remove it")
}

fn malformed(problem: &str) -> Refusal {
    Refusal::new(Reason::ValidationFailed, format!("The request cannot be parsed: {problem}."))
}

fn decode(encoded: &[u8]) -> Result<String, Refusal> {
    let spaced: Vec<u8> = encoded.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
    String::from_utf8(percent_decode(&spaced).collect()).map_err(|_| malformed("a parameter is not valid UTF-8"))
}

/// Decodes the names and values of a form or a query string, except those that carry the signature of a presigned URL.
fn pairs(form: &[u8]) -> impl Iterator<Item = Result<(String, String), Refusal>> {
    let all = form.split(|&byte| byte == b'&').filter(|pair| !pair.is_empty()).enumerate().map(|(index, pair)| {
        if index >= PARAMETERS_LIMIT_COUNT {
            return Err(malformed(&format!("it has more than {PARAMETERS_LIMIT_COUNT} parameters")));
        }
        let mut halves = pair.splitn(2, |&byte| byte == b'=');
        Ok((decode(halves.next().unwrap_or_default())?, decode(halves.next().unwrap_or_default())?))
    });
    all.filter(|pair| !pair.as_ref().is_ok_and(|(name, _)| name.starts_with("X-Amz-")))
}

fn insert(mut members: &mut Map<String, Value>, name: &str, value: String) -> Result<(), Refusal> {
    if name.split('.').count() > NAME_LIMIT_PARTS {
        return Err(invalid(name, &format!("has more than {NAME_LIMIT_PARTS} parts")));
    }
    let repeated = || invalid(name, "is given more than once");
    let mut parts = name.split('.');
    let last = parts.next_back().unwrap_or_default();
    for part in parts {
        members = members.entry(part).or_insert_with(|| Map::new().into()).as_object_mut().ok_or_else(repeated)?;
    }
    members.insert(last.to_owned(), value.into()).map_or(Ok(()), |_| Err(repeated()))
}

fn as_text(name: &str, value: Value) -> Result<String, Refusal> {
    match value {
        Value::String(text) => Ok(text),
        _ => Err(invalid(name, "must be a string")),
    }
}

fn as_structure(name: &str, value: Value) -> Result<Params, Refusal> {
    match value {
        Value::Object(members) => Ok(Params { members }),
        _ => Err(invalid(name, "must be a structure")),
    }
}

impl Params {
    /// Parses the parameters of a request, which can be in its query string and in its body.
    pub(crate) fn from_request(request: &Request) -> Result<Self, Refusal> {
        if request.query.is_empty() {
            return Self::from_form(&request.body);
        }
        Self::from_form(&[request.query.as_bytes(), b"&", &request.body].concat())
    }

    /// Parses a form-encoded body or a query string.
    pub fn from_form(form: &[u8]) -> Result<Self, Refusal> {
        let mut members = Map::new();
        for pair in pairs(form) {
            let (name, value) = pair?;
            insert(&mut members, &name, value)?;
        }
        Ok(Self { members })
    }

    /// Parses a JSON object. An empty body has no parameters.
    pub fn from_json(body: &[u8]) -> Result<Self, Refusal> {
        Self::from_json_within(body, PARAMETERS_LIMIT_COUNT)
    }

    /// Like [`Params::from_json`], with another limit on the number of values.
    pub fn from_json_within(body: &[u8], limit_count: usize) -> Result<Self, Refusal> {
        if body.is_empty() {
            return Ok(Self::default());
        }
        if count_json_values(body) > limit_count {
            return Err(malformed(&format!("it has more than {limit_count} parameters")));
        }
        // The parser's own message can quote the body.
        let members = serde_json::from_slice(body).map_err(|error| {
            malformed(&format!("the body is not a JSON object (line {}, column {})", error.line(), error.column()))
        })?;
        Ok(Self { members })
    }

    /// Parses a REST request: the encoded values in its path, its query string, and its JSON body. The query repeats a
    /// parameter in `lists` for each item.
    pub(crate) fn from_rest(request: &Request, path_values: &[(&str, &str)], lists: &[&str]) -> Result<Self, Refusal> {
        let mut members = Self::from_json(&request.body)?.members;
        for (name, value) in path_values {
            // In a path, `+` is not a space.
            insert(&mut members, name, decode(value.replace('+', "%2B").as_bytes())?)?;
        }
        for pair in pairs(request.query.as_bytes()) {
            let (name, value) = pair?;
            if !lists.contains(&name.as_str()) {
                insert(&mut members, &name, value)?;
            } else if let Value::Array(items) = members.entry(name).or_insert_with(|| Value::Array(Vec::new())) {
                items.push(value.into());
            }
        }
        Ok(Self { members })
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.members.remove(name).filter(|value| !value.is_null())
    }

    /// Returns a string for changing it, without taking it.
    pub(crate) fn text_mut(&mut self, name: &str) -> Option<&mut String> {
        if let Value::String(text) = self.members.get_mut(name)? { Some(text) } else { None }
    }

    /// Takes `Action`, and discards `Version`: each service has only one.
    pub fn action(&mut self) -> Result<String, Refusal> {
        self.take("Version");
        self.required("Action")
    }

    /// Takes an optional string.
    pub fn text(&mut self, name: &str) -> Result<Option<String>, Refusal> {
        self.take(name).map(|value| as_text(name, value)).transpose()
    }

    /// Takes an optional string; an absent one is empty, as in protobuf.
    pub fn text_or_empty(&mut self, name: &str) -> Result<String, Refusal> {
        Ok(self.text(name)?.unwrap_or_default())
    }

    /// Takes a string that must be present and not empty.
    pub fn required(&mut self, name: &str) -> Result<String, Refusal> {
        self.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| missing(name))
    }

    /// Takes an optional string that must be one of `allowed`.
    pub fn choice(&mut self, name: &str, allowed: &[&'static str]) -> Result<Option<&'static str>, Refusal> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        match allowed.iter().find(|value| **value == text) {
            Some(value) => Ok(Some(value)),
            None => Err(invalid(name, &format!("must be one of {}, but is `{}`", allowed.join(", "), excerpt(&text)))),
        }
    }

    /// Takes an optional non-negative integer.
    pub fn number(&mut self, name: &str) -> Result<Option<u32>, Refusal> {
        self.number_in(name, 0, u32::MAX)
    }

    /// Takes an optional integer from `min` to `max`.
    pub fn number_in(&mut self, name: &str, min: u32, max: u32) -> Result<Option<u32>, Refusal> {
        let text = match self.take(name) {
            None => return Ok(None),
            Some(Value::String(text)) => text,
            Some(other) => other.to_string(),
        };
        match text.parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(Some(number)),
            _ => Err(invalid(name, &format!("must be an integer from {min} to {max}, but is `{}`", excerpt(&text)))),
        }
    }

    /// Takes an optional JSON timestamp, rounded down to whole seconds.
    pub fn epoch_seconds(&mut self, name: &str) -> Result<Option<u64>, Refusal> {
        const YEAR_10000: f64 = 253_402_300_800.0;
        match self.take(name).map(|value| value.as_f64()) {
            None => Ok(None),
            Some(Some(seconds)) if (0.0..YEAR_10000).contains(&seconds) => Ok(Some(seconds as u64)),
            Some(_) => Err(invalid(name, "must be a time from 1970 to 9999, in seconds since 1970")),
        }
    }

    /// Takes an optional time in milliseconds since 1970.
    pub fn epoch_millis(&mut self, name: &str) -> Result<Option<u64>, Refusal> {
        let wrong = || invalid(name, "must be a whole number of milliseconds since 1970");
        self.take(name).map(|value| value.as_u64().ok_or_else(wrong)).transpose()
    }

    /// Takes an optional boolean.
    pub fn flag(&mut self, name: &str) -> Result<Option<bool>, Refusal> {
        let parse = |value: Value| value.as_bool().or_else(|| value.as_str()?.to_ascii_lowercase().parse().ok());
        self.take(name).map(|value| parse(value).ok_or_else(|| invalid(name, "must be true or false"))).transpose()
    }

    /// Turns a value or structure that has no index into a list of one item. Old SDKs send such lists to SQS.
    pub fn wrap_single(&mut self, name: &str) {
        let Some(value) = self.members.get_mut(name) else { return };
        let is_single = match &*value {
            Value::String(text) => !text.is_empty(),
            Value::Object(members) => members.keys().all(|key| key != "member" && key.parse::<u32>().is_err()),
            _ => false,
        };
        if is_single {
            *value = Value::Array(vec![value.take()]);
        }
    }

    /// Takes a JSON array, `NAME.member.N` or `NAME.N`. SDKs send an empty list as `NAME=`.
    fn list(&mut self, name: &str) -> Result<Vec<Value>, Refusal> {
        let not_a_list = || invalid(name, "must be a list");
        let mut numbered = match self.take(name) {
            None => return Ok(Vec::new()),
            Some(Value::String(text)) if text.is_empty() => return Ok(Vec::new()),
            Some(Value::Array(items)) => return Ok(items),
            Some(Value::Object(members)) => members,
            Some(_) => return Err(not_a_list()),
        };
        if numbered.len() == 1
            && let Some(inner) = numbered.remove("member")
        {
            numbered = as_structure(name, inner).map_err(|_| not_a_list())?.members;
        }
        let items = numbered.into_iter().map(|(index, item)| Some((index.parse::<u32>().ok()?, item)));
        let mut items = items.collect::<Option<Vec<_>>>().ok_or_else(not_a_list)?;
        items.sort_by_key(|(index, _)| *index);
        Ok(items.into_iter().map(|(_, item)| item).collect())
    }

    /// Takes a list of strings.
    pub fn texts(&mut self, name: &str) -> Result<Vec<String>, Refusal> {
        self.list(name)?.into_iter().map(|item| as_text(name, item)).collect()
    }

    /// Takes a list of structures.
    pub fn structures(&mut self, name: &str) -> Result<Vec<Self>, Refusal> {
        self.list(name)?.into_iter().map(|item| as_structure(name, item)).collect()
    }

    /// Takes an unsupported list, and rejects it unless it is empty.
    pub fn reject_items(&mut self, name: &str) -> Result<(), Refusal> {
        if self.list(name)?.is_empty() { Ok(()) } else { Err(unsupported(name)) }
    }

    /// Takes a structure or a JSON map; an absent one is empty.
    pub fn structure(&mut self, name: &str) -> Result<Self, Refusal> {
        Ok(self.optional_structure(name)?.unwrap_or_default())
    }

    /// Takes a structure whose absence means something else than an empty one.
    pub fn optional_structure(&mut self, name: &str) -> Result<Option<Self>, Refusal> {
        self.take(name).map(|value| as_structure(name, value)).transpose()
    }

    /// Takes a map that is sent as a list of entries with the members `key` and `value`.
    pub fn entries(&mut self, name: &str, key: &str, value: &str) -> Result<Self, Refusal> {
        let mut members = Map::new();
        for mut entry in self.structures(name)? {
            let key = entry.required(key)?;
            if members.contains_key(&key) {
                return Err(invalid(name, &format!("has the key `{}` more than once", excerpt(&key))));
            }
            members.insert(key, entry.take(value).unwrap_or_else(|| "".into()));
            entry.finish()?;
        }
        Ok(Self { members })
    }

    /// Like [`Params::entries`], for a map of strings.
    pub fn pairs(&mut self, name: &str, key: &str, value: &str) -> Result<BTreeMap<String, String>, Refusal> {
        self.entries(name, key, value)?.into_texts()
    }

    /// All remaining members, which must be strings.
    pub fn into_texts(self) -> Result<BTreeMap<String, String>, Refusal> {
        self.members.into_iter().map(|(name, value)| as_text(&name, value).map(|text| (name, text))).collect()
    }

    /// All remaining members, which must be structures.
    pub fn into_structures(self) -> Result<BTreeMap<String, Self>, Refusal> {
        self.members.into_iter().map(|(name, value)| as_structure(&name, value).map(|inner| (name, inner))).collect()
    }

    /// Rejects, by name, a parameter that no accessor has taken.
    pub fn finish(&self) -> Result<(), Refusal> {
        match self.members.iter().find(|(_, value)| !value.is_null()) {
            Some((name, _)) => Err(unsupported(name)),
            None => Ok(()),
        }
    }
}

/// Estimates the number of values without allocating. Parsed, a body of many small values takes far more memory than its size.
fn count_json_values(body: &[u8]) -> usize {
    let (mut count, mut in_string, mut bytes) = (0, false, body.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_and_json_give_the_same_values() {
        let form = b"A=x+%2B%C3%A9=&N=7&F=True&L.member.10=c&L.member.2=b&E=&T.1.Key=k&T.1.Value=v&X-Amz-Date=1";
        let json = r#"{"A":"x +é=","N":7,"F":true,"L":["b","c"],"E":[],"T":[{"Key":"k","Value":"v"}],"Z":null}"#;
        for mut params in [Params::from_form(form).unwrap(), Params::from_json(json.as_bytes()).unwrap()] {
            assert!(params.finish().unwrap_err().message.contains("parameter A is not supported"));
            assert_eq!(params.required("A").unwrap(), "x +é=");
            assert_eq!(params.number("N").unwrap(), Some(7));
            assert_eq!(params.flag("F").unwrap(), Some(true));
            assert_eq!(params.texts("L").unwrap(), ["b", "c"]);
            assert!(params.texts("E").unwrap().is_empty());
            assert_eq!(params.pairs("T", "Key", "Value").unwrap(), [("k".to_owned(), "v".to_owned())].into());
            params.finish().unwrap();
        }
    }

    #[test]
    fn ambiguous_and_oversized_forms_are_rejected() {
        let many: Vec<_> = (0..=PARAMETERS_LIMIT_COUNT).map(|index| format!("L.{index}=")).collect();
        let rows = [
            ("A=1&A=2", "more than once"),
            ("A=1&A.B=2", "more than once"),
            ("A.B=1&A=2", "more than once"),
            ("A=%FF", "UTF-8"),
            ("a.a.a.a.a.a.a.a.a=1", "8 parts"),
            (&many.join("&"), "2048 parameters"),
            ("L.x=1", "must be a list"),
            ("L.1.Key=k&L.2.Key=k", "the key `k` more than once"),
        ];
        for (form, expected) in rows {
            let result = Params::from_form(form.as_bytes()).and_then(|mut params| params.pairs("L", "Key", "Value"));
            assert!(result.unwrap_err().message.contains(expected), "{expected}");
        }
    }

    #[test]
    fn the_json_limit_ignores_the_contents_of_strings() {
        let items = "0,".repeat(PARAMETERS_LIMIT_COUNT);
        assert!(Params::from_json(format!(r#"{{"A":"\"{items}"}}"#).as_bytes()).is_ok());
        assert!(Params::from_json(format!(r#"{{"A":"\\","B":[{items}0]}}"#).as_bytes()).is_err());
    }
}
