//! Reads and writes queries and forms.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::limits::PARAMS_LIMIT_COUNT;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The error for a field that the console itself cannot use.
pub(crate) fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(Reason::ValidationFailed, message)
}

/// The fields of a query or a form.
#[derive(Default)]
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    pub(crate) fn parse(encoded: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Vec::new();
        for field in encoded.split(|byte| *byte == b'&').filter(|field| !field.is_empty()) {
            if fields.len() == PARAMS_LIMIT_COUNT {
                return Err(invalid(format!("The request has more than {PARAMS_LIMIT_COUNT} fields.")));
            }
            let mut parts = field.splitn(2, |byte| *byte == b'=');
            fields.push((decode(parts.next().unwrap_or_default())?, decode(parts.next().unwrap_or_default())?));
        }
        Ok(Self(fields))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.pairs().find_map(|(known, value)| (known == name).then_some(value))
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn decode(encoded: &[u8]) -> Result<String, Refusal> {
    let spaced: Vec<u8> = encoded.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    let text = percent_decode(&spaced).decode_utf8().map_err(|_| invalid("A field of the request is not UTF-8."))?;
    // Browsers send every line break as CRLF.
    Ok(text.replace("\r\n", "\n"))
}

pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Encodes the fields that are not empty.
pub(crate) fn encode(fields: &[(&str, &str)]) -> String {
    let given = fields.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect::<Vec<_>>().join("&")
}

/// A path with a query.
pub(crate) fn url(path: &str, fields: &[(&str, &str)]) -> String {
    match encode(fields).as_str() {
        "" => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn forms_are_read_as_browsers_write_them() {
        for (encoded, expected) in [
            ("a=1+2%2B3", Some("1 2+3")),
            ("b=1&&a=x=y&a=2", Some("x=y")),
            ("a", Some("")),
            ("a=1%0D%0A2", Some("1\n2")),
            ("a=100%", Some("100%")),
            ("", None),
        ] {
            assert_eq!(Params::parse(encoded.as_bytes()).unwrap().get("a"), expected, "{encoded}");
        }
    }

    #[test]
    fn invalid_forms_are_refused() {
        for (encoded, says) in [("a=%ff".to_owned(), "UTF-8"), ("a&".repeat(PARAMS_LIMIT_COUNT + 1), "more than 32")] {
            assert!(Params::parse(encoded.as_bytes()).err().unwrap().message.contains(says));
        }
    }

    proptest! {
        #[test]
        fn any_text_survives_a_url(text in "[^\r]+") {
            let url = url("/", &[("empty", ""), ("a", &text)]);
            prop_assert!(url[4..].bytes().all(|byte| byte.is_ascii_alphanumeric() || b"%-._".contains(&byte)));
            let parsed = Params::parse(&url.as_bytes()[2..]).unwrap();
            prop_assert_eq!(parsed.get("a"), Some(text.as_str()));
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            prop_assert!(Params::parse(&bytes).map_or(true, |params| params.0.len() <= PARAMS_LIMIT_COUNT));
        }
    }
}
