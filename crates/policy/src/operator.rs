//! Names of condition operators: `reference_policies_elements_condition_operators`.

use crate::condition::{ComparisonKind, Operator, Relation, SetOperator};

/// Each operator's name, comparison kind, and whether it is negated.
const OPERATORS: [(&str, ComparisonKind, bool); 27] = [
    ("StringEquals", ComparisonKind::Text, false),
    ("StringNotEquals", ComparisonKind::Text, true),
    ("StringEqualsIgnoreCase", ComparisonKind::TextIgnoringCase, false),
    ("StringNotEqualsIgnoreCase", ComparisonKind::TextIgnoringCase, true),
    ("StringLike", ComparisonKind::TextLike, false),
    ("StringNotLike", ComparisonKind::TextLike, true),
    ("NumericEquals", ComparisonKind::Number(Relation::Equal), false),
    ("NumericNotEquals", ComparisonKind::Number(Relation::Equal), true),
    ("NumericLessThan", ComparisonKind::Number(Relation::Less), false),
    ("NumericLessThanEquals", ComparisonKind::Number(Relation::LessOrEqual), false),
    ("NumericGreaterThan", ComparisonKind::Number(Relation::Greater), false),
    ("NumericGreaterThanEquals", ComparisonKind::Number(Relation::GreaterOrEqual), false),
    ("DateEquals", ComparisonKind::Date(Relation::Equal), false),
    ("DateNotEquals", ComparisonKind::Date(Relation::Equal), true),
    ("DateLessThan", ComparisonKind::Date(Relation::Less), false),
    ("DateLessThanEquals", ComparisonKind::Date(Relation::LessOrEqual), false),
    ("DateGreaterThan", ComparisonKind::Date(Relation::Greater), false),
    ("DateGreaterThanEquals", ComparisonKind::Date(Relation::GreaterOrEqual), false),
    ("Bool", ComparisonKind::Bool, false),
    ("BinaryEquals", ComparisonKind::Binary, false),
    ("IpAddress", ComparisonKind::Address, false),
    ("NotIpAddress", ComparisonKind::Address, true),
    // Equals and Like are the same for ARNs.
    ("ArnEquals", ComparisonKind::Arn, false),
    ("ArnLike", ComparisonKind::Arn, false),
    ("ArnNotEquals", ComparisonKind::Arn, true),
    ("ArnNotLike", ComparisonKind::Arn, true),
    ("Null", ComparisonKind::Null, false),
];

/// Describes the valid operators in error messages.
pub const KNOWN: &str = "the condition operators of IAM (all except `Null` allow the prefix `ForAllValues:` or `ForAnyValue:` and the \
     suffix `IfExists`)";

/// Reads an operator's name.
pub fn read(name: &str) -> Option<Operator> {
    let (set, rest) = match name.split_once(':') {
        None => (SetOperator::Single, name),
        Some(("ForAllValues", rest)) => (SetOperator::All, rest),
        Some(("ForAnyValue", rest)) => (SetOperator::Any, rest),
        Some(_) => return None,
    };
    let (base, if_exists) = rest.strip_suffix("IfExists").map_or((rest, false), |base| (base, true));
    let (_, test, negated) = OPERATORS.iter().find(|(known, ..)| *known == base)?;
    let operator = Operator { set, test: *test, negated: *negated, if_exists };
    // `Null` already tests for the key's presence, so it allows neither a set prefix nor `IfExists`.
    (*test != ComparisonKind::Null || set == SetOperator::Single && !if_exists).then_some(operator)
}

/// Returns each base operator name and whether it is negated.
#[cfg(test)]
pub fn names() -> impl Iterator<Item = (&'static str, bool)> {
    OPERATORS.iter().map(|(name, _, negated)| (*name, *negated))
}
