//! Tests the lint findings, and verifies errors and warnings against random patterns and events.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;
use crate::Event;

/// Codes and paths, as `CODE path`.
fn finding_codes(pattern: &str) -> Vec<String> {
    let findings = lint(pattern).unwrap();
    findings.iter().map(|it| format!("{} {}", it.code.word(), it.path).trim_end().to_owned()).collect()
}

fn check_codes(rows: &[(&str, &[&str])]) {
    let mut wrong = Vec::new();
    for (pattern, expected) in rows.iter().copied() {
        let told = finding_codes(pattern);
        if told != expected {
            wrong.push(format!("{pattern}: {told:?}, expected {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn fields_that_only_some_events_have_can_be_tested() {
    let rows: [(&str, &[&str]); 8] = [
        (r#"{"source":["shop"],"replay-name":[{"exists":false}]}"#, &[]),
        (r#"{"source":["shop"],"replay-name":[{"exists":true}]}"#, &[]),
        (r#"{"replay-name":["again",{"prefix":"test-"}]}"#, &[]),
        (r#"{"source":["shop"],"resources":[{"exists":false}]}"#, &[]),
        (r#"{"source":["shop"],"replay-name":[{"anything-but":"x"}]}"#, &["ANYTHING_BUT_PARTIAL replay-name"]),
        (r#"{"source":["shop"],"replay-name":[{"exists":true},{"exists":false}]}"#, &["ALWAYS_TRUE replay-name"]),
        (r#"{"replay-name":[7]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE replay-name"]),
        (r#"{"replay-name":{"a":["x"]}}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE replay-name.a"]),
    ];
    check_codes(&rows);
}

#[test]
fn common_pattern_mistakes_are_found() {
    let rows: [(&str, &[&str]); 41] = [
        (r#"{"source":["shop"],"detail-type":["Order"],"detail":{"state":["paid",{"prefix":"re"}]}}"#, &[]),
        (r#"{"source":["shop"],"detail":{"a":[{"exists":false}],"b":["x",{"exists":false}]}}"#, &[]),
        // Conditions that never match.
        (r#"{"eventName":["x"]}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE eventName"]),
        (r#"{"detailType":["x"],"source":["s"]}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE detailType"]),
        (r#"{"detail-type":{"state":["x"]}}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE detail-type.state"]),
        (r#"{"source":{"prefix":["x"]}}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE source.prefix"]),
        (r#"{"detail":["x"]}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE detail"]),
        (r#"{"detail":[{"exists":true}]}"#, &["MATCHES_NOTHING", "FIELD_IMPOSSIBLE detail"]),
        (r#"{"source":[5,"shop"]}"#, &["VALUE_IMPOSSIBLE source"]),
        (r#"{"account":["1234"]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE account"]),
        (r#"{"account":[123456789012]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE account"]),
        (r#"{"account":["123456789012",{"prefix":"1234"},{"wildcard":"12*9*0"}]}"#, &["VALUE_COVERED account"]),
        (r#"{"account":[{"wildcard":"1*a"}]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE account"]),
        (r#"{"time":[{"prefix":"2026-11-"}]}"#, &[]),
        (r#"{"time":[{"prefix":"23.11."}]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE time"]),
        (r#"{"id":[{"suffix":"FF"}]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE id"]),
        (r#"{"id":[{"suffix":{"equals-ignore-case":"FF"}}]}"#, &[]),
        (r#"{"resources":[1,"a"]}"#, &["VALUE_IMPOSSIBLE resources"]),
        (r#"{"source":[{"exists":false}]}"#, &["MATCHES_NOTHING", "VALUE_IMPOSSIBLE source"]),
        // Conditions that always match.
        (r#"{"source":[{"prefix":""}]}"#, &["MATCHES_EVERYTHING"]),
        (r#"{"source":["shop"],"version":["0"]}"#, &["ALWAYS_TRUE version"]),
        (r#"{"source":["shop"],"x":[{"exists":false}]}"#, &["ALWAYS_TRUE x"]),
        (r#"{"source":["shop"],"detail":{"a":[{"anything-but":"x"},{"anything-but":"y"}]}}"#, &["ANY_VALUE detail.a"]),
        (r#"{"source":["shop"],"detail":{"a":["x",{"exists":true}]}}"#, &["ANY_VALUE detail.a"]),
        // Redundant conditions.
        (r#"{"detail":{"a":["ab",{"prefix":"a"}]}}"#, &["VALUE_COVERED detail.a"]),
        (
            r#"{"detail":{"a":["10.0.0.1",{"cidr":"10.0.0.0/8"},{"cidr":"10.1.0.0/16"}]}}"#,
            &["VALUE_COVERED detail.a"; 2],
        ),
        (r#"{"detail":{"a":[5,{"numeric":[">=",5]},{"numeric":[">",5,"<",9]}]}}"#, &["VALUE_COVERED detail.a"; 2]),
        (
            r#"{"source":["a"],"$or":[{"detail":{"a":["x"]}},{"detail":{"a":["x","y"]}}]}"#,
            &["ALTERNATIVE_COVERED detail.a"],
        ),
        (r#"{"source":["a"],"$or":[{"source":["b"]},{"detail":{"a":["x"]}}]}"#, &["FIELD_REPLACED source"]),
        (r#"{"source":["a"],"source":["b"]}"#, &["FIELD_REPLACED source"]),
        // Pitfalls of `anything-but`.
        (r#"{"source":["a"],"detail":{"a":["x",{"anything-but":"y"}]}}"#, &["ANYTHING_BUT_BESIDE detail.a"]),
        (r#"{"source":["a"],"detail":{"a":[{"anything-but":"y"}]}}"#, &["ANYTHING_BUT_PARTIAL detail.a"]),
        (r#"{"source":["a"],"resources":[{"anything-but":"y"}]}"#, &["ANYTHING_BUT_PARTIAL resources"]),
        (r#"{"source":["a"],"detail":{"a":[{"anything-but":"y"},{"exists":false}]}}"#, &[]),
        // Possible mistakes.
        (r#"{"detail":{"a":{"prefix":["x"]}}}"#, &["OPERATOR_AS_FIELD detail.a.prefix"]),
        (r#"{"detail":{"a":[{"exists":false}],"a.b":["x"]}}"#, &["VALUE_ABOVE_FIELDS detail.a"]),
        (r#"{"detail":{"a":["x*"]}}"#, &["STAR_LITERAL detail.a"]),
        (r#"{"source":["aws.s3"]}"#, &["SOURCE_RESERVED source"]),
        // Expensive patterns.
        (r#"{"detail":{"a":[{"wildcard":"*x*"}]}}"#, &["WILDCARD_UNANCHORED detail.a"]),
        (r#"{"detail":{"a":[{"exists":true}]}}"#, &["NOTHING_SELECTIVE"]),
        (
            r#"{"detail":{"a":[{"exists":true}],"b":[{"anything-but":"x"}]}}"#,
            &["ANYTHING_BUT_PARTIAL detail.b", "NOTHING_SELECTIVE"],
        ),
    ];
    check_codes(&rows);
}

#[test]
fn one_of_mutually_covering_alternatives_is_kept() {
    let pattern = r#"{"$or":[{"version":[{"anything-but":[""]}]},{"source":[""]},{"version":[{"exists":true}]}],
        "source":[{"prefix":""}]}"#;
    assert_eq!(alternatives::covered(&Pattern::parse(pattern).unwrap().alternatives).len(), 2);
}

#[test]
fn many_combinations_and_long_patterns_are_reported() {
    let or = |name: &str| format!("\"{name}\":{{\"$or\":[{}]}}", [r#"{"x":[1]}"#; 11].join(","));
    assert!(
        finding_codes(&format!("{{\"detail\":{{{},{}}}}}", or("a"), or("b"))).contains(&"COMBINATIONS_MANY".to_owned())
    );
    let long = format!("{{\"source\":[\"{}\"]}}", "x".repeat(2_048));
    assert_eq!(finding_codes(&long), ["PATTERN_LONG"]);
}

#[test]
fn lint_messages_suggest_a_fix() {
    let rows = [
        (
            r#"{"detail_type":["x"]}"#,
            "events have no field `detail_type`, so this condition never matches; use `detail-type`",
        ),
        (
            r#"{"account":["1234"]}"#,
            "`\"1234\"` never matches, because `account` is a string of 12 digits; correct or remove it",
        ),
        (
            r#"{"source":{"anything-but":["x"]}}"#,
            "`anything-but` is treated as a field name here, but `source` has no fields; to use the operator, \
             put it in a list: `\"source\":[{\"anything-but\":…}]`",
        ),
    ];
    for (pattern, expected) in rows {
        assert_eq!(lint(pattern).unwrap()[1].message, expected, "{pattern}");
    }
    let words: BTreeSet<&str> = Code::ALL.iter().map(|code| code.word()).collect();
    assert_eq!(words.len(), Code::ALL.len());
}

const TEXTS: [&str; 13] = [
    "",
    "0",
    "00",
    "12",
    "000000000000",
    "123456789012",
    "2026-",
    "00Z",
    "10.0.0.1",
    "010.0.0.1",
    "10.0.0.9",
    "::1",
    "é",
];

/// Generates strings that are often equal or share a prefix or suffix.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![3 => "[abB]{0,3}", 1 => prop::sample::select(&TEXTS[..]).prop_map(str::to_owned)]
}

fn scalar() -> impl Strategy<Value = Json> {
    prop_oneof![
        4 => text().prop_map(Json::from),
        2 => (0..4).prop_map(Json::from),
        1 => Just(json!(1.5)),
        1 => any::<bool>().prop_map(Json::from),
        1 => Just(Json::Null),
    ]
}

fn matcher() -> impl Strategy<Value = Json> {
    let star = "[abB*0-]{0,5}".prop_map(|text| text.replace("**", "*").replace("**", "*"));
    let filled = || text().prop_filter("it has to be filled", |text| !text.is_empty());
    prop_oneof![
        5 => scalar(),
        2 => any::<bool>().prop_map(|exists| json!({ "exists": exists })),
        2 => text().prop_map(|text| json!({ "prefix": text })),
        2 => text().prop_map(|text| json!({ "suffix": text })),
        1 => text().prop_map(|text| json!({ "equals-ignore-case": text })),
        1 => text().prop_map(|text| json!({ "prefix": { "equals-ignore-case": text } })),
        1 => text().prop_map(|text| json!({ "suffix": { "equals-ignore-case": text } })),
        1 => text().prop_map(|text| json!({ "exactly": text })),
        2 => star.clone().prop_map(|text| json!({ "wildcard": text })),
        1 => prop::sample::select(&["10.0.0.0/24", "10.0.0.1/32", "0.0.0.0/0", "::/0"][..]).prop_map(|it| json!({ "cidr": it })),
        1 => (0..4, 0..2_usize).prop_map(|(n, at)| json!({ "numeric": [(["<", "<="][at]), n] })),
        1 => (0..4, 0..2_usize, 1..3).prop_map(|(n, at, more)| json!({ "numeric": [([">", ">="][at]), n, "<=", n + more] })),
        2 => prop::collection::vec(text(), 1..3).prop_map(|texts| json!({ "anything-but": texts })),
        1 => (0..4).prop_map(|n| json!({ "anything-but": n })),
        1 => filled().prop_map(|text| json!({ "anything-but": { "prefix": text } })),
        1 => filled().prop_map(|text| json!({ "anything-but": { "suffix": text } })),
        1 => text().prop_map(|text| json!({ "anything-but": { "equals-ignore-case": text } })),
        1 => star.prop_map(|text| json!({ "anything-but": { "wildcard": text } })),
    ]
}

const PATHS: [&str; 17] = [
    "replay-name",
    "source",
    "source",
    "account",
    "version",
    "id",
    "time",
    "resources",
    "region",
    "detail-type",
    "source.a",
    "other",
    "detail",
    "detail.a",
    "detail.a",
    "detail.a.b",
    "detail.a.c",
];

fn fields(most: usize) -> impl Strategy<Value = Json> {
    let one = (prop::sample::select(&PATHS[..]), prop::collection::vec(matcher(), 1..4));
    let all = prop::collection::vec(one, 1..=most);
    all.prop_map(|all| Json::Object(all.into_iter().map(|(path, list)| (path.to_owned(), Json::Array(list))).collect()))
}

fn pattern() -> impl Strategy<Value = Json> {
    let or = (fields(2), prop::collection::vec(fields(2), 2..4)).prop_map(|(mut all, or)| {
        all["$or"] = Json::Array(or);
        all
    });
    prop_oneof![fields(3), or]
}

/// Generates an event with a valid envelope.
fn event() -> impl Strategy<Value = Json> {
    let inner = scalar().prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Json::Array),
            prop::collection::btree_map("[abc]", inner, 0..3).prop_map(|map| Json::Object(map.into_iter().collect())),
        ]
    });
    let detail = prop::collection::btree_map("[abc]", inner, 0..3);
    let filled = || text().prop_map(|text| if text.is_empty() { "shop".to_owned() } else { text });
    let account = prop::sample::select(&["000000000000", "123456789012"][..]);
    let id =
        prop::sample::select(&["0b0b0b0b-0000-4000-8000-abababababab", "00000000-0000-4000-8000-000000000000"][..]);
    let (resources, replay) = (prop::collection::vec(text(), 0..3), prop::option::of(filled()));
    (filled(), filled(), account, id, resources, replay, detail).prop_map(
        |(source, kind, account, id, resources, replay, detail)| {
            let mut event = json!({
                "version": "0", "id": id, "detail-type": kind, "source": source, "account": account, "time": "2026-11-23T09:30:00Z",
                "region": "us-east-1", "resources": resources, "detail": detail,
            });
            if let Some(name) = replay {
                event["replay-name"] = Json::from(name);
            }
            event
        },
    )
}

fn of(path: &Path, matchers: &[Matcher]) -> Pattern {
    Pattern { alternatives: vec![Conjunction::from([(path.clone(), matchers.to_vec())])] }
}

/// Checks the pattern's definite findings against one event.
fn check_findings(text: &str, event: &Event) -> Result<(), String> {
    let Ok(pattern) = Pattern::parse(text) else { return Ok(()) };
    let matches = |pattern: &Pattern| pattern.matches(event).unwrap();
    let whole = matches(&pattern);
    let demand = |holds: bool, claim: &str| if holds { Ok(()) } else { Err(format!("{text}: {claim}")) };
    for finding in lint(text).unwrap() {
        match finding.code {
            Code::MatchesNothing => demand(!whole, "it matches")?,
            Code::MatchesEverything => demand(whole, "it does not match")?,
            _ => {}
        }
    }
    let mut shorter = pattern.clone();
    for alternative in &mut shorter.alternatives {
        for (path, matchers) in alternative.iter_mut() {
            let (place, alone) = (FieldSchema::of(path), matches(&of(path, matchers)));
            match place.share(matchers) {
                MatchExtent::None => demand(!alone, &format!("{path:?} holds"))?,
                MatchExtent::All => demand(alone, &format!("{path:?} does not hold"))?,
                MatchExtent::Some => {}
            }
            for matcher in matchers.iter().filter(|matcher| place.of_matcher(matcher) == MatchExtent::None) {
                demand(!matches(&of(path, std::slice::from_ref(matcher))), &format!("{matcher:?} holds"))?;
            }
            let is_there = matches(&of(path, &[Matcher::Exists(true)]));
            if cover::accept_every_value(matchers) && is_there {
                demand(alone, &format!("{matchers:?} does not take every value"))?;
            }
            let covered: Vec<Matcher> = cover::covered(&matchers.iter().collect::<Vec<_>>(), cover::covers)
                .into_iter()
                .map(|(narrow, _)| narrow.clone())
                .collect();
            // Keep the first of several equal matchers.
            for narrow in covered {
                if let Some(at) = matchers.iter().rposition(|matcher| *matcher == narrow) {
                    matchers.remove(at);
                }
            }
        }
    }
    demand(matches(&shorter) == whole, &format!("without what is covered it is another: {shorter:?}"))?;
    let covered: Vec<Conjunction> =
        alternatives::covered(&pattern.alternatives).into_iter().map(|(narrow, _)| narrow.clone()).collect();
    let mut fewer = pattern.clone();
    for narrow in covered {
        if let Some(at) = fewer.alternatives.iter().rposition(|alternative| *alternative == narrow) {
            fewer.alternatives.remove(at);
        }
    }
    demand(matches(&fewer) == whole, &format!("without its covered alternatives it is another: {fewer:?}"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("BASCULE_LONG").is_some() { 200_000 } else { 400 }))]

    #[test]
    fn definite_findings_hold_for_random_events(pattern in pattern(), events in prop::collection::vec(event(), 8)) {
        let text = pattern.to_string();
        for event in events {
            if let Err(problem) = check_findings(&text, &Event::parse(&event.to_string()).unwrap()) {
                return Err(TestCaseError::fail(format!("{problem}, event {event}")));
            }
        }
    }
}

#[test]
fn repeated_keys_and_trailing_text_are_found() {
    for (text, expected) in [
        (r#"{"detail":{"a":["x"]},"detail":{"b":["y"]}}"#, "KEY_REPEATED detail"),
        (r#"{"detail":{"a":{"b":["x"]},"a":{"c":["y"]}}}"#, "KEY_REPEATED detail.a"),
        (r#"{"source":["a"]},"detail":{"b":["y"]}}"#, "TEXT_IGNORED "),
        ("{\"source\":[\"a\"]}\r\n", ""),
    ] {
        let found: Vec<_> = lint(text).unwrap().iter().map(|it| format!("{} {}", it.code.word(), it.path)).collect();
        assert_eq!(found.concat(), expected, "{text}");
    }
}
