//! Ordering keys, and the tokens and ids that have the same form.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use sha2::{Digest, Sha256};

/// The longest ordering key, client token, message group or deduplication id.
pub const KEY_LIMIT_CHARS: usize = 128;
/// How long a client token is remembered by default, and a deduplication id always.
pub const DEDUPLICATION_DEFAULT_SECONDS: u32 = 300;
/// The windows that a bus can choose, in seconds.
pub const DEDUPLICATION_SECONDS: std::ops::RangeInclusive<u32> = 60..=86_400;
/// The header with the ordering key.
pub const KEY_HEADER: &str = "bascule-ordering-key";
/// The header with the sequence number.
pub const SEQUENCE_HEADER: &str = "bascule-sequence-number";

/// An event's place among those of its ordering key.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPosition {
    /// The key.
    pub key: String,
    /// Rises from each event of the key to the next.
    pub sequence: u64,
}

impl KeyPosition {
    /// The headers that tell a receiver.
    #[must_use]
    pub fn headers(&self) -> [(&'static str, String); 2] {
        [(KEY_HEADER, self.key.clone()), (SEQUENCE_HEADER, self.sequence.to_string())]
    }
}

/// Checks the form of a key or token.
///
/// # Errors
/// Fails with the rule and what breaks it. That never quotes the text, because errors are stored and logged.
pub fn check_key(text: &str) -> Result<(), String> {
    let found = match text.chars().enumerate().find(|(_, letter)| !letter.is_ascii_graphic()) {
        Some((at, letter)) => format!("character {} is U+{:04X}", at + 1, u32::from(letter)),
        None if (1..=KEY_LIMIT_CHARS).contains(&text.len()) => return Ok(()),
        None => format!("it has {}", text.len()),
    };
    Err(format!("it must have 1 to {KEY_LIMIT_CHARS} printable ASCII characters without spaces, but {found}"))
}

/// Gives a text from an event the form of a key, which headers and message groups need. Spaces, control characters and
/// all but ASCII are percent-encoded, and a result that is too long is replaced by its SHA-256. An empty text is no key.
#[must_use]
pub fn key_of_text(text: &str) -> Option<String> {
    const ENCODED: &AsciiSet = &CONTROLS.add(b' ');
    let key: String = utf8_percent_encode(text, ENCODED).flat_map(str::chars).take(KEY_LIMIT_CHARS + 1).collect();
    (!key.is_empty()).then(|| if key.len() > KEY_LIMIT_CHARS { content_id(text.as_bytes()) } else { key })
}

/// Returns the deduplication id that SQS derives from a body.
#[must_use]
pub fn content_id(body: &[u8]) -> String {
    Sha256::digest(body).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_becomes_a_valid_key_and_a_valid_key_stays() {
        let (longest, long, wide) = ("k".repeat(128), "k".repeat(129), "ü".repeat(30));
        for (text, expected) in [
            ("order-17%", "order-17%".to_owned()),
            (&longest, longest.clone()),
            ("Müller", "M%C3%BCller".to_owned()),
            ("New York\r\n\x7f", "New%20York%0D%0A%7F".to_owned()),
            (&long, content_id(long.as_bytes())),
            (&wide, content_id(wide.as_bytes())),
        ] {
            assert_eq!((check_key(&expected), key_of_text(text)), (Ok(()), Some(expected)));
        }
        assert_eq!(key_of_text(""), None);
    }

    #[test]
    fn a_bad_key_is_described_without_being_quoted() {
        assert_eq!([check_key("!a~"), check_key(&"k".repeat(128))], [Ok(()), Ok(())]);
        let long = "k".repeat(129);
        for (text, end) in [("", "it has 0"), (&long, "it has 129"), ("a b", "2 is U+0020"), ("ä\r\n", "1 is U+00E4")]
        {
            assert!(check_key(text).unwrap_err().ends_with(end), "{text}");
        }
    }
}
