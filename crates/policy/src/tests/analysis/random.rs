//! Compares the analyzer with the evaluator on random policies and requests.

use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::{BUS, attachment};
use crate::analysis::{self, Answer, Budget, Code, Document, Finding, Space};
use crate::decide::{Consent, ControlLevel, Layers, decide};
use crate::tests::fixture::{NOW, policy, with_request};
use crate::tests::properties::{KINDS, PRINCIPALS, SplitMix, document, operator};
use crate::{DocumentKind, Policy, Request};

const CALLERS: [&str; 5] = ["user", "session", "other-user", "other-session", "events"];
const REQUESTS_PER_CASE: usize = 10;
/// Built-in keys, each with the index of its operators in `KINDS`, and operands.
const KEYS: [(&str, usize, &[&str]); 9] = [
    ("aws:PrincipalAccount", 0, &["111122223333", "4444*", "*6", "${aws:ResourceAccount}"]),
    ("aws:PrincipalOrgID", 0, &["o-a1b2c3d4e5", "o-*", "*0"]),
    ("aws:PrincipalArn", 5, &["arn:aws:iam::*:user/*", "arn:aws:iam::111122223333:*", "arn:*:*::4*:role/S???"]),
    ("aws:username", 0, &["Bob", "eve", "?v*"]),
    ("aws:PrincipalTag/stage", 0, &["prod", "p*", "test"]),
    ("aws:SourceAccount", 0, &["111122223333", "2*"]),
    ("aws:SourceIp", 4, KINDS[4].1),
    ("aws:CurrentTime", 2, KINDS[2].1),
    ("aws:EpochTime", 1, &["1795426200", "1795426201"]),
];

fn case_count(short: usize, long: usize) -> usize {
    if std::env::var("BASCULE_LONG").is_ok_and(|value| value == "1") { long } else { short }
}

fn random_text(rng: &mut SplitMix, principals: Option<&[&str]>) -> String {
    let mut document = document(rng, principals, 3, 4);
    for statement in document["Statement"].as_array_mut().unwrap() {
        for _ in 0..rng.below(3) {
            let (key, kind, operands) =
                if rng.one_in(3) { ("events:TargetArn", 0, KINDS[0].1) } else { *rng.pick(&KEYS) };
            let base = *rng.pick(KINDS[kind].0);
            let operator = operator(rng, base);
            statement["Condition"][operator][key] = rng.some(operands);
        }
        if principals.is_some() && statement["Effect"] == "Deny" && rng.one_in(4) {
            let listed = statement.as_object_mut().unwrap().remove("Principal").unwrap();
            statement["NotPrincipal"] = listed;
        }
    }
    document.to_string().replace("x:key", "events:detail-type").replace("x:one", "events:source")
}

