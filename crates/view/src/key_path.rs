//! Finds an event's ordering key or client token at the place that its bus names.

use crate::transform::Path;

const PATH_LIMIT_CHARS: usize = 256;

/// A JSON path into an event, or `ce:NAME` for an attribute of a CloudEvent.
#[derive(Debug, Clone)]
pub struct KeyPath {
    text: String,
    path: Path,
}

impl KeyPath {
    /// Reads a path to one value that the publisher supplies.
    ///
    /// # Errors
    /// Fails with the reason.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.chars().count() > PATH_LIMIT_CHARS {
            return Err(format!("it must have at most {PATH_LIMIT_CHARS} characters"));
        }
        let is_name =
            |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit());
        let is_supplied = matches!(text, "$.source" | "$.detail-type")
            || ["$.detail.", "$.resources["].iter().any(|start| text.starts_with(start));
        let path = match text.strip_prefix("ce:") {
            Some("source" | "type" | "subject" | "time") => {
                return Err(
                    "that attribute is a field of the event; use `$.source`, `$.detail-type` or `$.resources[0]`"
                        .into(),
                );
            }
            Some(name) if is_name(name) => "$.resources",
            None if is_supplied && !text.contains('*') => text,
            _ => {
                return Err(
                    "it must name one value, as `$.detail.order`, `$.resources[0]`, `$.source`, `$.detail-type` \
                    and a CloudEvent's `ce:id` do"
                        .into(),
                );
            }
        };
        Ok(Self { text: text.to_owned(), path: Path::parse(path)? })
    }

    /// The path as it was given.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the text or number at the path, or `None` if there is no value or null.
    ///
    /// # Errors
    /// Fails with the reason if the value has another type.
    pub fn find(&self, event: &str) -> Result<Option<String>, String> {
        let Some(json) = self.path.find_in(event).filter(|json| json != "null") else { return Ok(None) };
        if self.text.starts_with("ce:") {
            let resources: Vec<String> = serde_json::from_str(&json).unwrap_or_default();
            return Ok(cloud_attribute(&resources, &self.text).map(str::to_owned));
        }
        // A number stays as it was written, because a float would merge long ids.
        if json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            return Ok(Some(json));
        }
        serde_json::from_str(&json).map(Some).map_err(|_| "it must be a string or a number".to_owned())
    }
}

/// Returns the attribute `ce:NAME` from the resources of an event that came as a CloudEvent.
#[must_use]
pub fn cloud_attribute<'a>(resources: &'a [String], name: &str) -> Option<&'a str> {
    resources.iter().find_map(|resource| resource.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_one_text_or_number() {
        let event =
            r#"{"resources":["r","ce:id=7"],"detail":{"a":"\u0078","n": 12345678901234567890123,"z":null,"o":{}}}"#;
        let find = |path| KeyPath::parse(path).and_then(|path| path.find(event));
        for (path, expected) in [
            ("$.detail.a", Some("x")),
            ("$.detail.n", Some("12345678901234567890123")),
            ("$.resources[0]", Some("r")),
            ("ce:id", Some("7")),
            ("ce:i", None),
            ("$.detail.z", None),
            ("$.detail.missing", None),
        ] {
            assert_eq!(find(path).unwrap().as_deref(), expected, "{path}");
        }
        for path in ["", "$", "$.id", "$.detail.o", "$.detail.*", "detail.a", "ce:", "ce:subject", "$.detail.a b"] {
            assert!(find(path).is_err(), "{path}");
        }
    }
}
