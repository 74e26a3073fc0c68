//! Compares the limits of two schemas on numbers, lengths and counts.

use std::cmp::Ordering;

use serde_json::{Number, Value};

use crate::cases::{Case, Keywords, Kind, order};

/// A keyword that limits values, and the side of the limit that they must be on.
type Limit = (&'static str, Ordering);

const NUMBERS: [Limit; 4] = [
    ("minimum", Ordering::Greater),
    ("exclusiveMinimum", Ordering::Greater),
    ("maximum", Ordering::Less),
    ("exclusiveMaximum", Ordering::Less),
];

/// Returns the limits of `wide` that a value of the case may exceed, as they are written.
pub(super) fn unmet(case: &Case<'_>, wide: &Keywords) -> Vec<String> {
    let (limits, other): (&[Limit], _) = match case.kind {
        Kind::Integer | Kind::Fraction => (&NUMBERS, (!keeps_multiple(case, wide)).then_some("multipleOf")),
        Kind::String => (&[("minLength", Ordering::Greater), ("maxLength", Ordering::Less)], None),
        Kind::Object => (&[("minProperties", Ordering::Greater), ("maxProperties", Ordering::Less)], None),
        Kind::Array => {
            let is_unique = |it: &Keywords| it.get("uniqueItems") == Some(&Value::Bool(true));
            let is_unmet = is_unique(wide) && !case.parts.iter().any(|part| is_unique(part));
            (&[("minItems", Ordering::Greater), ("maxItems", Ordering::Less)], is_unmet.then_some("uniqueItems"))
        }
        Kind::Boolean | Kind::Null => return Vec::new(),
    };
    let unmet = limits.iter().filter(|limit| !keeps(case, limits, wide, **limit)).map(|(keyword, _)| *keyword);
    let written = |keyword: &str| {
        let exclusive = if is_marked_exclusive(wide, keyword) { ", exclusive" } else { "" };
        Some(format!("`{keyword}: {}`{exclusive}", wide.get(keyword)?))
    };
    unmet.chain(other).filter_map(written).collect()
}

/// Draft 4 makes a limit exclusive with a second keyword.
fn is_marked_exclusive(keywords: &Keywords, keyword: &str) -> bool {
    let mark = match keyword {
        "minimum" => "exclusiveMinimum",
        "maximum" => "exclusiveMaximum",
        _ => return false,
    };
    keywords.get(mark) == Some(&Value::Bool(true))
}

/// A limit's number, and whether that number itself is refused.
fn bound(keywords: &Keywords, keyword: &str) -> Option<(Number, bool)> {
    let number = keywords.get(keyword)?.as_number()?.clone();
    Some((number, keyword.starts_with("exclusive") || is_marked_exclusive(keywords, keyword)))
}

fn keeps(case: &Case<'_>, limits: &[Limit], wide: &Keywords, (keyword, side): Limit) -> bool {
    let Some((limit, is_exclusive)) = bound(wide, keyword) else { return true };
    let known = match case.value {
        Some(Value::Number(number)) => Some(number.clone()),
        Some(Value::String(text)) => Some(text.chars().count().into()),
        // No count is below zero.
        _ => (limits != NUMBERS && side == Ordering::Greater).then(|| 0.into()),
    };
    let same_side = limits.iter().filter(|limit| limit.1 == side);
    let bounds = same_side.flat_map(|(keyword, _)| case.parts.iter().filter_map(|part| bound(part, keyword)));
    bounds.chain(known.map(|number| (number, false))).any(|(number, excluded)| match order(&number, &limit) {
        Some(Ordering::Equal) => excluded || !is_exclusive,
        order => order == Some(side),
    })
}

fn keeps_multiple(case: &Case<'_>, wide: &Keywords) -> bool {
    let Some(factor) = wide.get("multipleOf") else { return true };
    let divides = |multiple: &Value| match (multiple.as_i64(), factor.as_i64()) {
        (Some(multiple), Some(factor)) => multiple.checked_rem(factor) == Some(0),
        _ => multiple == factor,
    };
    let mut multiples = case.parts.iter().filter_map(|part| part.get("multipleOf")).chain(case.value);
    multiples.any(divides) || (case.kind == Kind::Integer && factor == 1)
}
