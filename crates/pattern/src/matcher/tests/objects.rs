//! Compares the check for a whole object with `serde_json`. Accepted text becomes part of other JSON without a change.

use serde_json::value::RawValue;

use crate::matcher::Scratch;

const OBJECTS: [&str; 5] = [
    "{}",
    r#"{"a":{"b":[1,{"c":"}"}]},"d":[]}"#,
    r#"{"n":[-0.5,12e+3,0,1E9],"t":true,"f":false,"z":null}"#,
    r#"{"s":"é\"\\\/\b\n\u00e9\ud83d\ude00\ud800","\t":""}"#,
    "{ \"a\" :\t[ 1 ,\r\n{ } ] }",
];
const PIECES: [&str; 28] = [
    "",
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "\\",
    " ",
    "\n",
    "\0",
    "\x0c",
    "\x1f",
    "\x7f",
    "\u{feff}",
    "0",
    "1",
    "-",
    "+",
    ".",
    "e",
    "u",
    "/",
    "null",
    "{}",
    "},\"a\":{",
    "\"a\":1",
];

fn is_object_for_serde(text: &str) -> bool {
    text.ends_with('}') && serde_json::from_str::<&RawValue>(text).is_ok()
}

/// Returns the text with each piece inserted at each position, and in place of each character.
fn changed(text: &str) -> impl Iterator<Item = String> {
    let spans = text.char_indices().flat_map(|(at, letter)| [(at, at), (at, at + letter.len_utf8())]);
    let spans = spans.chain([(text.len(), text.len())]);
    spans.flat_map(|(from, to)| PIECES.map(|piece| [&text[..from], piece, &text[to..]].concat()))
}

#[test]
fn every_kernel_accepts_the_same_objects_as_serde_json() {
    for mut scratch in Scratch::for_each_kernel() {
        for text in OBJECTS.into_iter().flat_map(changed) {
            // The padding moves the changes and the closing brace across the end of a block.
            for padding in [0, 7, 30, 47, 55, 56, 57, 119] {
                let padded =
                    text.replacen('{', &format!(r#"{{"{}":0,"#, "p".repeat(padding)), usize::from(padding > 0));
                assert_eq!(
                    scratch.is_object(&padded),
                    is_object_for_serde(&padded),
                    "{}: {padded:?}",
                    scratch.kernel()
                );
            }
        }
    }
}

#[test]
fn an_object_may_be_as_deep_as_a_detail() {
    let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
    for mut scratch in Scratch::for_each_kernel() {
        assert_eq!([1_000, 1_001].map(|levels| scratch.is_object(&nested(levels))), [true, false]);
    }
}
