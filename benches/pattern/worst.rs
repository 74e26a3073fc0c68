//! Measures the time per byte of worst-case events and rules, relative to a typical event.

use std::sync::Arc;

use anyhow::Result;
use bascule_pattern::Pattern;
use bascule_pattern::matcher::{Matcher, Scratch, Unmatched};

use crate::cases::time;
use crate::parcels;

/// How large a hostile event is.
const BYTES: usize = 200_000;

/// A hostile event's name, the rules, and the event.
fn hostile() -> Vec<(&'static str, Vec<&'static str>, String)> {
    let filled = |open: &str, one: &str, close: &str| {
        let count = (BYTES - open.len() - close.len()) / (one.len() + 1);
        format!("{open}{}{close}", vec![one; count].join(","))
    };
    let both = r#"{"a":{"x":[1],"y":[2]}}"#;
    vec![
        ("brackets", vec![both], filled(r#"{"a":["#, "[]", "]}")),
        ("words", vec![both], filled(r#"{"a":["#, "null", "]}")),
        ("escapes", vec![r#"{"a":[{"wildcard":"*nn*"}]}"#], format!("{{\"a\":\"{}\"}}", "\\n".repeat(BYTES / 2))),
        ("white space", vec![both], filled(r#"{"a":["#, " 1 ", "]}")),
        ("keys", vec![both], filled("{", r#""a":1"#, "}")),
        ("joined arrays", vec![both], filled(r#"{"a":["#, r#"{"x":1,"y":1}"#, "]}")),
        (
            "joined arrays of repeated keys",
            vec![both],
            format!("{{\"a\":[{0}],\"a\":[{0}]}}", vec![r#"{"x":1},{"y":1}"#; BYTES / 34].join(",")),
        ),
        (
            "deep arrays of repeated keys",
            vec![both],
            format!(
                "{{\"a\":{0}{2}{1},\"a\":{0}{2}{1}}}",
                "[".repeat(900),
                "]".repeat(900),
                vec![r#"{"x":1},{"y":2}"#; BYTES / 34].join(",")
            ),
        ),
        ("wildcards", vec![r#"{"a":[{"wildcard":"*ab*ac*ad*ae*"}]}"#], format!("{{\"a\":\"{}\"}}", "a".repeat(BYTES))),
        ("numbers", vec![r#"{"a":[{"numeric":[">",1,"<",2]}]}"#], filled(r#"{"a":["#, "1.2345678901234567e-5", "]}")),
    ]
}

/// Returns each hostile event's time per byte as a multiple of a typical event's.
///
/// # Errors
/// Fails if a rule is invalid.
pub fn round(scratch: &mut Scratch) -> Result<Vec<(&'static str, f64)>> {
    let matcher = |rules: &[&str]| -> Result<Matcher> {
        let rules: Vec<Arc<Pattern>> =
            rules.iter().map(|rule| Pattern::parse(rule).map(Arc::new)).collect::<Result<_, _>>()?;
        Ok(Matcher::build((0..).zip(rules)))
    };
    let parcels = parcels::parcels(1_000);
    let usual: Vec<String> = parcels.iter().map(|parcel| parcel.line.clone()).collect();
    let bytes = usual.iter().map(String::len).sum::<usize>() as f64 / usual.len() as f64;
    let mut found = Vec::new();
    let rules = parcels::exact(&parcels, 5);
    let plain = matcher(&rules.iter().map(String::as_str).collect::<Vec<_>>())?;
    let usual = time(&usual, |event| drop(plain.find(event, scratch, &mut found))) / bytes;
    let mut figures = Vec::new();
    for (name, rules, event) in hostile() {
        let (matcher, bytes) = (matcher(&rules)?, event.len() as f64);
        match matcher.find(&event, scratch, &mut found) {
            Ok(()) | Err(Unmatched::TooManyCombinations(_)) => {}
            Err(error) => return Err(error.into()),
        }
        let took = time(&[event], |event| drop(matcher.find(event, scratch, &mut found)));
        figures.push((name, took / bytes / usual));
    }
    Ok(figures)
}
