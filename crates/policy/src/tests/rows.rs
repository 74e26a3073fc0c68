//! Table tests for conditions, statements and layers, plus injected faults that the tables must detect.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::fixture::{policy, table, with_request};
use crate::decide::{Consent, ControlLevel, Layers, decide};
use crate::decision::{Decision, Denial, Grant, Layer, StatementRef};
use crate::kind::DocumentKind;
use crate::operator;
use crate::policy::Policy;

const BUS: &str = "arn:aws:events:us-east-1:111122223333:event-bus/orders";

/// Evaluates a statement as both `Allow` and `Deny`, which distinguishes an indeterminate result from true and false.
fn verdict(caller: &str, version: &str, statement: &Json, context: &Json, action: &str, arn: &str) -> &'static str {
    let of = |effect: &str| {
        let mut statement = statement.clone();
        statement["Effect"] = json!(effect);
        let mut document = json!({"Statement": [statement]});
        if !version.is_empty() {
            document["Version"] = json!(version);
        }
        policy(DocumentKind::Identity, "p", &document.to_string())
    };
    let all = policy(DocumentKind::Identity, "all", r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#);
    with_request(if caller == "root" { "user" } else { caller }, action, arn, context, |request| {
        let mut request = *request;
        request.principal = super::fixture::principal(caller);
        // The root user needs no allow, so only the `Deny` result is meaningful for it.
        let denied = !decide(&request, &Layers { identity: &[all, of("Deny")], ..Layers::default() }).is_allowed();
        let allowed = decide(&request, &Layers { identity: &[of("Allow")], ..Layers::default() }).is_allowed();
        match (allowed || caller == "root" && denied, denied) {
            (true, true) => "yes",
            (false, false) => "no",
            (false, true) => "unclear",
            (true, false) => "contradiction",
        }
    })
}

fn holds(caller: &str, condition: &Json, context: &Json) -> &'static str {
    let statement = json!({"Action": "events:PutEvents", "Resource": "*", "Condition": condition});
    verdict(caller, "2012-10-17", &statement, context, "events:PutEvents", BUS)
}

struct Row<'t> {
    page: &'t str,
    caller: &'t str,
    condition: Json,
    context: Json,
    expected: &'t str,
}

fn condition_rows() -> Vec<Row<'static>> {
    let rows = table(include_str!("conditions.tsv"), 5).into_iter().map(|cells| Row {
        page: cells[0],
        caller: cells[1],
        condition: serde_json::from_str(cells[2]).unwrap(),
        context: serde_json::from_str(cells[3]).unwrap(),
        expected: cells[4],
    });
    rows.collect()
}

