//! Tests that expensive patterns are rejected with the field, amount and limit, and that typical patterns pass.

use crate::Pattern;

/// Builds `"$or":[…]` with `count` alternatives.
fn or(count: usize) -> String {
    let all: Vec<String> = (0..count).map(|at| format!("{{\"k\":[{at}]}}")).collect();
    format!("\"$or\":[{}]", all.join(","))
}

fn many(count: usize, one: impl Fn(usize) -> String) -> String {
    (0..count).map(one).collect::<Vec<_>>().join(",")
}

#[test]
fn complexity_error_names_field_amount_and_limit() {
    let joined = r#""a":{"x":["1"],"y":["2"]}"#;
    let rows = [
        (
            r#"{"detail":{"a":[{"wildcard":"*:*:*:*:*:event-bus/*"}]}}"#.to_owned(),
            "`detail.a` has 5 stars followed by the same character in one wildcard, the limit is 4",
        ),
        (
            format!("{{{},\"p\":{{{}}},\"q\":{{{}}}}}", or(11), or(11), or(11)),
            "`q` has 1089 combinations of `$or`, the limit is 1000",
        ),
        (
            format!(
                "{{\"detail\":{{\"a\":[{{\"anything-but\":{{\"prefix\":[{}]}}}}]}}}}",
                many(300, |at| format!("\"{at}\""))
            ),
            "`detail.a` has 300 comparisons per value across all `$or` combinations, the limit is 256",
        ),
        (
            format!("{{\"p\":{{{}}},\"q\":{{{}}},\"detail\":{{{joined}}}}}", or(16), or(17)),
            "`detail.a.x` has 273 comparisons per value across all `$or` combinations, the limit is 256",
        ),
    ];
    for (pattern, expected) in rows {
        let why = Pattern::parse(&pattern).unwrap_err();
        assert_eq!(why.excess().map(ToString::to_string).as_deref(), Some(expected), "{pattern}");
        assert!(why.to_string().starts_with("Rule is too complex - try using fewer wildcard characters"), "{why}");
    }
}

/// Without the limit, each of these patterns used 10 to 100 MB.
#[test]
fn memory_limit_is_checked_before_allocating() {
    let thousand = format!("\"p\":{{{}}},\"q\":{{{}}},\"r\":{{{}}}", or(10), or(10), or(10));
    let deep = format!("{}{}{}", r#""$or":[{"a":[2]},{"#.repeat(40), r#""a":[1]"#, "}]".repeat(40));
    for pattern in [
        format!("{{{thousand},\"x\":[{}]}}", many(900, |at| at.to_string())),
        format!("{{{thousand},\"x\":[\"{}\"]}}", "é".repeat(3_500)),
        format!("{{{thousand},{}}}", many(300, |at| format!("\"{at}\":[1]"))),
        format!("{{{thousand},\"{}\":[1]}}", ".".repeat(3_000)),
        format!("{{{thousand},\"x\":[\"{}\"],{deep}}}", "x".repeat(2_000)),
    ] {
        let excess = Pattern::parse(&pattern).unwrap_err().excess().cloned().unwrap();
        assert_eq!(excess.what, "bytes across all `$or` combinations", "{pattern}");
        assert!(excess.found > excess.limit, "{excess}");
    }
}

#[test]
fn usual_patterns_pass() {
    let list = |list: String| format!("{{\"detail\":{{\"b\":[1],\"a\":[{list}]}}}}");
    for pattern in [
        list(many(100, |at| format!("{{\"prefix\":\"{at}\"}}"))),
        list(many(100, |at| format!("{{\"wildcard\":\"*-{at}-*\"}}"))),
        list(many(85, |at| format!("{{\"cidr\":\"10.0.{at}.0/24\"}}"))),
        list(many(200, |at| format!("\"10.0.0.{at}\""))),
        list(many(400, |at| format!("\"{at}\""))),
        // A thousand combinations of sibling fields.
        format!(
            "{{\"source\":[\"a\",\"b\"],\"detail-type\":[\"c\"],\"p\":{{{}}},\"q\":{{{}}},\"r\":{{{}}},\"detail\":{{\"a\":[1],\"b\":[2]}}}}",
            or(10),
            or(10),
            or(10)
        ),
        format!("{{\"p\":{{{}}},\"q\":{{{}}},\"detail\":{{\"a\":{{\"x\":[1],\"y\":[2]}}}}}}", or(10), or(10)),
    ] {
        assert!(Pattern::parse(&pattern).is_ok(), "{pattern}: {:?}", Pattern::parse(&pattern).map(|_| ()));
    }
}
