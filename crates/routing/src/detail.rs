//! Validates, without recursion, that an event's detail is one JSON object of limited depth.

use std::cell::RefCell;

use bascule_model::event::EntryRefusal;
use bascule_pattern::matcher::Scratch;

use crate::limits::DETAIL_LIMIT_LEVELS;

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// Returns the object's text without surrounding whitespace.
pub(crate) fn check(detail: &str) -> Result<&str, EntryRefusal> {
    let text = detail.trim_matches([' ', '\t', '\n', '\r']);
    if is_object(text) {
        return Ok(text);
    }
    if is_too_deep(detail) {
        let reason = format!("Detail must have at most {DETAIL_LIMIT_LEVELS} levels.");
        return Err(EntryRefusal::argument("Detail", &reason));
    }
    Err(EntryRefusal::malformed_detail())
}

/// Whether `text` is a JSON object of at most [`DETAIL_LIMIT_LEVELS`] levels, with nothing after its closing brace.
/// The matcher's reader is several times as fast as a parser.
#[must_use]
pub fn is_object(text: &str) -> bool {
    SCRATCH.with_borrow_mut(|scratch| scratch.is_object(text))
}

/// Whether a detail has more than [`DETAIL_LIMIT_LEVELS`] levels.
#[must_use]
pub fn is_too_deep(detail: &str) -> bool {
    opening_brackets(detail) > DETAIL_LIMIT_LEVELS && levels(detail) > DETAIL_LIMIT_LEVELS
}

/// Returns an upper bound of [`levels`]. Sums that fit a byte let the compiler use vector instructions.
fn opening_brackets(text: &str) -> usize {
    let count = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(matches!(*byte, b'{' | b'['))).sum::<u8>();
    text.as_bytes().chunks(128).map(count).map(usize::from).sum()
}

/// Returns the maximum bracket nesting outside strings.
fn levels(text: &str) -> usize {
    let (mut depth, mut deepest): (usize, usize) = (0, 0);
    let (mut quoted, mut escaped) = (false, false);
    for byte in text.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            b'{' | b'[' if !quoted => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b'}' | b']' if !quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detail_must_be_exactly_one_object() {
        let nested = |levels: usize| format!("{}{}", "{\"a\":".repeat(levels - 1) + "{", "}".repeat(levels));
        let arrays = |levels: usize| format!("{{\"a\":{}{}}}", "[".repeat(levels - 1), "]".repeat(levels - 1));
        for (detail, good) in [
            ("{}", true),
            (" \n{\"a\":1}\t", true),
            (r#"{"a":"}}}}{{{{\"{"}"#, true),
            (&nested(1_000), true),
            (&nested(1_001), false),
            (&arrays(1_000), true),
            (&arrays(1_001), false),
            (&"[".repeat(1_000_000), false),
            (&"{\"a\":".repeat(900), false),
            ("", false),
            ("[]", false),
            ("\"{}\"", false),
            ("1", false),
            ("null", false),
            ("{", false),
            ("{}}", false),
            // Text that would inject fields into the envelope.
            (r#"{},"source":"aws.ec2""#, false),
            (r#"{} {}"#, false),
            ("{\"a\":1,}", false),
            ("{'a':1}", false),
            ("{\"a\":NaN}", false),
            ("{\"a\":01}", false),
            ("{}\u{c}", false),
            ("\u{feff}{}", false),
            (r#"{"a":"\ud800","b":1e999}"#, true),
        ] {
            assert_eq!(check(detail).is_ok(), good, "{}", &detail[..detail.len().min(60)]);
        }
        assert_eq!(check(" {\"a\":1} "), Ok("{\"a\":1}"));
    }
}
