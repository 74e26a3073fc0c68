//! Generates related events and rules, so that many pairs match.

use serde_json::Value;

use super::generate::{self, PatternRng};

/// Generates small mutations of the event `base`, plus some unrelated events.
pub fn events(rng: &mut PatternRng, base: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|_| match serde_json::from_str::<Value>(base) {
            Ok(mut event) if !rng.chance(15) => {
                for _ in 0..rng.roll(3) {
                    change(rng, &mut event);
                }
                if rng.chance(30) { base.to_owned() } else { event.to_string() }
            }
            _ => generate::event(rng),
        })
        .collect()
}

/// Changes one value or key somewhere inside.
fn change(rng: &mut PatternRng, value: &mut Value) {
    let inner = match value {
        Value::Object(fields) if !fields.is_empty() => {
            let at = rng.roll(fields.len());
            fields.values_mut().nth(at)
        }
        Value::Array(values) if !values.is_empty() => {
            let at = rng.roll(values.len());
            values.get_mut(at)
        }
        _ => None,
    };
    match inner {
        Some(inner) if rng.chance(80) => change(rng, inner),
        _ => {
            let new = generate::event(rng);
            let new =
                serde_json::from_str::<Value>(&new).ok().and_then(|new| new.as_object()?.values().next().cloned());
            if !value.is_object() {
                *value = new.unwrap_or(Value::Null);
            } else if let Some(fields) = value.as_object_mut() {
                fields.insert("c".to_owned(), new.unwrap_or(Value::Bool(true)));
            }
        }
    }
}

/// Generates a pattern from some of an event's paths, with matchers that usually accept its values.
pub fn pattern(rng: &mut PatternRng, base: &str) -> Option<String> {
    let event: Value = serde_json::from_str(base).ok()?;
    let mut leaves = Vec::new();
    walk(&event, &mut String::new(), &mut leaves);
    if leaves.is_empty() {
        return None;
    }
    let conjunction = |rng: &mut PatternRng| {
        let mut fields: Vec<String> = Vec::new();
        for _ in 0..1 + rng.roll(3) {
            let (path, leaf) = &leaves[rng.roll(leaves.len())];
            let mut all = vec![if rng.chance(15) { excluding(rng, path, &leaves) } else { matcher(rng, leaf) }];
            while rng.chance(20) {
                let other = rng.roll(leaves.len());
                all.push(matcher(rng, &leaves[other].1));
            }
            fields.push(format!("{}:[{}]", Value::from(path.as_str()), all.join(",")));
        }
        fields.join(",")
    };
    if rng.chance(12) {
        let (one, other) = (conjunction(rng), generate::pattern(rng));
        let outer = if rng.chance(50) { format!("{},", conjunction(rng)) } else { String::new() };
        return Some(format!("{{{outer}\"$or\":[{{{one}}},{other}]}}"));
    }
    Some(format!("{{{}}}", conjunction(rng)))
}

fn walk(value: &Value, path: &mut String, leaves: &mut Vec<(String, Value)>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                let above = path.len();
                if above > 0 {
                    path.push('.');
                }
                path.push_str(key);
                walk(value, path, leaves);
                path.truncate(above);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| walk(value, path, leaves)),
        leaf => leaves.push((path.clone(), leaf.clone())),
    }
}

/// Generates an `anything-but` that excludes all or some of the event's values at `path`.
fn excluding(rng: &mut PatternRng, path: &str, leaves: &[(String, Value)]) -> String {
    let kept = if rng.chance(60) { 100 } else { 50 };
    let there = leaves.iter().filter(|(known, _)| known == path && rng.chance(kept)).map(|(_, leaf)| leaf);
    let (strings, numbers): (Vec<&Value>, Vec<&Value>) =
        there.filter(|leaf| leaf.is_string() || leaf.is_number()).partition(|leaf| leaf.is_string());
    let list = |all: &[&Value]| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    match (&strings[..], &numbers[..]) {
        ([], []) => r#"{"anything-but":["x",""]}"#.to_owned(),
        ([], numbers) => format!("{{\"anything-but\":[{}]}}", list(numbers)),
        (strings, _) => match rng.one(&["", "", "prefix", "suffix", "equals-ignore-case"]) {
            "" => format!("{{\"anything-but\":[{}]}}", list(strings)),
            operator => format!("{{\"anything-but\":{{\"{operator}\":[{}]}}}}", list(strings)),
        },
    }
}

fn matcher(rng: &mut PatternRng, leaf: &Value) -> String {
    let quoted = |text: &str| Value::from(text).to_string();
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('*', "\\*");
    if rng.chance(12) {
        return r#"{"exists":true}"#.to_owned();
    }
    if rng.chance(12) {
        return r#"{"anything-but":["nobody","says","this"]}"#.to_owned();
    }
    match leaf {
        Value::String(text) => {
            let boundary = |at: usize| (0..=at).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
            let (from, to) = (boundary(rng.roll(text.len() + 1)), boundary(rng.roll(text.len() + 1)));
            match rng.roll(9) {
                0 => format!("{{\"prefix\":{}}}", quoted(&text[..to])),
                1 => format!("{{\"suffix\":{}}}", quoted(&text[from..])),
                2 => format!("{{\"equals-ignore-case\":{}}}", quoted(&text.to_ascii_uppercase())),
                3 => format!("{{\"prefix\":{{\"equals-ignore-case\":{}}}}}", quoted(&text[..to].to_ascii_lowercase())),
                4 => {
                    format!("{{\"suffix\":{{\"equals-ignore-case\":{}}}}}", quoted(&text[from..].to_ascii_uppercase()))
                }
                5 if from >= to => {
                    format!(
                        "{{\"wildcard\":{}}}",
                        quoted(&format!("{}*{}", escaped(&text[..to]), escaped(&text[from..])))
                    )
                }
                6 if from < to => format!("{{\"wildcard\":{}}}", quoted(&format!("*{}*", escaped(&text[from..to])))),
                _ => quoted(text),
            }
        }
        Value::Number(number) if rng.chance(50) => format!("{{\"numeric\":[\">=\",{number},\"<\",1e10]}}"),
        other => other.to_string(),
    }
}
