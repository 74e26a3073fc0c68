//! Tests that results depend neither on the offset within a block nor on the kernel.

use super::*;

/// Valid and invalid JSON values.
const VALUES: &[&str] = &[
    "1",
    "0",
    "-0",
    "10",
    "-12.5",
    "0.25",
    "1e5",
    "1.5E-7",
    "-2e+10",
    "123456789012345678901234567890.123456789012345678901234567890",
    "01",
    "-01",
    "00.1",
    "-",
    "1-",
    "-a",
    "1-2",
    "--1",
    "1.",
    ".5",
    "1..2",
    "1.2.3",
    "1.-2",
    "1e",
    "1e+",
    "1e5.5",
    "1.e5",
    "+1",
    "0x1",
    "1a",
    "true",
    "false",
    "null",
    "tru",
    "nulll",
    "truefalse",
    "NaN",
    "é",
    "\"\"",
    "\"x\"",
    "\"x,:{}[]\"",
    "\"é€\"",
    "\"a\\\"b\"",
    "\"\\\\\"",
    "\"\\\\\\\\\\\"\"",
    "\"\\u00e9\\n\\/\"",
    "\"\\ud800\"",
    "\"\\u00g0\"",
    "\"\\u12\"",
    "\"\\x\"",
    "\"a\tb\"",
    "\"a\u{7f}b\"",
    "\"a\"b\"",
    "\\\"a\"",
    "\\",
    "{}",
    "[]",
    "{ }",
    "[\n]",
    "[1,2]",
    "[1 , 2]",
    "[1 2]",
    "[,]",
    "[1,]",
    "[,1]",
    "[1,,2]",
    "[\"a\":1]",
    "[\"a\",\"b\":1]",
    "[[],{},[{}]]",
    "{\"a\":1}",
    "{\"a\":1,\"b\":[{\"c\":null}]}",
    "{ \"a\" : 1 , \"b\" : true }",
    "{\"a\"}",
    "{\"a\",\"b\":1}",
    "{\"a\":1,\"b\"}",
    "{\"a\":1,}",
    "{,\"a\":1}",
    "{\"a\"::1}",
    "{\"a\":}",
    "{\"a\":\"b\":1}",
    "{\"a\":1:2}",
    "{1:2}",
    "{[1]:2}",
    "{\"a\" \"b\":1}",
    "{\"a\":1 \"b\":2}",
    "{]",
    "[}",
    "[1}",
    "{\"a\":1]",
    "\u{1}",
    "\u{b}1",
    "\u{a0}1",
    "",
    ",",
    ":",
    "1 2",
    "1\"a\"",
    "\"a\"1",
    "\"a\"\"b\"",
    "[]1",
    "1[]",
    "{}{}",
];