/// Calls `then` with a request that this caller could make.
fn random_request<T>(rng: &mut SplitMix, caller: &str, then: impl FnOnce(&Request<'_>) -> T) -> T {
    let values = rng.pick(&KINDS).2;
    let mut context = json!({
        "events:detail-type": rng.pick(values),
        "events:source": rng.pick(&["orders", "Bob", "*"]),
        "events:TargetArn": rng.some(KINDS[0].2),
        "aws:SourceIp": rng.pick(&KINDS[4].2[..5]),
    });
    context.as_object_mut().unwrap().retain(|_, _| !rng.one_in(4));
    if caller == "events" {
        context["aws:SourceIp"] = Json::Array(Vec::new());
        context["aws:SourceAccount"] = json!("111122223333");
    }
    let now = NOW.plus(*rng.pick(&[0, 1, 1_000, 5_000]));
    with_request(caller, "events:PutEvents", BUS, &context, |request| then(&Request { now, ..*request }))
}

#[derive(Debug, Default)]
struct Counts {
    yes: usize,
    no: usize,
    undecided: usize,
}

impl Counts {
    fn add(&mut self, findings: &[Finding]) {
        match findings.iter().map(|finding| finding.undecided).min() {
            None => self.no += 1,
            Some(false) => self.yes += 1,
            Some(true) => self.undecided += 1,
        }
    }

    fn report(&self, question: &str) {
        let all = self.yes + self.no + self.undecided;
        eprintln!("{question}: {self:?} of {all}, {:.2}% undecided", 100.0 * self.undecided as f64 / all as f64);
        assert!(self.yes * 10 > all && self.no * 10 > all && self.undecided * 8 < all);
    }
}

#[test]
fn who_can_agrees_with_the_evaluator() {
    let (mut rng, mut counts) = (SplitMix::of("policy::analysis::who_can"), Counts::default());
    let scope = attachment(DocumentKind::Resource).scope;
    for _ in 0..case_count(1_000, 100_000) {
        let caller = *rng.pick(&CALLERS);
        let mut texts = Vec::new();
        let mut layer = |kind: DocumentKind, one_in| -> Vec<Arc<Policy>> {
            let text = rng.one_in(one_in).then(|| random_text(&mut rng, kind.names_principals().then_some(PRINCIPALS)));
            texts.push(format!("{kind}: {}", text.as_deref().unwrap_or_default()));
            text.iter().map(|text| policy(kind, "p", text)).collect()
        };
        let (resource, identity) = (layer(DocumentKind::Resource, 1), layer(DocumentKind::Identity, 1));
        let (boundary, session) = (layer(DocumentKind::Boundary, 4), layer(DocumentKind::Session, 5));
        let scps: Vec<ControlLevel> = layer(DocumentKind::Scp, 4).into_iter().map(|one| vec![one].into()).collect();
        let layers = Layers {
            scps: &scps,
            rcps: &[],
            resource: &resource,
            consent: if rng.one_in(4) { Consent::Explicit } else { Consent::Either },
            identity: &identity,
            boundary: boundary.first().map(|policy| &**policy),
            session: (!session.is_empty()).then_some(session.as_slice()),
        };
        let space = with_request(caller, "events:PutEvents", BUS, &json!({}), |request| Space::around(request, &scope));
        let answer = analysis::find_allowed(space, &layers, &mut Budget::default());
        if let Answer::Yes(example) = &answer {
            assert!(example.with_request(|request| decide(request, &layers).is_allowed()), "{example} {texts:?}");
        }
        for _ in 0..REQUESTS_PER_CASE {
            random_request(&mut rng, caller, |request| {
                assert!(
                    !(answer.is_no() && decide(request, &layers).is_allowed()),
                    "{request:?}\n{}",
                    texts.join("\n")
                );
            });
        }
        counts.add(Finding::of(Code::Allowed, "", answer).as_slice());
    }
    counts.report("who can");
}

#[test]
fn public_access_and_changes_agree_with_the_evaluator() {
    let (mut rng, kind) = (SplitMix::of("policy::analysis::documents"), DocumentKind::Resource);
    let (mut public_counts, mut change_counts) = (Counts::default(), Counts::default());
    let identity =
        [policy(DocumentKind::Identity, "all", r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#)];
    for _ in 0..case_count(100, 10_000) {
        let texts = [(); 2].map(|()| random_text(&mut rng, Some(PRINCIPALS)));
        let policies = texts.each_ref().map(|text| [policy(kind, "p", text)]);
        let [old, new] = texts.each_ref().map(|text| Document::parse(kind, text).unwrap());
        let allows = |version: usize, request: &Request<'_>| {
            let layers = Layers {
                resource: &policies[version],
                identity: &identity,
                consent: Consent::Explicit,
                ..Layers::default()
            };
            decide(request, &layers).is_allowed()
        };
        let public = analysis::public_access(&new, &attachment(kind), &mut Budget::default());
        let mut added = analysis::compare(Some(&old), &new, &attachment(kind), &mut Budget::default());
        added.retain(|finding| finding.code == Code::NewAccess);
        for example in public.iter().chain(&added).flat_map(|finding| &finding.examples) {
            assert!(example.with_request(|request| allows(1, request)), "{example}\n{}", texts[1]);
        }
        let covers_puts =
            added.iter().any(|one| one.message.contains("PutEvents") || one.message.contains("allows more"));
        for caller in CALLERS.repeat(REQUESTS_PER_CASE / CALLERS.len()) {
            random_request(&mut rng, caller, |request| {
                let is_unnamed = caller.starts_with("other") && !texts[1].contains("444455556666");
                if allows(1, request) {
                    assert!(public.is_some() || !is_unnamed, "{request:?}\n{}", texts[1]);
                    assert!(covers_puts || allows(0, request), "{request:?}\n{}", texts.join("\n"));
                }
            });
        }
        public_counts.add(public.as_slice());
        change_counts.add(&added);
    }
    public_counts.report("public access");
    change_counts.report("new access");
}
