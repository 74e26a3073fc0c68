//! Tests the permissions of targets in AWS whose ARNs are also those of built-in queues.

use bascule_statemachine::codec::control::credentials::Claim;
use bascule_statemachine::codec::control::rows::ConnectionRow;

use super::*;

const CONNECTION: Uid = Uid(8);
const DENY_ALL: &str = r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#;
const OTHER: &str = r#"{"Effect":"Allow","Action":"sns:Publish","Resource":"*"}"#;

/// Routes the fixture's target through a connection with this policy.
fn outside(fixture: &TargetAuthzFixture, policy: &str) -> State {
    let mut state = fixture.state();
    let account = if fixture.target == OWN_QUEUE { 11 } else { 22 };
    let claim = Some(Claim { account, region: "us-east-1".to_owned(), services: vec!["sqs".to_owned()] });
    let (name, auth) = ("aws".to_owned(), Some(control::Auth { claim, ..control::Auth::default() }));
    let row = ConnectionRow { uid: 8, account: 11, name, auth, policy: document(policy), ..ConnectionRow::default() };
    state.connections.insert(CONNECTION, row);
    state.targets.get_mut(&Uid(7)).unwrap().target.as_mut().unwrap().connection_uid = CONNECTION.0;
    state
}

fn is_allowed(state: State) -> bool {
    let view = View::of(ControlIndex(1), state);
    leave(&view, view.lane(Uid(7)).unwrap(), NOW) == DeliveryPermission::AllEvents
}

#[test]
fn a_role_is_judged_by_its_own_policies_and_not_by_a_local_account() {
    let of_queue = |effect| of_resource(effect, "*", "sqs:*", "");
    let only_if = |key: &str, value: &str| {
        format!(
            r#"{{"Effect":"Allow","Action":"*","Resource":"*","Condition":{{"StringEquals":{{"{key}":"{value}"}}}}}}"#
        )
    };
    for (target, owner) in [(OWN_QUEUE, OWN), (FAR_QUEUE, FAR)] {
        let base = || TargetAuthzFixture { target, ..TargetAuthzFixture::new() };
        let queues =
            |effect| TargetAuthzFixture { own_policy: of_queue(effect), far_policy: of_queue(effect), ..base() };
        for (case, fixture, expected) in [
            ("its policy", base(), true),
            ("the rule's role", TargetAuthzFixture { roles: ("", ROLE), ..base() }, true),
            ("no policy", TargetAuthzFixture { identity: OTHER.into(), ..base() }, false),
            ("boundary", TargetAuthzFixture { boundary: OTHER.into(), ..base() }, false),
            ("organization", TargetAuthzFixture { scp: DENY_ALL.into(), ..base() }, false),
            ("no role", TargetAuthzFixture { trust: String::new(), ..base() }, false),
            ("local allow", TargetAuthzFixture { identity: OTHER.into(), ..queues("Allow") }, false),
            ("local deny", queues("Deny"), true),
            ("local control policy", TargetAuthzFixture { rcp: of_queue("Deny"), ..base() }, true),
            ("closed local account", TargetAuthzFixture { closed: FAR, ..base() }, true),
            ("account", TargetAuthzFixture { identity: only_if("aws:ResourceAccount", owner), ..base() }, true),
            ("perimeter", TargetAuthzFixture { identity: only_if("aws:ResourceOrgID", ORGANIZATION), ..base() }, false),
        ] {
            assert_eq!(is_allowed(outside(&fixture, "")), expected, "{case}: {target}");
        }
    }
}

#[test]
fn without_a_role_the_connection_must_admit_the_rule() {
    let admit = |key: &str, arn: &str| {
        of_resource("Allow", "service", USE_CONNECTION, &format!(r#"{{"ArnEquals":{{"{key}":"{arn}"}}}}"#))
    };
    let with_role = TargetAuthzFixture::new();
    let without =
        TargetAuthzFixture { roles: ("", ""), own_policy: of_resource("Allow", "*", "*", ""), ..with_role.clone() };
    let powerless = TargetAuthzFixture { identity: OTHER.into(), ..with_role.clone() };
    for (fixture, policy, expected) in [
        (&without, String::new(), false),
        (&without, admit("aws:SourceArn", RULE), true),
        (&without, admit("aws:SourceArn", &format!("{RULE}-2")), false),
        (&without, admit("events:TargetArn", OWN_QUEUE), true),
        (&without, admit("events:TargetArn", FAR_QUEUE), false),
        (&without, of_resource("Allow", ROLE, USE_CONNECTION, ""), false),
        (&with_role, of_resource("Deny", "*", USE_CONNECTION, ""), false),
        (&powerless, of_resource("Allow", "*", "*", ""), false),
    ] {
        assert_eq!(is_allowed(outside(fixture, &policy)), expected, "{:?} {policy}", fixture.roles);
    }
}

#[test]
fn only_a_connection_of_the_rules_account_that_claims_the_arn_is_used() {
    let changes: [fn(&mut State); 3] = [
        |state| drop(state.connections.remove(&CONNECTION)),
        |state| state.connections.get_mut(&CONNECTION).unwrap().account = 22,
        |state| state.connections.get_mut(&CONNECTION).unwrap().auth = None,
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut state = outside(&TargetAuthzFixture::new(), &of_resource("Allow", "*", "*", ""));
        change(&mut state);
        assert!(!is_allowed(state), "change {nth}");
    }
}

#[test]
fn a_target_in_aws_is_not_enqueued_directly_and_notices_changes_of_its_connection() {
    let state = outside(&TargetAuthzFixture::new(), "");
    let row = ConnectionRow { changed_at: 2, ..state.connections[&CONNECTION].clone() };
    let mut view = View::of(ControlIndex(1), state);
    let (rule, lane) = (view.rule(Uid(6)).unwrap().clone(), view.lane(Uid(7)).unwrap().clone());
    let stamp = bascule_view::rule_stamp::of_rule(&view, &rule, |_, _| true).unwrap();
    assert_eq!((stamp.rules.to_vec(), stamp.direct.len()), (vec![6], 0));
    let inputs = AuthzInputs::of(&view, &rule, &lane);
    assert!(inputs.is_current(&view, &rule, &lane));
    view.apply_effect(state::Effect::Upsert(Box::new(Row::Connection(row))));
    assert!(!inputs.is_current(&view, &rule, &lane));
}