#[test]
fn values_match_at_every_offset() {
    let pattern = Pattern::parse(r#"{"a":[{"exists":true}],"z":{"y":[{"wildcard":"*x*"}]}}"#).unwrap();
    let (matcher, mut found) = (Matcher::build([(1, Arc::new(pattern.clone()))]), Vec::new());
    let (mut scratches, mut refused) = (Scratch::for_each_kernel().collect::<Vec<_>>(), 0);
    for value in VALUES {
        // Cross the boundaries of a 64-byte block and of a 32-block batch.
        for shift in (0..66).chain(2_020..2_050) {
            for text in [
                format!("{{\"{}\":{value},\"z\":{{\"y\":\"x\"}},\"a\":1}}", "k".repeat(shift)),
                format!("{{\"a\":[\"{}\",{value}],\"z\":{{\"y\":\"x\"}}}}}}", "k".repeat(shift)),
            ] {
                let event = Event::parse(&text);
                refused += usize::from(event.is_err());
                for scratch in &mut scratches {
                    let ours = matcher.find(&text, scratch, &mut found).map(|()| !found.is_empty());
                    match (ours, &event) {
                        (Ok(ours), Ok(event)) => assert_eq!(ours, pattern.matches(event).unwrap(), "{text}"),
                        (Err(Unmatched::Event(ours)), Err(expected)) => assert_eq!(ours, *expected, "{text}"),
                        (ours, expected) => panic!("{text}: {ours:?}, expected {expected:?}"),
                    }
                }
            }
        }
    }
    assert!(refused > 5_000, "{refused} refused");
}

/// Neither text after the closing brace nor memory alignment affects the result.
#[test]
fn event_can_end_at_every_offset() {
    let pattern = Pattern::parse(r#"{"a":["x"]}"#).unwrap();
    let (matcher, mut found) = (Matcher::build([(1, Arc::new(pattern))]), Vec::new());
    for scratch in &mut Scratch::for_each_kernel().collect::<Vec<_>>() {
        for shift in 0..130 {
            for behind in ["", " ", "}", "]", ",", "\"", "{\"", "\u{1}", "\\", "tru", "é", "1.2.3", " {\"a\":[}"] {
                let text = format!("{}{{\"{}\":1,\"a\":\"x\"}}{behind}", " ".repeat(shift % 64), "k".repeat(shift));
                for from in 0..=shift % 64 {
                    matcher.find(&text[from..], scratch, &mut found).unwrap();
                    assert_eq!(found, [1], "{text}");
                }
            }
        }
    }
}

/// A key may contain escaped quotes and other JSON syntax.
#[test]
fn keys_with_quotes() {
    let rows = [
        (r#"{"a\":\"b":["x"]}"#, r#"{"a":"b","c":"x"}"#, false),
        (r#"{"a\":\"b":["x"]}"#, r#"{"a\":\"b":"x"}"#, true),
        (r#"{"a\":\"b":["x"]}"#, r#"{"a\u0022:\u0022b":"x"}"#, true),
        (r#"{"a\\":["x"]}"#, r#"{"a\\":"x"}"#, true),
        (r#"{"":["x"]}"#, r#"{"":"x"}"#, true),
        (r#"{"":["x"]}"#, r#"{"a":"x"}"#, false),
    ];
    for (pattern, event, expected) in rows {
        let matcher = Matcher::build([(1, Arc::new(Pattern::parse(pattern).unwrap()))]);
        let mut found = Vec::new();
        for scratch in &mut Scratch::for_each_kernel().collect::<Vec<_>>() {
            matcher.find(event, scratch, &mut found).unwrap();
            assert_eq!(!found.is_empty(), expected, "{pattern} {event}");
        }
    }
}

/// The scan ends after the last key that rules may use. No way of writing such a key may hide it.
#[test]
fn last_key_is_found_at_every_offset() {
    let rows = [
        (r#"{"a":{"b":[1]}}"#, r#""a":{"b":2},"z":{},"a":{"b":1}"#),
        (r#"{"a":{"b":[1]}}"#, r#""z":[],"a.b":1"#),
        (r#"{"a":{"b":[1]}}"#, r#""z":[],"\u0061":{"z":{},"\u0062":1}"#),
        (r#"{"":{"b":[1]}}"#, r#""z":[],".b":1"#),
        (r#"{"é":[1]}"#, r#""z":[], "é" : 1"#),
        (r#"{"a":[1],"a.b":[{"exists":false}]}"#, r#""a":[{"z":{}},1]"#),
    ];
    let (mut scratches, mut found) = (Scratch::for_each_kernel().collect::<Vec<_>>(), Vec::new());
    for (pattern, members) in rows {
        let pattern = Arc::new(Pattern::parse(pattern).unwrap());
        let matcher = Matcher::build([(1, Arc::clone(&pattern))]);
        for shift in 0..130 {
            let text = format!(r#"{{"{}":{{}},{members},"z":[{{}}]}}"#, "z".repeat(shift + 1));
            assert_eq!(pattern.matches(&Event::parse(&text).unwrap()), Ok(true), "{text}");
            for scratch in &mut scratches {
                matcher.find(&text, scratch, &mut found).unwrap();
                assert_eq!(found, [1], "{text}");
            }
        }
    }
}
