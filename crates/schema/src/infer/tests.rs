//! Tests inferred schemas against the validator.

use proptest::prelude::*;

use super::*;
use crate::Schema;

const FORMATS: [Format; 3] = [Format::Draft4, Format::Draft2020, Format::OpenApi3];

fn event(detail: &Value) -> String {
    json!({"source": "shop", "detail-type": "Order", "detail": detail}).to_string()
}

fn shape_of(details: &[Value]) -> Shape {
    let mut shape = Shape::of(&event(&details[0])).unwrap();
    details.iter().for_each(|detail| shape.merge(Shape::of(&event(detail)).unwrap()));
    shape
}

/// Checks that every format compiles and accepts the events, and that the shape is read back unchanged.
fn check_covers(details: &[Value]) {
    let shape = shape_of(details);
    for format in FORMATS {
        let content = shape.to_schema(format);
        let schema = Schema::compile(format, &content).unwrap_or_else(|error| panic!("{error}: {content:.500}"));
        assert_eq!(schema.source().zip(schema.detail_type()), shape.event_type());
        for detail in details {
            assert_eq!(schema.validate(&event(detail)).map_err(|it| it.to_string()), Ok(()), "{content:.500}");
        }
        assert!(shape.detail.to_schema(format).to_string().len() <= shape.detail.size(), "{content:.500}");
    }
    assert_eq!(Shape::from_openapi(&shape.to_schema(Format::OpenApi3)).as_ref(), Some(&shape));
    assert_eq!(shape_of(&[details, details].concat()), shape, "the same events changed the shape again");
}

#[test]
fn types_and_optional_fields_are_inferred() {
    let map = json!({"type": "object", "additionalProperties": {"type": "integer"}});
    for (values, expected) in [
        (json!([1, 2]), json!({"type": "integer"})),
        (json!([1, 2.5]), json!({"type": "number"})),
        (json!(["a", null]), json!({"type": "string", "nullable": true})),
        (json!(["a", true]), json!({"anyOf": [{"type": "boolean"}, {"type": "string"}]})),
        (json!([[], ["a"]]), json!({"type": "array", "items": {"type": "string"}})),
        (
            json!([{"a": 1, "sha256": 1}, {"a": 2}]),
            json!({"type": "object", "required": ["a"],
                   "properties": {"a": {"type": "integer"}, "sha256": {"type": "integer"}}}),
        ),
        (json!([{"a": 1}, {"ann@example.com": 1}]), map.clone()),
        (json!([{"order-20261": 1}]), map.clone()),
        (json!([{"17": 1}]), map.clone()),
        ((0..=OBJECT_LIMIT_KEYS).map(|n| json!({format!("key{n}"): 1})).collect(), map),
    ] {
        let details: Vec<Value> = values.as_array().unwrap().iter().map(|value| json!({"x": value})).collect();
        assert_eq!(shape_of(&details).detail.to_schema(Format::OpenApi3)["properties"]["x"], expected, "{values}");
    }
}

#[test]
fn large_and_deep_events_give_a_schema_that_compiles() {
    let wide = |inner: &Value, keys| (0..keys).map(|n| (format!("k{n}"), inner.clone())).collect::<Value>();
    check_covers(&[wide(&wide(&json!(1), 100), 100)]);
    check_covers(&[wide(&wide(&json!(1), 100), 20)]);
    check_covers(&[(0..50).fold(json!(1), |inner, _| json!({"a": [inner, 1]}))]);
    check_covers(&[(0..20).fold(json!(1), |inner, _| json!({"a": inner})), json!({"a": {"a": 1}})]);
}

#[test]
fn an_object_without_an_envelope_gives_a_schema_of_the_detail() {
    let shape = Shape::of_detail(r#"{"amount":5}"#).unwrap();
    for format in [Format::Draft4, Format::Draft2020, Format::OpenApi3] {
        let schema = crate::Schema::compile(format, &shape.to_detail_schema(format)).unwrap();
        assert!(schema.validate(r#"{"amount":6}"#).is_ok() && schema.validate(r#"{"amount":"6"}"#).is_err());
        assert_eq!((schema.describes(), schema.ignored_keywords()), (crate::Describes::Detail, &[][..]));
    }
}

#[test]
fn other_texts_are_refused() {
    for text in ["[]", r#"{"detail-type":"a"}"#, r#"{"source":"a","detailType":"b","detail":{}}"#] {
        assert_eq!(Shape::of_detail(text), Err(InferError::NotADetail));
    }
    assert_eq!(Shape::of(r#"{"amount":5}"#), Err(InferError::NotAnEvent));
    assert_eq!(Shape::of("{"), Err(InferError::NotJson { line: 1, column: 1 }));
    let edited =
        shape_of(&[json!({"a": 1})]).to_schema(Format::OpenApi3).replace(r#""integer""#, r#""integer","minimum":0"#);
    assert_eq!(Shape::from_openapi(&edited), None);
}

fn values() -> impl Strategy<Value = Value> {
    let leaves = prop::sample::select(vec![json!(null), json!(true), json!(1), json!(1.0), json!("secret")]);
    leaves.prop_recursive(4, 24, 3, |inner| {
        let keys = prop::sample::select(vec!["a", "b", "$ref", "id", "type", "nullable", "secret@example.com"]);
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            prop::collection::vec((keys, inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_schema_accepts_its_events_in_any_order_and_holds_no_values(values in prop::collection::vec(values(), 1..5)) {
        let mut details: Vec<Value> = values.iter().map(|value| json!({"x": value})).collect();
        check_covers(&details);
        let shape = shape_of(&details);
        prop_assert!(!shape.to_schema(Format::OpenApi3).contains("secret"));
        details.reverse();
        prop_assert_eq!(shape_of(&details), shape);
    }
}
