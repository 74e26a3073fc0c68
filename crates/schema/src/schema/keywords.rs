//! The keywords of each draft, by what they do. Any other keyword is ignored, as the specifications say.

use serde_json::{Map, Value};

use super::Draft;

pub(super) const SOURCE: &str = "x-amazon-events-source";
pub(super) const DETAIL_TYPE: &str = "x-amazon-events-detail-type";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It is kept for readers, and not checked.
    Annotation,
    /// It tests the value.
    Assertion,
    /// It applies subschemas to the same value.
    Combines,
    /// It applies subschemas to members, their names, or elements.
    Descends,
}

pub(super) fn role(draft: Draft, keyword: &str) -> Option<Role> {
    let is_new = draft == Draft::Draft2020;
    match keyword {
        "title" | "description" | "default" | "format" | SOURCE | DETAIL_TYPE => Some(Role::Annotation),
        "type" | "enum" | "multipleOf" | "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum"
        | "pattern" | "minLength" | "maxLength" | "minItems" | "maxItems" | "uniqueItems" | "required"
        | "minProperties" | "maxProperties" => Some(Role::Assertion),
        "const" | "minContains" | "maxContains" | "dependentRequired" if is_new => Some(Role::Assertion),
        "allOf" | "anyOf" | "oneOf" | "not" => Some(Role::Combines),
        "if" | "then" | "else" | "dependentSchemas" if is_new => Some(Role::Combines),
        "dependencies" if !is_new => Some(Role::Combines),
        "properties" | "patternProperties" | "additionalProperties" | "items" => Some(Role::Descends),
        "prefixItems" | "contains" | "propertyNames" | "unevaluatedItems" | "unevaluatedProperties" if is_new => {
            Some(Role::Descends)
        }
        "additionalItems" if !is_new => Some(Role::Descends),
        _ => None,
    }
}

/// The keywords that decide validity in some draft, to suggest in place of a misspelled one.
const DECIDING: &str = "type enum const multipleOf minimum maximum exclusiveMinimum exclusiveMaximum pattern minLength \
    maxLength minItems maxItems uniqueItems required minProperties maxProperties minContains maxContains \
    dependentRequired allOf anyOf oneOf not if then else dependentSchemas dependencies properties patternProperties \
    additionalProperties items prefixItems contains propertyNames unevaluatedItems unevaluatedProperties additionalItems \
    nullable $ref";
/// The keywords without a [`Role`] that no author expects to check anything.
const HARMLESS: &str = "$schema $id id $ref $dynamicRef $anchor $dynamicAnchor $vocabulary $comment $defs definitions \
    example examples deprecated readOnly writeOnly discriminator xml externalDocs contentEncoding contentMediaType \
    contentSchema";

/// Says why a keyword that has no role is ignored, unless its author can be expected to know.
pub(super) fn why_ignored(keyword: &str) -> Option<String> {
    if keyword.starts_with("x-") || HARMLESS.split(' ').any(|it| it == keyword) {
        return None;
    }
    if DECIDING.split(' ').any(|it| it == keyword) {
        return Some("it has no effect here in this version of JSON Schema".to_owned());
    }
    let plain = keyword.chars().take(32).collect::<String>().to_ascii_lowercase();
    let distances = DECIDING.split(' ').map(|it| (strsim::osa_distance(&plain, &it.to_ascii_lowercase()), it));
    Some(match distances.min().filter(|(distance, _)| *distance <= plain.len() / 4) {
        Some((_, similar)) => format!("it is not a keyword. Did you mean `{similar}`?"),
        None => "it is not a keyword. The name of a field belongs inside `properties`".to_owned(),
    })
}

/// The name in 2020-12 of a keyword in a subschema of Draft 6 or 7, or `None` if that draft ignores it there.
pub(super) fn translated<'a>(
    from: referencing::Draft,
    keyword: &'a str,
    beside: &Map<String, Value>,
) -> Option<&'a str> {
    let has_tuple = beside.get("items").is_some_and(Value::is_array);
    match keyword {
        "items" if has_tuple => Some("prefixItems"),
        "additionalItems" if has_tuple => Some("items"),
        "dependencies" => Some("dependentSchemas"),
        "if" | "then" | "else" if from == referencing::Draft::Draft6 => None,
        "dependentRequired"
        | "dependentSchemas"
        | "maxContains"
        | "minContains"
        | "prefixItems"
        | "unevaluatedItems"
        | "unevaluatedProperties" => None,
        _ => Some(keyword),
    }
}

/// Completes the translation of `dependencies`, whose lists of names have their own keyword in 2020-12.
pub(super) fn split_dependencies(body: &mut Value) {
    let Some(all) = body["dependentSchemas"].as_object().cloned() else { return };
    let (names, schemas): (Map<_, _>, Map<_, _>) = all.into_iter().partition(|(_, value)| value.is_array());
    body["dependentRequired"] = names.into();
    body["dependentSchemas"] = schemas.into();
}

/// Whether the keyword's value is an object of subschemas, and not itself a subschema.
pub(super) fn has_names(keyword: &str) -> bool {
    matches!(keyword, "properties" | "patternProperties" | "dependencies" | "dependentSchemas")
}