#[test]
fn conditions_hold_as_documented() {
    let rows = condition_rows();
    let mut wrong = Vec::new();
    for Row { page, caller, condition, context, expected } in &rows {
        let found = holds(caller, condition, context);
        if found != *expected {
            wrong.push(format!("{page}: {condition} on {context} for {caller}: {found}, expected {expected}"));
        }
    }
    assert!(rows.len() >= 250, "{} rows", rows.len());
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn every_operator_has_passing_and_failing_cases() {
    let mut seen = BTreeSet::new();
    for row in condition_rows() {
        let operators: Vec<&String> = row.condition.as_object().unwrap().keys().collect();
        if let [only] = &*operators {
            seen.insert(((*only).clone(), row.expected));
        }
    }
    for (name, _) in operator::names() {
        for expected in ["yes", "no"] {
            assert!(seen.contains(&(name.to_owned(), expected)), "{name} is never {expected}");
        }
    }
    for start in ["ForAllValues:", "ForAnyValue:"] {
        assert!(seen.iter().filter(|(name, _)| name.starts_with(start)).count() >= 6, "{start}");
    }
    assert!(seen.iter().filter(|(name, _)| name.ends_with("IfExists")).count() >= 10);
}

/// Injected faults that replace each operator with a similar one.
const OPERATOR_SWAPS: [(&str, &str); 21] = [
    ("StringEquals", "StringNotEquals"),
    ("StringNotEquals", "StringNotEqualsIgnoreCase"),
    ("StringEquals", "StringLike"),
    ("StringEqualsIgnoreCase", "StringEquals"),
    ("StringNotLike", "StringNotEquals"),
    ("StringLike", "StringEquals"),
    ("StringEquals", "StringEqualsIfExists"),
    ("StringNotEquals", "ForAnyValue:StringNotEquals"),
    ("NumericLessThan", "NumericLessThanEquals"),
    ("NumericGreaterThan", "NumericGreaterThanEquals"),
    ("NumericNotEquals", "NumericEquals"),
    ("DateLessThanEquals", "DateLessThan"),
    ("DateGreaterThanEquals", "DateGreaterThan"),
    ("ArnLike", "StringLike"),
    ("ArnEquals", "StringEquals"),
    ("ArnNotLike", "StringNotLike"),
    ("NotIpAddress", "IpAddress"),
    ("ForAllValues:StringLike", "ForAnyValue:StringLike"),
    ("ForAnyValue:StringEquals", "ForAllValues:StringEquals"),
    ("ForAllValues:StringEquals", "StringEquals"),
    ("StringLikeIfExists", "StringLike"),
];

#[test]
fn injected_operator_fault_is_detected() {
    let rows = condition_rows();
    for (right, planted) in OPERATOR_SWAPS {
        let noticed = rows.iter().any(|row| {
            let Some(keys) = row.condition.get(right).filter(|_| row.condition.get(planted).is_none()) else {
                return false;
            };
            let mut condition = row.condition.clone();
            condition.as_object_mut().unwrap().remove(right);
            condition[planted] = keys.clone();
            holds(row.caller, &condition, &row.context) != row.expected
        });
        assert!(noticed, "no row tells {right} from {planted}");
    }
}

#[test]
fn statements_apply_as_documented() {
    let rows = table(include_str!("statements.tsv"), 7);
    let mut wrong = Vec::new();
    for cells in &rows {
        let mut statement: Json = serde_json::from_str(cells[3]).unwrap();
        for (plain, value) in [("Action", "events:PutEvents"), ("Resource", "*")] {
            if statement.get(plain).is_none() && statement.get(format!("Not{plain}")).is_none() {
                // Fill in a default unless the row sets this element.
                statement[plain] = json!(value);
            }
        }
        let found = verdict(cells[1], cells[2], &statement, &json!({}), cells[4], cells[5]);
        if found != cells[6] {
            wrong.push(format!(
                "{}: {statement} on {} {}: {found}, expected {}",
                cells[0], cells[4], cells[5], cells[6]
            ));
        }
    }
    assert!(rows.len() >= 50, "{} rows", rows.len());
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

/// The policies of a row, by layer.
#[derive(Default)]
struct OwnedLayers {
    scps: Vec<ControlLevel>,
    rcps: Vec<ControlLevel>,
    resource: Vec<Arc<Policy>>,
    consent: Consent,
    identity: Vec<Arc<Policy>>,
    boundary: Option<Arc<Policy>>,
    session: Option<Vec<Arc<Policy>>>,
}

impl OwnedLayers {
    fn of(layers: &Json) -> Self {
        let one = |kind, name: &str| layers.get(name).map(|short| policy(kind, name, &long(short)));
        let levels = |kind, name: &str| {
            let levels = layers.get(name).and_then(Json::as_array).into_iter().flatten();
            let level = |short: &Json| {
                if short == &json!([]) { ControlLevel::default() } else { Box::new([policy(kind, name, &long(short))]) }
            };
            levels.map(level).collect()
        };
        let trust = one(DocumentKind::Trust, "trust");
        Self {
            scps: levels(DocumentKind::Scp, "scps"),
            rcps: levels(DocumentKind::Rcp, "rcps"),
            consent: if trust.is_some() { Consent::Explicit } else { Consent::Either },
            resource: one(DocumentKind::Resource, "resource_policy").or(trust).into_iter().collect(),
            identity: one(DocumentKind::Identity, "identity").into_iter().collect(),
            boundary: one(DocumentKind::Boundary, "boundary"),
            session: one(DocumentKind::Session, "session").map(|policy| vec![policy]),
        }
    }

    fn layers(&self) -> Layers<'_> {
        Layers {
            scps: &self.scps,
            rcps: &self.rcps,
            resource: &self.resource,
            consent: self.consent,
            identity: &self.identity,
            boundary: self.boundary.as_deref(),
            session: self.session.as_deref(),
        }
    }
}

/// Expands shorthand statements: effect, principal (or `{"Not": …}`), action, resource, condition.
fn long(short: &Json) -> String {
    let statement = |short: &Json| {
        let mut statement = json!({"Effect": short[0], "Action": short[2]});
        let mut put = |name: &str, value: &Json| {
            if !value.is_null() {
                statement[name] = value.clone();
            }
        };
        match short[1].get("Not") {
            Some(spared) => put("NotPrincipal", spared),
            None => put("Principal", &short[1]),
        }
        put("Resource", &short[3]);
        put("Condition", &short[4]);
        statement
    };
    let statements: Vec<Json> = short.as_array().unwrap().iter().map(statement).collect();
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// Formats a decision in the tables' notation.
fn word(decision: &Decision<'_>) -> String {
    let layer = |layer: &Layer| match layer {
        Layer::Scp => "scp",
        Layer::Rcp => "rcp",
        Layer::Resource => "resource",
        Layer::Identity => "identity",
        Layer::Boundary => "boundary",
        Layer::Session => "session",
    };
    let source = |source: &StatementRef<'_>| format!("{} {}", layer(&source.layer), source.statement);
    match decision {
        Decision::Allowed(Grant { identity: Some(_), resource: Some(_) }) => "allow both".to_owned(),
        Decision::Allowed(Grant { identity: Some(_), resource: None }) => "allow identity".to_owned(),
        Decision::Allowed(Grant { identity: None, resource: Some(_) }) => "allow resource".to_owned(),
        Decision::Allowed(Grant { identity: None, resource: None }) => "allow root".to_owned(),
        Decision::Denied(Denial::Explicit(from)) => format!("explicit {}", source(from)),
        Decision::Denied(Denial::Indeterminate(from)) => format!("unclear {}", source(from)),
        Decision::Denied(Denial::Unusable { layer: at, .. }) => format!("unusable {}", layer(at)),
        Decision::Denied(Denial::Implicit { layer: at, level: Some(level) }) => {
            format!("implicit {} {level}", layer(at))
        }
        Decision::Denied(Denial::Implicit { layer: at, level: None }) => format!("implicit {}", layer(at)),
    }
}

type Change = fn(&mut OwnedLayers);

fn layer_rows() -> Vec<Json> {
    include_str!("layers.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns a row's decision after `change` has modified its layers.
fn decided(row: &Json, change: impl Fn(&mut OwnedLayers)) -> String {
    let text = |name: &str| row[name].as_str().unwrap();
    let mut owned = OwnedLayers::of(&row["layers"]);
    change(&mut owned);
    let context = row.get("context").cloned().unwrap_or_else(|| json!({}));
    with_request(text("caller"), text("action"), text("resource"), &context, |request| {
        word(&decide(request, &owned.layers()))
    })
}

#[test]
fn layers_decide_as_documented() {
    let rows = layer_rows();
    let mut wrong = Vec::new();
    for row in &rows {
        let found = decided(row, |_| {});
        if found != row["expect"].as_str().unwrap() {
            wrong.push(format!("{}: {}: {found}, expected {}", row["page"], row["case"], row["expect"]));
        }
    }
    assert!(rows.len() >= 110, "{} rows", rows.len());
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn injected_layer_fault_is_detected() {
    let rows = layer_rows();
    let planted: [(&str, Change); 10] = [
        ("no service control policies", |owned| owned.scps.clear()),
        ("only the last level of them", |owned| drop(owned.scps.drain(..owned.scps.len().saturating_sub(1)))),
        ("no resource control policies", |owned| owned.rcps.clear()),
        ("no resource policies", |owned| owned.resource.clear()),
        ("no identity policies", |owned| owned.identity.clear()),
        ("no boundary", |owned| owned.boundary = None),
        ("no session policies", |owned| owned.session = None),
        ("a session policy that is empty", |owned| owned.session = owned.session.as_ref().map(|_| Vec::new())),
        ("no consent of roles", |owned| owned.consent = Consent::Either),
        ("consent of everything", |owned| owned.consent = Consent::Explicit),
    ];
    for (fault, change) in planted {
        let noticed = rows.iter().filter(|row| decided(row, change) != row["expect"].as_str().unwrap()).count();
        assert!(noticed >= 1, "no row notices: {fault}");
    }
}
