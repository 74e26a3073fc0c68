//! Evaluates a statement's conditions against a request.
//!
//! Sources: `reference_policies_elements_condition_operators`, `reference_policies_condition-single-vs-multi-valued-context-keys`.

use std::cmp::Ordering;
use std::net::IpAddr;

use crate::address::CidrBlock;
use crate::arn::{self, ArnPattern};
use crate::binary;
use crate::datetime::PolicyTime;
use crate::decimal::Decimal;
use crate::key::ConditionKey;
use crate::meter::MeteredRequest;
use crate::piece::Case;
use crate::request::{KeyLookup, Request, Value};
use crate::template::{PolicyTemplate, TemplateMatch};
use crate::truth::{self, Truth};

/// A single condition: one operator applied to one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    pub operator: Operator,
    pub key: ConditionKey,
    pub operands: Operands,
}

/// A parsed condition operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operator {
    pub set: SetOperator,
    pub test: ComparisonKind,
    pub negated: bool,
    pub if_exists: bool,
}

/// How many of a request's values must pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOperator {
    /// No set operator: the key must have a single value.
    Single,
    /// `ForAllValues:`
    All,
    /// `ForAnyValue:`
    Any,
}

/// The kind of comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComparisonKind {
    Text,
    TextIgnoringCase,
    TextLike,
    Number(Relation),
    Date(Relation),
    Bool,
    Binary,
    Address,
    Arn,
    Null,
}

/// The required ordering of the request's value relative to the policy's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A policy's values, at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operands {
    Texts(Box<[PolicyTemplate]>),
    Numbers(Box<[Box<str>]>),
    Dates(Box<[PolicyTime]>),
    Bytes(Box<[Box<[u8]>]>),
    Blocks(Box<[CidrBlock]>),
    Arns(Box<[ArnPattern]>),
    Nulls(Box<[bool]>),
}

impl Operands {
    /// Returns the cost of comparing all operands with `text`. Templates meter their own work.
    fn steps(&self, text: &str) -> usize {
        match self {
            Self::Texts(_) | Self::Nulls(_) => 1,
            Self::Arns(_) => 1 + text.len(),
            Self::Numbers(numbers) => 2 * (text.len() + numbers.iter().map(|own| own.len()).sum::<usize>()),
            Self::Dates(dates) => text.len() + dates.len(),
            Self::Bytes(bytes) => text.len() + bytes.len(),
            Self::Blocks(blocks) => text.len() + blocks.len(),
        }
    }
}

impl Relation {
    fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

impl Condition {
    /// Evaluates the condition for `request`.
    pub fn evaluate(&self, request: &MeteredRequest<'_, '_>) -> Truth {
        let found = self.key.find(request);
        if !request.charge_lookup() || !request.charge(found.count()) {
            return Truth::Indeterminate;
        }
        if matches!(found, KeyLookup::Ambiguous) {
            return Truth::Indeterminate;
        }
        if let Operands::Nulls(wanted) = &self.operands {
            let null = is_null(found);
            return Truth::of(wanted.contains(&null));
        }
        let missing = match self.operator.set {
            SetOperator::Single => matches!(found, KeyLookup::Missing),
            SetOperator::All | SetOperator::Any => is_null(found),
        };
        if missing {
            return Truth::of(self.operator.if_exists || self.result_if_missing());
        }
        match self.operator.set {
            // Several values without a set operator cannot be evaluated.
            SetOperator::Single => found.only().map_or(Truth::Indeterminate, |value| self.passes(value, request)),
            SetOperator::All => truth::all(found.iter().map(|value| self.passes(value, request))),
            SetOperator::Any => truth::any(found.iter().map(|value| self.passes(value, request))),
        }
    }

    /// Returns whether `request` has no value for the condition's key.
    pub fn is_missing(&self, request: &Request<'_>) -> bool {
        is_null(self.key.find(request))
    }

    /// Returns the result for a missing key: true only for a negated operator. Set operators treat it as an empty set.
    fn result_if_missing(&self) -> bool {
        match self.operator.set {
            SetOperator::Single => self.operator.negated,
            SetOperator::All => true,
            SetOperator::Any => false,
        }
    }

    /// The condition passes if any of the policy's values matches. With a negated operator, it passes if none does.
    fn passes(&self, value: Value<'_>, request: &MeteredRequest<'_, '_>) -> Truth {
        let matches = self.matches(value, request);
        if self.operator.negated { matches.not() } else { matches }
    }

