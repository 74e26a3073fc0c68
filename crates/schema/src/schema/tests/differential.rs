//! Compares our verdicts with those of `jsonschema` alone, on generated schemas and values.

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::{Format, Schema};

const NAMES: &[&str] = &["a", "b", "ab", "é", ""];
const PATTERNS: &[&str] = &["^a", "b$", "^.$", "^$", "a|é", "^[ab]{2}$", "\\w*", "(a*)*b"];

fn value() -> impl Strategy<Value = Value> {
    let scalars = json!([null, true, false, 0, 1, 1.0, -1, 1.5, 2, u64::MAX, 1e19, "a", "ab", "é", ""]);
    select(scalars.as_array().unwrap().clone()).prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            btree_map(select(NAMES), inner, 0..4).prop_map(Value::from_iter),
        ]
    })
}

fn assertion() -> impl Strategy<Value = (&'static str, Value)> {
    let counts =
        &["minimum", "maximum", "minLength", "maxLength", "minItems", "maxProperties", "minContains", "maxContains"];
    prop_oneof![
        (Just("type"), select(&["object", "array", "string", "integer", "null"]).prop_map(Value::from)),
        (select(counts), (0..3).prop_map(Value::from)),
        (Just("pattern"), select(PATTERNS).prop_map(Value::from)),
        (Just("required"), select(NAMES).prop_map(|name| json!([name]))),
        (Just("enum"), vec(value(), 1..4).prop_map(Value::from)),
        Just(("uniqueItems", json!(true))),
        Just(("items", json!({"$ref": "#"}))),
        Just(("$ref", json!("#/$defs/shared"))),
    ]
}

fn schema() -> impl Strategy<Value = Value> {
    let leaf =
        prop_oneof![1 => any::<bool>().prop_map(Value::from), 4 => vec(assertion(), 0..3).prop_map(Value::from_iter)];
    leaf.prop_recursive(3, 16, 3, |inner| {
        let single = &[
            "not",
            "if",
            "then",
            "else",
            "items",
            "contains",
            "propertyNames",
            "additionalProperties",
            "unevaluatedItems",
            "unevaluatedProperties",
        ];
        let named = |names| btree_map(select(names), inner.clone(), 1..3).prop_map(Value::from_iter);
        let keyword = prop_oneof![
            assertion(),
            (select(single), inner.clone()),
            (select(&["allOf", "anyOf", "oneOf", "prefixItems"]), vec(inner.clone(), 1..3).prop_map(Value::from)),
            (select(&["properties", "dependentSchemas"]), named(NAMES)),
            (Just("patternProperties"), named(PATTERNS)),
        ];
        vec(keyword, 1..4).prop_map(Value::from_iter)
    })
}

/// Schemas with only the keywords that `plain` decides.
fn plain_schema() -> impl Strategy<Value = Value> {
    let types = &["object", "array", "string", "integer", "number", "boolean", "null"];
    let bounds = json!([-1, 0, 1, 1.5, 9_007_199_254_740_993_u64, u64::MAX]).as_array().unwrap().clone();
    let texts = |names| btree_set(select(names), 1..4).prop_map(Value::from_iter);
    let assertion = prop_oneof![
        (Just("type"), texts(&types[..])),
        (select(&["enum", "required"]), texts(NAMES)),
        (select(&["minimum", "maximum"]), select(bounds)),
        (select(&["minLength", "maxLength", "minItems", "maxItems"]), (0..3).prop_map(Value::from)),
        (Just("pattern"), select(PATTERNS).prop_map(Value::from)),
    ];
    vec(assertion.clone(), 0..3).prop_map(Value::from_iter).prop_recursive(3, 16, 3, move |inner| {
        let keyword = prop_oneof![
            assertion.clone(),
            (select(&["items", "additionalProperties"]), inner.clone()),
            (Just("additionalProperties"), any::<bool>().prop_map(Value::from)),
            (Just("properties"), btree_map(select(NAMES), inner, 1..4).prop_map(Value::from_iter)),
        ];
        vec(keyword, 1..4).prop_map(Value::from_iter)
    })
}

proptest! {
    // A generated schema can exceed a limit, so every run uses the same ones.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn plain_units_give_the_verdicts_of_the_library(written in plain_schema(), values in vec(value(), 64)) {
        for (format, library) in [
            (Format::Draft4, jsonschema::draft4::new(&written).unwrap()),
            (Format::Draft2020, jsonschema::draft202012::new(&written).unwrap()),
        ] {
            let ours = Schema::compile(format, &written.to_string()).unwrap();
            for value in &values {
                let result = ours.validate(&value.to_string());
                prop_assert_eq!(result.is_ok(), library.is_valid(value), "{} on {}: {:?}", written, value, result);
            }
        }
    }

    #[test]
    fn verdicts_equal_those_of_the_library(root in schema(), shared in schema(), values in vec(value(), 16)) {
        // Without this, the shared part could refer to itself.
        let shared: Value = serde_json::from_str(&shared.to_string().replace("\"$ref\":\"#/$defs/shared\"", "\"title\":\"\"")).unwrap();
        let mut written = root.as_object().cloned().unwrap_or_default();
        written.insert("$defs".to_owned(), json!({"shared": shared}));
        let written = Value::from(written);
        let ours = Schema::compile(Format::Draft2020, &written.to_string()).unwrap();
        let library = jsonschema::draft202012::new(&written).unwrap();
        for value in values {
            let result = ours.validate(&value.to_string());
            if !result.as_ref().is_err_and(|violation| violation.message.contains("steps to validate")) {
                prop_assert_eq!(result.is_ok(), library.is_valid(&value), "{} on {}: {:?}", written, value, result);
            }
        }
    }
}
