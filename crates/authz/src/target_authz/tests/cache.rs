//! Tests when cached target authorization decisions expire.

use super::*;

#[test]
fn decision_stays_valid_until_its_inputs_change() {
    let view = TargetAuthzFixture::new().view();
    let of = |view: &View| (view.rule(Uid(6)).unwrap().clone(), view.lane(Uid(7)).unwrap().clone());
    let (rule, lane) = of(&view);
    let inputs = AuthzInputs::of(&view, &rule, &lane);
    assert!(inputs.is_current(&view, &rule, &lane));
    let mut moved = view.clone();
    let own = view.iam.account(AccountId::parse(OWN).unwrap()).unwrap();
    let (parent, attached) = (own.parent.clone(), own.attached.iter().map(ToString::to_string).collect());
    let row = AccountRow { epoch: 9, number: own.id.number(), parent, attached, ..AccountRow::default() };
    moved.apply_effect(state::Effect::Upsert(Box::new(Row::Account(row))));
    assert!(!inputs.is_current(&moved, &rule, &lane));
    // Decisions are cached for a second, or until their inputs change.
    let authz_cache = AuthzCache::default();
    let may = |view: &View, now: u64| {
        let (rule, lane) = of(view);
        authz_cache.is_allowed(view, &rule, &lane, Millis(NOW.0 + now))
    };
    let gone = {
        let mut gone = view.clone();
        gone.apply_effect(state::Effect::Delete { kind: Kind::Role, uid: Uid(80) });
        gone
    };
    assert!(may(&view, 0) && may(&gone, 999), "nothing that it looks at has moved");
    assert!(!may(&gone, 1_000), "conditions may be about the time");
    assert!(!may(&view, 1_999) && may(&view, 2_000));
    let mut moved_and_gone = moved.clone();
    moved_and_gone.apply_effect(state::Effect::Delete { kind: Kind::Role, uid: Uid(80) });
    assert!(!may(&moved_and_gone, 2_001) && may(&view, 2_002), "an epoch moved");
    // A denied queue target is stamped as a normal delivery, not a direct one.
    for (allowed, rules, direct) in [(true, vec![], vec![4]), (false, vec![6], vec![])] {
        let stamp = bascule_view::rule_stamp::of_rule(&view, &rule, |_, _| allowed).unwrap();
        let queues: Vec<u64> = stamp.direct.iter().map(|direct| direct.queue).collect();
        assert_eq!((stamp.rules.to_vec(), queues), (rules, direct));
    }
    // Changing the rule's role or replacing the target invalidates the decision.
    let mut other = TargetAuthzFixture::new();
    other.roles = ("", ROLE);
    let other = other.view();
    let (rule, lane) = of(&other);
    assert!(!inputs.is_current(&other, &rule, &lane));
}
