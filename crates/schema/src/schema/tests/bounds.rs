//! Tests the limits on steps, on the stack and on compiling.

use std::thread;

use serde_json::{Map, Value, json};

use super::super::meter::{Meter, Stop};
use super::worst::{self, doubled};
use crate::{Format, Schema, limits};

fn compile(schema: &Value) -> Schema {
    Schema::compile(Format::Draft2020, &schema.to_string()).unwrap()
}

fn nested(levels: usize) -> String {
    format!("{}{}", "[".repeat(levels), "]".repeat(levels))
}

/// Small events and few steps keep this short. The benchmark runs the same cases at full size.
#[test]
fn every_kind_of_work_uses_up_the_steps() {
    for case in worst::cases(16_384) {
        let schema =
            Schema::compile(Format::Draft2020, &case.schema).unwrap_or_else(|error| panic!("{}: {error}", case.name));
        let violation = schema.run(&case.event, &Meter::new(&schema.units, limits::BASE_STEPS)).expect_err(case.name);
        assert!(violation.message.contains("steps to validate"), "{}: {violation}", case.name);
    }
}

#[test]
fn steps_grow_with_the_event_up_to_a_limit() {
    assert_eq!([0, 1_000, 1 << 20, usize::MAX].map(limits::steps_for), [250_000, 350_000, 20_000_000, 20_000_000]);
    let recursive = json!({"items": {"$ref": "#"}});
    let violation = compile(&json!({"allOf": [recursive, recursive]})).validate(&nested(100)).unwrap_err();
    assert!(violation.message.starts_with("needs more than 270000 steps"), "{violation}");
}

#[test]
fn running_out_of_steps_never_makes_an_event_valid() {
    let rule = json!({"items": {"properties": {"a": {"pattern": "^x+$", "enum": [1, "xx"]}}}, "uniqueItems": true});
    let event = r#"[{"a":"xx"},{"b":1}]"#;
    for schema in [json!({"not": rule}), json!({"if": rule, "then": false}), json!({"oneOf": [rule, true]})] {
        let schema = compile(&schema);
        let stops: Vec<_> = (0..2_000)
            .map(|steps| {
                let meter = Meter::new(&schema.units, steps);
                assert!(schema.run(event, &meter).is_err(), "{steps} steps");
                meter.stop()
            })
            .collect();
        assert_eq!((stops[0], stops[1_999]), (Some(Stop::Steps), None));
    }
}

#[test]
fn a_short_validation_gives_the_full_result_or_none() {
    let schema = compile(&json!({"items": {"properties": {"a": {"type": "string"}}}}));
    for event in [r#"[{"a":"x"}]"#, r#"[{"a":"x"},{"a":1}]"#, "["] {
        let results: Vec<_> = (0..1_000).chain([u64::MAX]).map(|steps| schema.validate_within(event, steps)).collect();
        assert!(results[0].is_none() && results[999].is_some(), "{event}");
        assert!(results.into_iter().flatten().all(|result| result == schema.validate(event)), "{event}");
    }
}

#[test]
fn usual_patterns_take_a_small_part_of_an_events_steps() {
    let name = json!({"type": "string", "pattern": "^.{1,1024}$"});
    let item = json!({"patternProperties": {"^[a-zA-Z0-9_-]{1,255}$": name}, "additionalProperties": false});
    let schema = compile(&json!({"items": item, "uniqueItems": true}));
    let event = Value::from_iter(
        (0..500).map(|at| json!({"name": format!("item number {at}"), "description": "of a usual size"})),
    );
    let event = event.to_string();
    assert_eq!(schema.validate_within(&event, 15 * event.len() as u64), Some(Ok(())));
}

#[test]
fn an_alternative_that_lacks_a_required_property_is_not_entered() {
    let kind = |name| json!({"properties": {"c": {"required": [name], "properties": {"n": {"$ref": "#"}}}}});
    let event = (0..40).fold(json!({}), |inner, _| json!({"c": {"b": 1, "n": inner}}));
    assert_eq!(compile(&json!({"anyOf": [kind("a"), kind("b")]})).validate(&event.to_string()), Ok(()));
}

#[test]
fn the_deepest_schemas_and_events_fit_half_of_a_threads_stack() {
    let test = || {
        let wrap = |inner, levels| (0..levels).fold(inner, |inner, _| json!({"oneOf": [inner, false], "minItems": 0}));
        let recursive = json!({"type": "array", "unevaluatedItems": {"$ref": "#"}, "uniqueItems": true});
        let shallow = compile(&wrap(recursive.clone(), 3));
        assert_eq!(shallow.validate(&nested(limits::JSON_LIMIT_LEVELS)), Ok(()));
        let message = |schema: &Schema, levels| schema.validate(&nested(levels)).unwrap_err().message;
        assert!(message(&shallow, 1_000).contains("more than 127 levels"));
        assert!(message(&compile(&wrap(recursive, 31)), 100).contains("more than 512 nested subschemas"));
        let pattern = format!("{}a{}", "(?:b|".repeat(15), ")+".repeat(15));
        let leaf = json!({"patternProperties": {pattern: true}});
        assert_eq!(compile(&(0..125).fold(leaf, |inner, _| json!({"items": inner}))).validate(&nested(127)), Ok(()));
    };
    thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn schemas_beyond_a_limit_are_refused() {
    let many =
        |count: usize, rule: &dyn Fn(usize) -> Value| Map::from_iter((0..count).map(|at| (format!("a{at}"), rule(at))));
    let rows = [
        (json!({"title": "é".repeat(100_000)}), "100012 characters; the limit is 100000"),
        (json!({"anyOf": vec![json!({}); 10_000]}), "more than 10000 subschemas"),
        (doubled(json!({}), 14), "more than 1000000 bytes"),
        (doubled(json!({"const": "x".repeat(90_000)}), 4), "more than 1000000 bytes"),
        (
            (0..20).fold(json!({}), |inner, _| json!({"allOf": [inner], "unevaluatedItems": false})),
            "more than 1000000 bytes",
        ),
        ((0..32).fold(json!({}), |inner, _| json!({"not": inner})), "more than 32 levels"),
        (json!({"$ref": "#"}), "refers to itself"),
        (json!({"items": {"anyOf": [true, {"$ref": "#/items"}]}}), "refers to itself"),
        (json!({"$dynamicAnchor": "a", "not": {"$dynamicRef": "#a"}}), "refers to itself"),
        (json!({"$defs": many(9, &|at| json!({"$dynamicAnchor": format!("a{at}")}))}), "9 dynamic anchors"),
        (json!({"$id": "a/".repeat(200), "not": {"$id": "a/".repeat(200)}}), "more than 500 bytes"),
        (json!({"enum": vec![[0]; 257]}), "more than 256 arrays or objects"),
        (json!({"pattern": "a".repeat(1_001)}), "1001 bytes; the limit is 1000"),
        (json!({"properties": many(30, &|at| json!({"pattern": "a".repeat(900 + at)}))}), "20000 for all patterns"),
        (json!({"pattern": "((a{999}){999}){999}"}), "more than 4194304 bytes"),
        (json!({"patternProperties": {format!("{}a{{9999}}", "(a)".repeat(99)): true}}), "more than 4194304 bytes"),
    ];
    for (schema, expected) in rows {
        let error = Schema::compile(Format::Draft2020, &schema.to_string()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}
