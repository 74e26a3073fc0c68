//! Tests who a policy admits from another region, and that the analyzer agrees with the evaluator about it.

use serde_json::{Value as Json, json};

use super::analysis::{BUS, attachment, check, deny, when};
use super::fixture::{HOME, policy, with_request};
use super::properties::{SplitMix, operator};
use crate::DocumentKind::Resource;
use crate::analysis::{self, Budget, Code, Document};
use crate::{Layers, Request, decide};

const FAR: &str = "eu-west-1:111122223333";
const ROOT: &str = "arn:aws:iam:eu-west-1:111122223333:root";
const ROLE: &str = "arn:aws:iam:eu-west-1:111122223333:role/service/Orders";
const REGION: &str = "bascule:SourceRegion";

fn named(principal: &str) -> Json {
    json!({"Principal": {"AWS": principal}})
}

/// Unless they say otherwise, the statements allow everyone to put events.
fn text(statements: &Json) -> String {
    let complete = |given: &Json| {
        let mut statement = json!({"Effect": "Allow", "Action": "events:PutEvents", "Resource": "*"});
        if given.get("NotPrincipal").is_none() {
            statement["Principal"] = json!("*");
        }
        statement.as_object_mut().unwrap().extend(given.as_object().unwrap().clone());
        statement
    };
    let statements: Vec<Json> = statements.as_array().unwrap().iter().map(complete).collect();
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// Whether the policy by itself lets the request through.
fn admits(text: &str, request: &Request<'_>) -> bool {
    let identity = [policy(
        crate::DocumentKind::Identity,
        "all",
        r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
    )];
    let resource = [policy(Resource, "p", text)];
    let consent = crate::decide::Consent::Explicit;
    decide(request, &Layers { resource: &resource, identity: &identity, consent, ..Layers::default() }).is_allowed()
}

/// Each caller's rule is in its own account.
fn is_admitted(text: &str, caller: &str) -> bool {
    let context = match caller {
        "regional" => json!({"aws:SourceArn": "arn:aws:events:eu-west-1:111122223333:rule/r"}),
        "other-regional" => json!({"aws:SourceArn": "arn:aws:events:ap-south-1:777788889999:rule/r"}),
        _ => json!({"aws:SourceArn": "arn:aws:events:us-east-1:111122223333:rule/r", "aws:SourceAccount": HOME}),
    };
    with_request(caller, "events:PutEvents", BUS, &context, |request| admits(text, request))
}

#[test]
fn equal_names_in_two_regions_are_different_principals() {
    let (nobody, local, far, both) = ([false, false], [true, false], [false, true], [true, true]);
    let except = |principal: &str| deny(json!({"NotPrincipal": {"AWS": principal}}));
    // Whether the role `Orders` is admitted in this region, and whether it is in eu-west-1.
    for (statements, expected) in [
        (json!([named(ROOT)]), far),
        (json!([named(FAR)]), far),
        (json!([named(ROLE)]), far),
        (json!([named("arn:aws:iam:eu-west-1:111122223333:role/Orders")]), nobody),
        (json!([named("ap-south-1:111122223333")]), nobody),
        (json!([named(HOME)]), local),
        (json!([named("arn:aws:iam::111122223333:role/service/Orders")]), local),
        (json!([{"Principal": {"Service": "events.amazonaws.com"}}]), nobody),
        (json!([{}]), local),
        (json!([when("StringEquals", "aws:PrincipalOrgID", "o-a1b2c3d4e5")]), local),
        (json!([when("StringLike", "aws:PrincipalOrgPaths", "*/r-ab12/*")]), local),
        (json!([when("StringLike", "aws:PrincipalAccount", "*3333")]), local),
        (json!([when("ArnLike", "aws:PrincipalArn", "arn:aws:iam:*:111122223333:*")]), local),
        (json!([when("ArnLike", "aws:SourceArn", "arn:aws:events:*:111122223333:rule/*")]), local),
        (json!([when("StringNotEquals", "aws:PrincipalAccount", "ap-south-1:111122223333")]), local),
        (json!([when("StringEquals", REGION, "eu-west-1")]), far),
        (json!([when("StringEquals", REGION, "ap-south-1")]), nobody),
        (json!([when("StringEqualsIfExists", REGION, "eu-west-1")]), both),
        (json!([when("StringEquals", "aws:PrincipalAccount", FAR)]), far),
        (json!([when("StringEquals", "aws:SourceAccount", FAR)]), far),
        (json!([when("StringEquals", "aws:SourceOrgID", "eu-west-1:o-a1b2c3d4e5")]), far),
        (json!([when("StringLike", "aws:PrincipalOrgPaths", "eu-west-1:o-a1b2c3d4e5/*")]), far),
        (json!([when("ArnLike", "aws:PrincipalArn", "arn:aws:iam:eu-west-1:*:role/*")]), far),
        (json!([when("StringEquals", "aws:PrincipalArn", ROLE)]), far),
        (json!([{}, named(ROOT), deny(named(HOME))]), far),
        (json!([{}, named(ROOT), deny(named(ROLE))]), local),
        (json!([{}, named(ROOT), deny(json!({}))]), nobody),
        (
            json!([{}, named(ROOT), deny(when("StringNotEquals", "aws:PrincipalAccount", "${aws:ResourceAccount}"))]),
            local,
        ),
        (json!([{}, named(ROOT), deny(when("Null", REGION, "false"))]), local),
        (json!([{}, named(ROOT), except(ROLE)]), far),
        (json!([{}, named(ROOT), except(HOME)]), nobody),
    ] {
        let text = text(&statements);
        assert_eq!(["session", "regional"].map(|caller| is_admitted(&text, caller)), expected, "{statements}");
    }
}

#[test]
fn access_from_another_region_is_classified() {
    let (region, public) = ("OTHER_REGION", "PUBLIC_ACCESS OTHER_REGION");
    let rule = json!({"ArnLike": {"aws:SourceArn": "arn:aws:events:*:777788889999:rule/*"}, "StringEquals": {REGION: "eu-west-1"}});
    check(
        Resource,
        &[
            (json!([named(ROOT)]), region),
            (json!([named(ROLE), named("ap-south-1:111122223333")]), "OTHER_REGION OTHER_REGION"),
            (json!([named(ROOT), named("444455556666")]), "OUTSIDE_ORGANIZATION OTHER_REGION"),
            (json!([when("StringEquals", "aws:PrincipalOrgID", "eu-west-1:o-a1b2c3d4e5")]), region),
            (json!([when("StringEquals", "aws:SourceAccount", FAR)]), region),
            (json!([{"Condition": rule}]), region),
            (json!([when("StringEquals", REGION, "eu-west-1")]), public),
            (json!([when("StringLike", "aws:PrincipalAccount", "eu-west-1:1111*")]), public),
            (json!([when("ArnLike", "aws:PrincipalArn", "arn:aws:iam:eu-west-1:*:role/x")]), public),
            (json!([named(ROLE), deny(named(ROOT))]), "ALWAYS_DENIED"),
            (json!([{"Principal": {"AWS": ROOT}, "Action": "events:PutRule"}]), "NEVER_APPLIES"),
            (
                json!([{"Principal": {"AWS": ROOT}, "Condition": {"StringEquals": {"aws:SourceAccount": HOME}}}]),
                "NEVER_APPLIES",
            ),
        ],
    );
}

fn random_text(rng: &mut SplitMix) -> String {
    const PRINCIPALS: [&str; 6] = ["*", "*", HOME, ROOT, ROLE, "ap-south-1:111122223333"];
    const KEYS: [(&str, &[&str]); 6] = [
        (REGION, &["eu-west-1", "ap-*", "*1"]),
        ("aws:PrincipalAccount", &[FAR, HOME, "ap-south-1:*", "*3", "*:7*"]),
        ("aws:SourceAccount", &[FAR, "*-1:1*"]),
        ("aws:PrincipalOrgID", &["eu-west-1:o-a1b2c3d4e5", "o-*", "*0"]),
        ("aws:PrincipalArn", &[ROLE, "arn:aws:iam:ap-south-1:*", "*/Ship"]),
        ("aws:SourceArn", &["*:111122223333:*", "*:ap-*"]),
    ];
    let mut statements = Vec::new();
    for _ in 0..=rng.below(2) {
        let mut statement = json!({"Principal": {"AWS": rng.some(&PRINCIPALS)}});
        for _ in 0..rng.below(3) {
            let (key, operands) = *rng.pick(&KEYS);
            let base = *rng.pick(&["StringLike", "StringLike", "StringNotLike", "StringEquals"]);
            let operator = operator(rng, base);
            statement["Condition"][operator][key] = rng.some(operands);
        }
        statements.push(if rng.one_in(4) { deny(statement) } else { statement });
    }
    text(&Json::Array(statements))
}

#[test]
fn the_analyzer_finds_every_sender_that_the_evaluator_admits() {
    let (mut rng, attachment) = (SplitMix::of("policy::regional"), attachment(Resource));
    let (mut admitted, mut unnamed) = (0, 0);
    for _ in 0..200 {
        let texts = [(); 2].map(|()| random_text(&mut rng));
        let [old, new] = texts.each_ref().map(|text| Document::parse(Resource, text).unwrap());
        let regions = analysis::other_regions(&new, &attachment, &mut Budget::default());
        let public = analysis::public_access(&new, &attachment, &mut Budget::default());
        let added = analysis::compare(Some(&old), &new, &attachment, &mut Budget::default());
        for example in regions.iter().chain(&public).flat_map(|finding| &finding.examples) {
            assert!(example.with_request(|request| admits(&texts[1], request)), "{example}\n{}", texts[1]);
        }
        for caller in ["regional", "other-regional"].into_iter().filter(|caller| is_admitted(&texts[1], caller)) {
            admitted += 1;
            unnamed += usize::from(caller != "regional");
            assert!(!regions.is_empty(), "{caller}: {}", texts[1]);
            assert!(public.is_some() || caller == "regional", "{caller}: {}", texts[1]);
            let is_reported = added.iter().any(|finding| finding.code == Code::NewAccess);
            assert!(is_reported || is_admitted(&texts[0], caller), "{caller}: {texts:?}");
        }
    }
    assert!(admitted >= 40 && unnamed >= 5, "{admitted} admitted, {unnamed} of them not named");
}
