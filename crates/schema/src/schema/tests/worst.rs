//! The most costly schemas and events that we know, one for each kind of work. `./x bench schemas` times them.

use serde_json::{Map, Value, json};

/// A schema in JSON Schema 2020-12, and an event for which it needs more steps than are allowed.
pub struct Case {
    pub name: &'static str,
    pub schema: String,
    pub event: String,
}

/// A schema that applies `rule` to one value 2^`levels` times.
pub fn doubled(rule: Value, levels: u32) -> Value {
    let mut all = Map::from_iter([("0".to_owned(), rule)]);
    for level in 1..=levels {
        let below = json!({"$ref": format!("#/$defs/{}", level - 1)});
        all.insert(level.to_string(), json!({"allOf": [below, below]}));
    }
    json!({"$ref": format!("#/$defs/{levels}"), "$defs": all})
}

/// The same for each element of an array.
fn each(rule: Value, levels: u32) -> Value {
    let schema = doubled(rule, levels);
    json!({"items": {"$ref": schema["$ref"]}, "$defs": schema["$defs"]})
}

/// Joins parts until the text has nearly `size` bytes.
fn filled(size: usize, open: char, part: impl Fn(usize) -> String, close: char) -> String {
    let mut text = format!("{open}{}", part(0));
    for next in (1..).map(part) {
        if text.len() + next.len() + 2 > size {
            break;
        }
        text.extend([",", &next]);
    }
    format!("{text}{close}")
}

fn scrambled(number: usize) -> usize {
    number * 2_654_435_761 % (1 << 32)
}

/// Letters without a period, which defeat caches of states.
fn letters(from: usize, count: usize) -> String {
    (from..from + count)
        .map(|at| if scrambled(scrambled(at) >> 8).count_ones().is_multiple_of(2) { 'a' } else { 'b' })
        .collect()
}

pub fn nested_unevaluated(levels: u32) -> Value {
    (0..levels).fold(
        json!({"properties": {"a": true}}),
        |inner, _| json!({"anyOf": [inner, {"properties": {"b": true}}], "unevaluatedProperties": true}),
    )
}

/// The cases, with events of up to `size` bytes.
pub fn cases(size: usize) -> Vec<Case> {
    let array = |element: &str| filled(size, '[', |_| element.to_owned(), ']');
    let members = || filled(size, '{', |at| format!("\"{:x}\":0", scrambled(at)), '}');
    let text = format!("\"{}\"", letters(0, size - 2));
    let names: Vec<String> = (0..2_000).map(|at| format!("n{at}")).collect();
    let recursive = json!({"items": {"$ref": "#"}});
    let alternatives: Vec<Value> = names[..60].iter().map(|name| json!({"properties": {name: true}})).collect();
    let dependencies = Map::from_iter(names.iter().map(|name| (name.clone(), json!(["a"]))));
    let listed = Map::from_iter((0..2_000).map(|at| (format!("m{at}"), json!({"minimum": 0}))));
    let object = Value::from_iter((0..1_000).map(|at| (format!("m{at}"), 0)));
    let all = [
        ("doubled references", each(json!({"minimum": 0}), 12), array("0")),
        (
            "doubled descents",
            json!({"allOf": [recursive, recursive]}),
            format!("{}{}", "[".repeat(100), "]".repeat(100)),
        ),
        ("elements", doubled(json!({"items": {"minimum": 0}}), 8), array("0")),
        ("members", doubled(json!({"properties": {"a": true}, "additionalProperties": {"minimum": 0}}), 8), members()),
        ("simple members", doubled(json!({"items": {"properties": listed}}), 8), array(&object.to_string())),
        ("names", doubled(json!({"propertyNames": {"maxLength": 20}}), 8), members()),
        ("look-ups", each(json!({"dependentRequired": dependencies}), 4), array(&object.to_string())),
        ("string lengths", doubled(json!({"minLength": size - 2}), 12), text.clone()),
        ("word boundaries", json!({"pattern": "((\\b|\\B)é?){300}c"}), format!("\"{}\"", "𞤀".repeat(size / 4 - 1))),
        ("pattern", json!({"pattern": "a[ab]{2000}c"}), text.clone()),
        ("pattern with classes", json!({"pattern": "\\p{L}{100}c"}), format!("\"{}\"", "𞤀".repeat(size / 4 - 1))),
        (
            "patternProperties",
            json!({"patternProperties": {"a[ab]{200}c": true}}),
            filled(size, '{', |at| format!("\"{}\":0", letters(at * 999, 999)), '}'),
        ),
        ("short patternProperties", doubled(json!({"patternProperties": {"^[x-z]+y\\b": true}}), 8), members()),
        (
            "enum",
            json!({"items": {"enum": (0..10_000).rev().map(|at| f64::from(at) + 0.5).collect::<Vec<_>>()}}),
            array("0.5"),
        ),
        (
            "uniqueItems",
            doubled(json!({"uniqueItems": true}), 8),
            filled(size, '[', |at| scrambled(at).to_string(), ']'),
        ),
        ("multipleOf", each(json!({"not": {"multipleOf": 9.7e-300}}), 8), array("1.2345678901234567e300")),
        ("whole multipleOf", each(json!({"not": {"multipleOf": 7}}), 8), array("1.2345678901234567e308")),
        ("contains", doubled(json!({"contains": {"const": 1}, "minContains": 0, "maxContains": 1}), 8), array("0")),
        ("nested unevaluatedProperties", json!({"items": nested_unevaluated(4)}), array(r#"{"a":0,"b":0,"c":0}"#)),
        (
            "wide unevaluatedProperties",
            json!({"items": {"anyOf": alternatives, "unevaluatedProperties": {"minimum": 0}}}),
            array(r#"{"n59":0,"c":0}"#),
        ),
        ("unevaluatedItems", doubled(json!({"contains": {"const": 0}, "unevaluatedItems": false}), 8), array("0")),
    ];
    all.into_iter().map(|(name, schema, event)| Case { name, schema: schema.to_string(), event }).collect()
}
