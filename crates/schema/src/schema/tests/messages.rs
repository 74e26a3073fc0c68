//! Tests what violations and refusals say, and how OpenAPI is read.

use serde_json::{Value, json};

use crate::Format::{self, Draft4, Draft2020, OpenApi3};
use crate::{Describes, Schema, openapi_to_draft4};

/// Each row is a schema, an event, and the violation, which is empty for a valid event.
fn check(format: Format, rows: &str) {
    let mut failures = Vec::new();
    for row in rows.lines().map(str::trim).filter(|row| !row.is_empty()) {
        let [schema, event, expected] = row.split(" |").map(str::trim).collect::<Vec<_>>()[..] else { panic!("{row}") };
        let found = match Schema::compile(format, schema) {
            Ok(schema) => schema.validate(event).map_or_else(|violation| violation.to_string(), |()| String::new()),
            Err(error) => error.to_string(),
        };
        // A refusal has no event, and only its start is given.
        if if event.is_empty() { !found.starts_with(expected) } else { found != expected } {
            failures.push(format!("{row}\n    found: {found}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_violation_names_its_place_and_rule() {
    check(
        Draft2020,
        r##"
        {"properties":{"items":{"items":{"$ref":"#/$defs/L"}}},"$defs":{"L":{"properties":{"sku":{"type":"string"}}}}} | {"items":[{},{},{"sku":7}]} | detail.items[2].sku must be of type string, not number (rule #/$defs/L/properties/sku/type)
        {"allOf":[true,{"$ref":"#a"}],"$defs":{"A":{"$anchor":"a","required":["id"]}}} | {} | detail.id is required but missing (rule #/$defs/A/required)
        {"properties":{"a":true},"additionalProperties":false} | {"a":1,"b.c/~":2} | detail["b.c/~"] is not allowed (rule #/additionalProperties)
        {"allOf":[{"properties":{"a":true}}],"unevaluatedProperties":false} | {"a":1,"b":2} | detail.b is not allowed by `unevaluatedProperties` (rule #/unevaluatedProperties)
        {"properties":{"0":{"type":["string","null"]}}} | {"0":1} | detail.0 must be of type string or null, not number (rule #/properties/0/type)
        {"properties":{"":{"enum":["a",1]}}} | {"":"secret"} | detail[""] must be one of ["a",1] (rule #/properties//enum)
        {"type":"string","maxLength":9,"pattern":"^\\d+$"} | "secret" | detail must match the pattern "^\\d+$" (rule #/pattern)
        {"type":"string","minLength":1,"maxLength":2} | "secret" | detail must have a length of at most 2 (rule #/maxLength)
        {"type":"integer","minimum":1,"maximum":2} | 3 | detail must be at most 2 (rule #/maximum)
        {"type":"array","items":true,"minItems":1} | [] | detail has too few entries: the minimum is 1 (rule #/minItems)
        {"if":true,"then":{"const":1}} | 2 | detail must be 1 (rule #/then/const)
        {"if":true,"then":false} | 2 | detail is not allowed (rule #/then)
        {"not":{"type":"number"}} | 2 | detail fits a schema that it must not fit (rule #/not)
        {"anyOf":[{"items":false},{"type":"null"}]} | [1] | detail fits none of the alternatives (rule #/anyOf)
        {"propertyNames":{"pattern":"^a"}} | {"b":1} | detail has a property whose name is not allowed (rule #/propertyNames)
        {"dependentSchemas":{"a/b":{"maxProperties":0}}} | {"a/b":1} | detail has too many entries: the maximum is 0 (rule #/dependentSchemas/a~1b/maxProperties)
        {"dependentRequired":{"a":["b"]}} | {"a":1} | detail.b is required but missing (rule #/dependentRequired)
        {"properties":{"detail":{"required":["a"]},"detail-type":true}} | {"detail":{}} | detail.a is required but missing (rule #/properties/detail/required)
        {"properties":{"detail":true,"detail-type":true},"maxProperties":0} | {"id":1} | event has too many entries: the maximum is 0 (rule #/maxProperties)
        {"uniqueItems":true} | [{"a":1,"b":-0.0},{"b":0,"a":1.0}] | detail must not have equal items (rule #/uniqueItems)
        {"uniqueItems":true} | [9007199254740993,9007199254740992,1e300,2e300,1,-1,1.5] |
        {"pattern":"^[\\w.\\:\\_-]+$"} | "a-b:c" |
        {"multipleOf":0.01} | 19.99 |
        {"format":"email","x-apply":7,"x-search":7} | "not checked" |
        {"not":false} | {"a":1,"\u0061":2} | detail cannot be validated: a key is repeated in the object that ends at line 1, column 18 (rule #)
        true | [1e999] | detail cannot be validated: number out of range at line 1, column 6 (rule #)
        "##,
    );
    check(
        Draft4,
        r##"
        {"minimum":1,"exclusiveMinimum":true} | 1 | detail must be greater than 1 (rule #/exclusiveMinimum)
        {"items":[{}],"additionalItems":false} | [1,2] | detail[1] is not allowed (rule #/additionalItems)
        {"pattern":"^[\\.\\-\\:\\w]+$","patternProperties":{"^[\\.\\-\\:\\w]+$":{}}} | "a-b:c" |
        {"type":"integer","required":[]} | 1.0 | detail must be of type integer, not number (rule #/type)
        {"$schema":"http://json-schema.org/draft-07/schema#","properties":{"a":{"$id":"#/properties/a","const":1}}} | {"a":2} | detail.a must be 1 (rule #/properties/a/const)
        {"$schema":"http://json-schema.org/draft-06/schema#","if":true,"then":false} | 1 |
        "##,
    );
}

#[test]
fn a_refusal_names_its_place_and_cause() {
    check(
        Draft4,
        r##"
        {"type": | | line 1, column 8: cannot read the schema as JSON: EOF
        {"type":"null","type":"string"} | | line 1, column 31: cannot read the schema as JSON: a key is repeated
        true | | #: a schema must be an object
        {"properties":{"a":{"type":"text"}}} | | #/properties/a/type: "text" is not a type
        {"properties":{"a":{"required":true}}} | | #/properties/a/required: is not valid JSON Schema
        {"properties":{"a":"string"}} | | #/properties/a: is not valid JSON Schema
        {"properties":[{}]} | | #/properties: is not valid JSON Schema
        {"allOf":{}} | | #/allOf: is not valid JSON Schema
        {"not":{"$ref":"#/definitions/a"}} | | #/not/$ref: cannot resolve a reference
        {"not":{"$ref":"#/title"},"title":"a"} | | #/not/$ref: refers to a value that is not a schema
        {"$ref":"https://example.com/a.json"} | | #: refers to `https://example.com/a.json`, but other documents are never loaded
        {"$ref":"file:///a.json"} | | #: refers to `file:///a.json`, but
        {"$ref":"a.json"} | | #: refers to `a.json`, but
        {"$schema":"https://example.com/meta"} | | #/$schema: is not a known draft
        {"$schema":"https://json-schema.org/draft/2019-09/schema"} | | #/$schema: names another draft
        {"$schema":"http://json-schema.org/draft-07/schema#","not":{"$schema":"http://json-schema.org/draft-04/schema#"}} | | #/not/$schema: names another draft
        {"openapi":"3.0.0"} | | #/openapi: this is an OpenAPI document
        {"pattern":"^(?!a)"} | | #/pattern: cannot use this regular expression: look-around
        {"pattern":"(?i)a"} | | #/pattern: cannot use this regular expression: flags
        {"patternProperties":{"(":{}}} | | #/patternProperties/(: cannot use this regular expression
        "##,
    );
}

#[test]
fn openapi_is_read_from_its_root_component() {
    check(
        OpenApi3,
        r##"
        {"openapi":"3.0.3","components":{"schemas":{"A":{"type":"string","nullable":true}}}} | null |
        {"openapi":"3.1.0","components":{"schemas":{"A":{"type":"string","nullable":true}}}} | null | detail must be of type string, not null (rule #/components/schemas/A/type)
        {"openapi":"3.0.0","components":{"schemas":{"A b":{"maxItems":0},"B %":{"items":[{"$ref":"#/components/schemas/A%20b"},{"$ref":"#/components/schemas/B%20%25"}]}}}} | [[1]] | detail[0] has too many entries: the maximum is 0 (rule #/components/schemas/A b/maxItems)
        {"openapi":"3.0.0","x-bascule-root":"B","components":{"schemas":{"A":{},"B":{"minimum":1}}}} | 0 | detail must be at least 1 (rule #/components/schemas/B/minimum)
        {"openapi":"3.0.0","components":{"schemas":{"A":{},"B":{}}}} | | #/components/schemas: cannot tell which
        {"openapi":"3.0.0","x-bascule-root":"B","components":{"schemas":{"A":{}}}} | | #/x-bascule-root: must be a name
        {"openapi":"3.0.0","components":{"schemas":{"A":{"$ref":"https://example.com/a"}}}} | | #/components/schemas/A/$ref: refers to `https://example.com/a`
        {"openapi":"3.0.0"} | | #/components/schemas: must be an object
        {"swagger":"2.0"} | | #/openapi: must be a version
        "##,
    );
}

#[test]
fn a_schema_in_the_style_of_aws_describes_the_event_and_can_be_exported() {
    let marks = json!({"x-amazon-events-source": "shop", "x-amazon-events-detail-type": "Placed"});
    let with = |more: Value| {
        Value::from_iter(marks.as_object().unwrap().clone().into_iter().chain(more.as_object().unwrap().clone()))
    };
    let content = json!({"openapi": "3.0.0", "components": {"schemas": {
        "AWSEvent": with(json!({"properties": {"detail": {"$ref": "#/components/schemas/Placed"}}})),
        "Placed": {"properties": {"at": {"type": "string", "format": "date-time", "nullable": true}}},
        "Unused": {},
    }}})
    .to_string();
    let schema = Schema::compile(OpenApi3, &content).unwrap();
    assert_eq!(
        (schema.describes(), schema.source(), schema.detail_type()),
        (Describes::Event, Some("shop"), Some("Placed"))
    );
    assert_eq!(schema.validate(r#"{"detail":{"at":1}}"#).unwrap_err().path, "detail.at");
    let expected = with(json!({
        "$schema": "http://json-schema.org/draft-04/schema#",
        "properties": {"detail": {"$ref": "#/definitions/Placed"}},
        "definitions": {"Placed": {"properties": {"at": {"type": ["string", "null"], "format": "date-time"}}}},
    }));
    assert_eq!(serde_json::from_str::<Value>(&openapi_to_draft4(&content).unwrap()).unwrap(), expected);
    assert!(openapi_to_draft4(&content.replace("3.0.0", "3.1.0")).unwrap_err().cause.starts_with("only OpenAPI 3.0"));
}

#[test]
fn long_names_and_values_are_shortened() {
    let name = "é\n".repeat(5_000);
    let schema = Schema::compile(Draft4, &json!({"properties": {&name: {"enum": [name]}}}).to_string()).unwrap();
    let violation = schema.validate(&json!({name: 1}).to_string()).unwrap_err();
    for text in [&violation.path, &violation.rule, &violation.message] {
        assert!(text.len() <= 200 && text.contains('…') && !text.contains('\n'), "{text}");
    }
    assert!(violation.rule.ends_with("/enum"), "{violation}");
}

#[test]
fn keywords_that_check_nothing_are_listed() {
    let (old, new) = (Format::Draft4, Format::Draft2020);
    for (format, content, place, why) in [
        (new, r#"{"requried":["id"]}"#, "#/requried", "Did you mean `required`?"),
        (new, r#"{"properties":{"a":{"min_length":1}}}"#, "#/properties/a/min_length", "`minLength`"),
        (new, r#"{"type":"object","amount":{"type":"number"}}"#, "#/amount", "inside `properties`"),
        (old, r#"{"const":1}"#, "#/const", "no effect"),
        (new, r#"{"type":"string","nullable":true}"#, "#/nullable", "no effect"),
        (old, r##"{"$ref":"#/definitions/a","minimum":1,"definitions":{"a":{}}}"##, "#/minimum", "beside a `$ref`"),
        (new, r#"{"$comment":"","x-own":1,"examples":[],"title":"t","properties":{"requried":{}}}"#, "", ""),
    ] {
        let schema = Schema::compile(format, content).unwrap();
        match schema.ignored_keywords() {
            [] => assert_eq!(place, "", "{content}"),
            [only] => assert!(only.place == place && only.cause.contains(why), "{only}"),
            all => panic!("{all:?}"),
        }
    }
}
