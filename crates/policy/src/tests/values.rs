//! Tests typed values, base64, and the step cost of each comparison.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use serde_json::{Value as Json, json};

use super::fixture::{HOME, NOW, policy, with_request};
use crate::binary;
use crate::key::ConditionKey;
use crate::kind::{DocumentKind, LanguageVersion};
use crate::limits::DECISION_LIMIT_STEPS;
use crate::meter::MeteredRequest;
use crate::piece::Case;
use crate::request::{ContextPair, Request, Value, Values};
use crate::template::{PolicyTemplate, TemplateMatch, Wildcards};
use crate::truth::Truth;

fn condition_policy(condition: &Json) -> std::sync::Arc<crate::policy::Policy> {
    let statement = json!({"Effect": "Allow", "Action": "*", "Resource": "*", "Condition": condition});
    policy(DocumentKind::Identity, "p", &json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())
}

/// Evaluates a condition on `x:key` for a request with the given values.
fn holds(operator: &str, wanted: &Json, values: Values<'_>) -> Truth {
    let policy = condition_policy(&json!({operator: {"x:key": wanted}}));
    let context: [ContextPair<'_>; 1] = [("x:key", values)];
    with_request("user", "a:b", "*", &json!({}), |request| {
        let request = Request { context: &context, ..*request };
        policy.statements()[0].conditions[0].evaluate(&MeteredRequest::of(&request, false))
    })
}

#[test]
fn typed_values_are_compared_by_operator() {
    let four: IpAddr = Ipv4Addr::new(10, 1, 2, 3).into();
    let six: IpAddr = Ipv6Addr::LOCALHOST.into();
    let account = AccountId::parse(HOME).unwrap();
    // Half a second after `NOW`.
    let late = Millis(NOW.0 + 500);
    let rows = [
        ("IpAddress", "10.0.0.0/8", Value::Address(four), Truth::Yes),
        ("IpAddress", "11.0.0.0/8", Value::Address(four), Truth::No),
        ("IpAddress", "::1", Value::Address(six), Truth::Yes),
        ("IpAddress", "10.0.0.0/8", Value::Number(10), Truth::Indeterminate),
        ("StringEquals", "10.1.2.3", Value::Address(four), Truth::Yes),
        ("BinaryEquals", "AAEC", Value::Bytes(&[0, 1, 2]), Truth::Yes),
        ("BinaryEquals", "AAEC", Value::Bytes(&[0, 1, 3]), Truth::No),
        ("BinaryEquals", "AAEC", Value::Bool(true), Truth::Indeterminate),
        ("BinaryEquals", "AAEC", Value::Text("AAEC"), Truth::Yes),
        ("BinaryEquals", "AAEC", Value::Text("AAED"), Truth::No),
        ("BinaryEquals", "AAEC", Value::Text("AAE"), Truth::Indeterminate),
        ("DateEquals", "1795426200", Value::Number(1_795_426_200), Truth::Yes),
        ("DateEquals", "1795426201", Value::Number(1_795_426_200), Truth::No),
        ("DateEquals", "2026-11-23T09:30:00Z", Value::Time(NOW), Truth::Yes),
        ("DateEquals", "2026-11-23T09:30:00Z", Value::Time(late), Truth::No),
        ("DateEquals", "2026-11-23T09:30:00.5Z", Value::Time(late), Truth::Yes),
        // Epoch values are truncated to whole seconds.
        ("DateEquals", "2026-11-23T09:30:00Z", Value::Epoch(late), Truth::Yes),
        ("DateEquals", "2026-11-23T09:30:00Z", Value::Bool(true), Truth::Indeterminate),
        ("StringEquals", "2026-11-23T09:30:00Z", Value::Time(NOW), Truth::Yes),
        ("StringEquals", "1795426200", Value::Epoch(late), Truth::Yes),
        ("NumericEquals", "1795426200", Value::Epoch(late), Truth::Yes),
        ("NumericEquals", "-5.0", Value::Number(-5), Truth::Yes),
        ("NumericEquals", "1", Value::Bool(true), Truth::Indeterminate),
        ("Bool", "true", Value::Bool(true), Truth::Yes),
        ("Bool", "true", Value::Bool(false), Truth::No),
        ("StringEquals", HOME, Value::Account(account), Truth::Yes),
        ("StringEquals", "", Value::Bytes(&[65]), Truth::Yes),
    ];
    for (operator, wanted, value, expected) in rows {
        assert_eq!(holds(operator, &json!(wanted), Values::One(value)), expected, "{operator} {wanted} {value:?}");
    }
}

#[test]
fn keys_come_from_the_request_itself() {
    let rows = [
        ("events", json!({"StringEquals": {"aws:PrincipalServiceName": "events.amazonaws.com"}}), Truth::Yes),
        ("user", json!({"StringEquals": {"aws:PrincipalServiceName": "events.amazonaws.com"}}), Truth::No),
        ("events", json!({"Bool": {"aws:PrincipalIsAWSService": "true"}}), Truth::Yes),
        ("user", json!({"Bool": {"aws:PrincipalIsAWSService": "true"}}), Truth::No),
        ("events", json!({"Null": {"aws:userid": "true"}}), Truth::Yes),
        ("events", json!({"Null": {"aws:PrincipalAccount": "true"}}), Truth::Yes),
        // Without tags the key is missing, not merely empty.
        ("events", json!({"StringEquals": {"aws:TagKeys": "a"}}), Truth::No),
        ("events", json!({"StringNotEquals": {"aws:TagKeys": "a"}}), Truth::Yes),
        ("events", json!({"ForAllValues:StringEquals": {"aws:TagKeys": "a"}}), Truth::Yes),
        ("events", json!({"ForAnyValue:StringEquals": {"aws:TagKeys": "a"}}), Truth::No),
    ];
    for (caller, condition, expected) in rows {
        let policy = condition_policy(&condition);
        with_request(caller, "a:b", "*", &json!({}), |request| {
            let request = Request { tags: &[], ..*request };
            let found = policy.statements()[0].conditions[0].evaluate(&MeteredRequest::of(&request, false));
            assert_eq!(found, expected, "{caller} {condition}");
        });
    }
    // With one tag the key is single-valued; with two it is multivalued.
    for (tags, expected) in [(&[("a", "1")][..], Truth::Yes), (&[("a", "1"), ("b", "2")][..], Truth::Indeterminate)] {
        let policy = condition_policy(&json!({"StringEquals": {"aws:TagKeys": "a"}}));
        with_request("user", "a:b", "*", &json!({}), |request| {
            let request = Request { tags, ..*request };
            assert_eq!(
                policy.statements()[0].conditions[0].evaluate(&MeteredRequest::of(&request, false)),
                expected,
                "{tags:?}"
            );
        });
    }
    for (chars, fine) in [(256, true), (257, false)] {
        assert_eq!(ConditionKey::read(&format!("x:{}", "k".repeat(chars - 2))).is_ok(), fine);
    }
}

#[test]
fn longest_typed_values_fit_the_buffer() {
    let six: IpAddr = "2001:db8:aaaa:bbbb:cccc:dddd:eeee:ffff".parse().unwrap();
    assert_eq!(Value::Address(six).formatted().text(), "2001:db8:aaaa:bbbb:cccc:dddd:eeee:ffff");
    assert_eq!(Value::Number(i64::MIN).formatted().text(), "-9223372036854775808");
    // Oversized text becomes empty instead of being truncated to a different value.
    assert_eq!(Value::Text(&"x".repeat(48)).formatted().text(), "x".repeat(48));
    assert_eq!(Value::Text(&"x".repeat(49)).formatted().text(), "");
}

#[test]
fn every_base64_character_decodes() {
    let letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let bits: String = (0..64).map(|value| format!("{value:06b}")).collect();
    let bytes: Vec<u8> = (0..48).map(|at| u8::from_str_radix(&bits[at * 8..at * 8 + 8], 2).unwrap()).collect();
    assert_eq!(binary::decode(letters), Some(bytes));
    // RFC 4648, section 10.
    for (text, plain) in
        [("", ""), ("Zg==", "f"), ("Zm8=", "fo"), ("Zm9v", "foo"), ("Zm9vYg==", "foob"), ("Zm9vYmFy", "foobar")]
    {
        assert_eq!(binary::decode(text).as_deref(), Some(plain.as_bytes()), "{text}");
    }
    for text in ["Z", "Zg", "Zg=", "Zh==", "Zm9=", "Z===", "====", "Zg==Zg==", "Zm-_", "Zm8=\n", "Zm9v!!!!", "=Zm9"] {
        assert_eq!(binary::decode(text), None, "{text}");
    }
}

/// Returns the result and step cost of matching one pattern against one value.
fn steps(pattern: &str, value: &str, case: Case, context: &Json) -> (TemplateMatch, usize) {
    let template = PolicyTemplate::read(pattern, LanguageVersion::V2012, Wildcards::Active).unwrap();
    with_request("user", "a:b", "*", context, |request| {
        let metered = MeteredRequest::of(request, false);
        (template.matches(value, case, &metered), metered.used())
    })
}

#[test]
fn glob_steps_are_metered() {
    let (long, far) = ("a".repeat(64), format!("{}b", "a".repeat(160)));
    let (start, middle) = (format!("{long}*"), format!("*{long}c*"));
    let behind = format!("{}*c*", "a".repeat(20));
    let rows = [
        ("abc", "abc", TemplateMatch::Yes, 1),
        ("*", "abc", TemplateMatch::Yes, 1),
        ("abc*", "abcdef", TemplateMatch::Yes, 3),
        ("ab?", "abc", TemplateMatch::Yes, 4),
        ("ab?", "abcd", TemplateMatch::No, 4),
        // Only the end of the value is compared.
        ("*b", &far, TemplateMatch::Yes, 6),
        // Searching costs one step per two bytes.
        ("*b*", &far, TemplateMatch::Yes, 85),
        ("*c*", &far, TemplateMatch::No, 83),
        // Three steps at each of sixty positions.
        ("*?b*", &far[100..], TemplateMatch::Yes, 184),
        (&start, &long, TemplateMatch::Yes, 7),
        (&middle, &far, TemplateMatch::No, 83),
        // 141 bytes remain after the first twenty.
        (&behind, &far, TemplateMatch::No, 75),
        ("a*b*c", "aXbXc", TemplateMatch::Yes, 10),
        ("x${x:a}?", "xab", TemplateMatch::Yes, 22),
        ("x${x:a}${x:b}*", "xabc", TemplateMatch::Yes, 39),
        ("x${x:none}*", "xabc", TemplateMatch::Unresolved, 18),
    ];
    let context = json!({"x:a": "a", "x:b": "b"});
    for (pattern, value, fit, expected) in rows {
        assert_eq!(steps(pattern, value, Case::Sensitive, &context), (fit, expected), "{pattern} on {value}");
    }
    assert_eq!(steps("A*B*C", "aXbXc", Case::Ignored, &context), (TemplateMatch::Yes, 12));
}

#[test]
fn partly_evaluated_match_is_indeterminate() {
    let value = format!("{}b", "a".repeat(60));
    // The first pattern matches, and the second does not.
    for (pattern, fit) in [("*?b*", TemplateMatch::Yes), ("*?c*", TemplateMatch::No)] {
        let (whole, needed) = steps(pattern, &value, Case::Sensitive, &json!({}));
        assert_eq!(whole, fit, "{pattern}");
        let template = PolicyTemplate::read(pattern, LanguageVersion::V2012, Wildcards::Active).unwrap();
        with_request("user", "a:b", "*", &json!({}), |request| {
            for left in 1..needed + 2 {
                let metered = MeteredRequest::of(request, false);
                assert!(metered.charge(DECISION_LIMIT_STEPS - left));
                let expected = if left > needed { fit } else { TemplateMatch::Indeterminate };
                assert_eq!(template.matches(&value, Case::Sensitive, &metered), expected, "{pattern}, {left} left");
            }
        });
    }
}

#[test]
fn each_comparison_is_counted() {
    let one = |text| Values::One(Value::Text(text));
    let rows = [
        ("NumericEquals", json!(["1", "22", "333"]), one("4444"), 29),
        ("NumericEquals", json!(["1", "22", "333"]), one("x"), 23),
        ("DateEquals", json!(["2026", "2027"]), one("2026-01-01"), 21),
        ("BinaryEquals", json!(["AAEC", "AAED", "AAEE"]), one("AAECAAEC"), 20),
        ("IpAddress", json!(["10.0.0.0/8", "11.0.0.0/8"]), one("12.0.0.1"), 19),
        ("StringEquals", json!(["a", "b", "c"]), one("d"), 13),
        ("StringEqualsIgnoreCase", json!(["a", "b", "c"]), one("dddd"), 64),
        ("StringEqualsIgnoreCase", json!(["a${x:key}"]), one("dddd"), 247),
        ("ForAllValues:StringEquals", json!(["a", "b", "c"]), Values::Many(&["a", "b", "c"]), 20),
        ("ForAnyValue:StringEquals", json!(["a", "b", "c"]), Values::Many(&["d", "e", "f"]), 23),
        ("ArnLike", json!(["arn:*:*:*:*:*", "arn:a:b:c:d:e"]), one("arn:a:b:c:d:f"), 45),
        ("ArnLike", json!(["${x:key}"]), one("arn:a:b:c:d:f"), 202),
        // The comparison stops at the end of the shorter string.
        ("StringEqualsIgnoreCase", json!(["aaaaaaaa"]), one("dd"), 30),
        // A variable is charged for its lookup, copy and comparison.
        ("StringEqualsIgnoreCase", json!(["ab${x:key}"]), one("dddddddd"), 260),
        ("Null", json!("true"), Values::Many(&["", "", "a"]), 11),
    ];
    for (operator, wanted, values, expected) in rows {
        let policy = condition_policy(&json!({operator: {"x:key": wanted}}));
        let context: [ContextPair<'_>; 1] = [("x:key", values)];
        with_request("user", "a:b", "*", &json!({}), |request| {
            let request = Request { context: &context, ..*request };
            let metered = MeteredRequest::of(&request, false);
            let _ = policy.statements()[0].conditions[0].evaluate(&metered);
            assert_eq!(metered.used(), expected, "{operator} {wanted} {values:?}");
        });
    }
}

#[test]
fn conditions_beyond_the_budget_are_indeterminate() {
    let rows = [
        json!({"StringEquals": {"x:key": "a"}}),
        json!({"StringNotEquals": {"x:key": "a"}}),
        json!({"StringEqualsIgnoreCase": {"x:key": "a"}}),
        json!({"StringLike": {"x:key": "a*"}}),
        json!({"Null": {"x:key": "true"}}),
        json!({"ArnLike": {"x:key": "arn:*:*:*:*:*"}}),
    ];
    let context: [ContextPair<'_>; 1] = [("x:key", Values::One(Value::Text("arn:a:b:c:d:e")))];
    with_request("user", "a:b", "*", &json!({}), |request| {
        let request = Request { context: &context, ..*request };
        for condition in &rows {
            let policy = condition_policy(condition);
            let (statement, paid) = (&policy.statements()[0], DECISION_LIMIT_STEPS);
            let metered = MeteredRequest::of(&request, false);
            assert_ne!(statement.conditions[0].evaluate(&metered), Truth::Indeterminate, "{condition}");
            // The remaining budget is too small for any of these conditions.
            for left in [1, 2, 3] {
                let metered = MeteredRequest::of(&request, false);
                assert!(metered.charge(paid - left) && !metered.is_exhausted());
                assert_eq!(
                    statement.conditions[0].evaluate(&metered),
                    Truth::Indeterminate,
                    "{condition}, {left} left"
                );
            }
            let metered = MeteredRequest::of(&request, false);
            assert!(!metered.charge(paid) && metered.is_exhausted() && !metered.charge(0));
            assert_eq!(statement.applies(&metered), Truth::Indeterminate, "{condition}");
        }
    });
}