    fn matches(&self, value: Value<'_>, request: &MeteredRequest<'_, '_>) -> Truth {
        let scratch;
        let text = match value {
            Value::Text(text) => text,
            // The string form of any non-string value fits in the scratch buffer.
            other => {
                scratch = other.formatted();
                scratch.text()
            }
        };
        if !request.charge(self.operands.steps(text)) {
            return Truth::Indeterminate;
        }
        match (&self.operands, self.operator.test) {
            (Operands::Texts(texts), ComparisonKind::Bool) => matches_bool(texts, text, request),
            (Operands::Texts(texts), ComparisonKind::TextIgnoringCase) => {
                truth::any(texts.iter().map(|own| matched(own.equals_folded(text, request))))
            }
            (Operands::Texts(texts), _) => {
                truth::any(texts.iter().map(|own| matched(own.matches(text, Case::Sensitive, request))))
            }
            (Operands::Arns(_), _) if !arn::is_arn(text) => Truth::Indeterminate,
            (Operands::Arns(arns), _) => truth::any(arns.iter().map(|own| matched(own.matches(text, request)))),
            (Operands::Numbers(numbers), ComparisonKind::Number(relation)) => matches_number(numbers, relation, text),
            (Operands::Dates(dates), ComparisonKind::Date(relation)) => matches_date(dates, relation, value),
            (Operands::Bytes(bytes), _) => matches_bytes(bytes, value),
            (Operands::Blocks(blocks), _) => matches_address(blocks, value),
            // The parser never produces other combinations.
            (Operands::Numbers(_) | Operands::Dates(_) | Operands::Nulls(_), _) => Truth::Indeterminate,
        }
    }
}

/// A variable without a value matches nothing, so a negated condition is true (`reference_policies_variables`, policy
/// variables with no value).
const fn matched(fit: TemplateMatch) -> Truth {
    match fit {
        TemplateMatch::Yes => Truth::Yes,
        TemplateMatch::No | TemplateMatch::Unresolved => Truth::No,
        TemplateMatch::Indeterminate => Truth::Indeterminate,
    }
}

/// Returns whether there are no values or only empty strings
/// (`reference_policies_condition-single-vs-multi-valued-context-keys`).
fn is_null(found: KeyLookup<'_>) -> bool {
    match found {
        KeyLookup::Ambiguous => false,
        other => other.iter().all(|value| value == Value::Text("")),
    }
}

fn matches_bool(texts: &[PolicyTemplate], text: &str, request: &MeteredRequest<'_, '_>) -> Truth {
    if !text.eq_ignore_ascii_case("true") && !text.eq_ignore_ascii_case("false") {
        return Truth::Indeterminate;
    }
    truth::any(texts.iter().map(|own| matched(own.matches(text, Case::Ignored, request))))
}

fn matches_number(numbers: &[Box<str>], relation: Relation, text: &str) -> Truth {
    let Some(value) = Decimal::read(text) else { return Truth::Indeterminate };
    let holds = |own: &str| Decimal::read(own).is_some_and(|own| relation.holds(value.compare(&own)));
    Truth::of(numbers.iter().any(|own| holds(own)))
}

fn matches_date(dates: &[PolicyTime], relation: Relation, value: Value<'_>) -> Truth {
    let moment = match value {
        Value::Time(time) => Some(PolicyTime::of(time)),
        Value::Epoch(time) => i64::try_from(time.0 / 1000).ok().map(PolicyTime::of_seconds),
        Value::Number(seconds) => Some(PolicyTime::of_seconds(seconds)),
        Value::Text(text) => PolicyTime::read(text),
        _ => None,
    };
    moment.map_or(Truth::Indeterminate, |moment| Truth::of(dates.iter().any(|own| relation.holds(moment.cmp(own)))))
}

fn matches_bytes(bytes: &[Box<[u8]>], value: Value<'_>) -> Truth {
    match value {
        Value::Bytes(value) => Truth::of(bytes.iter().any(|own| **own == *value)),
        // A string value in the request is also base64.
        Value::Text(text) => binary::decode(text)
            .map_or(Truth::Indeterminate, |value| Truth::of(bytes.iter().any(|own| **own == *value))),
        _ => Truth::Indeterminate,
    }
}

fn matches_address(blocks: &[CidrBlock], value: Value<'_>) -> Truth {
    let address = match value {
        Value::Address(address) => Some(address),
        Value::Text(text) => text.parse::<IpAddr>().ok(),
        _ => None,
    };
    address.map_or(Truth::Indeterminate, |address| Truth::of(blocks.iter().any(|own| own.contains(address))))
}
