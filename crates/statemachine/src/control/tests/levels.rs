//! Tests raising the feature level, and the handling of unsupported levels.

use super::membership::node;
use super::*;
use crate::codec::control::NodeState;
use crate::codec::control::rows::{MetaRow, RequestRow};
use crate::key::{Key, Range};
use crate::level;
use crate::table_ids::Table;

fn raise(level: u32, placement_at: u64) -> Kind {
    Kind::RaiseLevel(wire::RaiseLevel { level, build: "0.2.0".to_owned(), placement_at })
}

fn now(world: &World) -> (u32, String) {
    let cluster = world.state.cluster.as_ref().unwrap();
    (cluster.level, cluster.level_build.clone())
}

#[test]
fn level_only_rises_and_requires_unchanged_membership() {
    let mut world = World::of_one();
    let asked = world.placement_at();
    let id = "09".repeat(16);
    world.check(vec![(
        raise(1, asked - 1),
        stands(About::Cluster, &id, "got another node meanwhile, or one changed its state: try again."),
    )]);
    assert_eq!(now(&world), (0, String::new()));
    world.check(vec![(raise(1, asked), done(0))]);
    assert_eq!(now(&world), (1, "0.2.0".to_owned()));
    // Requesting the same or a lower level changes nothing, even if nodes have joined since.
    world.check(vec![(raise(1, 0), done(0)), (raise(0, 0), done(0))]);
    assert_eq!(now(&world), (1, "0.2.0".to_owned()));
    assert!(matches!(world.run_as(5, raise(1, asked)), Outcome::Refused(Fault::Invalid { .. })));
}

/// Runs the same steps at each level. Only the last outcome differs.
#[test]
fn a_connection_in_use_is_kept_from_level_1_on() {
    let used = "is used by API destination `d`: first delete the destination or give it another connection";
    for (level, last) in [(0, done(2)), (1, stands(About::Connection, "c", used))] {
        let mut world = World::of_level(level);
        let uses = match level {
            0 => destination("d", "c"),
            _ => Kind::PutResource(resources::create("api-destination", "d", &[resources::key("connection", "c")])),
        };
        let before = vec![(connection("c"), done(2)), (connection("e"), done(3)), (uses, done(4))];
        world.check(before);
        // The destination does not block other connections, or those of other accounts.
        assert_eq!(world.run_as(5, connection("c")), done(5));
        assert_eq!(world.run_as(5, Kind::DeleteConnection(named("c"))), done(5));
        world.check(vec![(Kind::DeleteConnection(named("e")), done(3)), (Kind::DeleteConnection(named("c")), last)]);
    }
}

#[test]
fn a_rule_keeps_the_account_that_created_it() {
    let mut world = World::of_level(1);
    let put = |creator| {
        let Kind::PutRule(whole) = rule("default", "r", wire::RuleState::Enabled) else { panic!() };
        let kind = Kind::PutRule(wire::Rule { creator, ..whole });
        assert_eq!(kind.needs_level(), u32::from(creator.is_some()));
        kind
    };
    let creator = |world: &World| world.state.rules.values().next().unwrap().rule.as_ref().unwrap().creator;
    world.check(vec![(put(Some(5)), done(2))]);
    assert_eq!(creator(&world), Some(5));
    world.check(vec![(put(None), done(2)), (put(Some(6)), done(2))]);
    assert_eq!(creator(&world), Some(5), "whoever changes it has not created it");
}

#[test]
fn cluster_starts_at_the_level_of_its_first_node() {
    let mut world = World { now_ms: 1_000, ..World::default() };
    let Kind::Init(begins) = init() else { panic!() };
    assert_eq!(world.run(Kind::Init(wire::Init { level: 1, ..begins })), done(1));
    assert_eq!(now(&world).0, 1);
}

#[test]
fn every_level_can_rise_to_the_highest() {
    for from in 0..level::HIGHEST {
        let mut world = World::of_level(from);
        let uses = match from {
            0 => destination("d", "c"),
            _ => Kind::PutResource(resources::create("api-destination", "d", &[resources::key("connection", "c")])),
        };
        world.check(vec![(connection("c"), done(2)), (uses, done(3))]);
        world.check(vec![(raise(level::HIGHEST, world.placement_at()), done(0))]);
        assert_eq!(now(&world).0, level::HIGHEST);
        world.check(vec![(Kind::DeleteResource(resources::key("api-destination", "d")), done(3))]);
    }
}

#[test]
fn a_refusal_is_stored_as_a_sentence_below_level_2_and_as_a_code_from_then_on() {
    let sentence = "can't be deleted since it has rules.";
    for (from, text, code) in [(0, sentence, 0), (1, sentence, 0), (2, "", 3)] {
        let mut world = World::of_level(from);
        let create = world.bus("b");
        world.check(vec![(create, done(2)), (rule("b", "r", wire::RuleState::Enabled), done(3))]);
        let delete = |world: &mut World| world.request(Kind::DeleteBus(named("b")), "id", b"");
        assert_eq!(delete(&mut world), stands(About::Bus, "b", sentence));

        let rows = world.rows.scan(&Range::all(Table::Requests, [0]), 9).unwrap();
        let stored = codec::decode::<RequestRow>(&rows[0].1).unwrap().reply.unwrap().fault.unwrap();
        let texts = vec!["b".to_owned(), text.to_owned()];
        assert_eq!(stored, wire::Fault { number: 6, kind: 2, texts, code, ..wire::Fault::default() });
        assert!(stored.needs_level() <= from);

        // A repeat gets the stored reply, also after the obstacle has gone and the level has risen.
        let name = wire::RuleName { bus: "b".to_owned(), name: "r".to_owned() };
        world.check(vec![(Kind::DeleteRule(name), done(3)), (raise(2, world.placement_at()), done(0))]);
        assert_eq!(delete(&mut world), stands(About::Bus, "b", sentence));
    }
}

#[test]
fn build_stops_at_an_unsupported_level() {
    let world = World::of_one();
    let command = Command { kind: Some(raise(level::HIGHEST + 1, world.placement_at())), ..Command::default() };
    let entry = wire::Entry { time_ms: world.now_ms, command: Some(command), ..wire::Entry::default() };
    let stopped = apply(&mut Overlay::over(&world.rows), ControlPosition { index: 99, term: 3 }, &entry).unwrap_err();
    assert_eq!(stopped, Error::NewerLevel { level: level::HIGHEST + 1, build: "0.2.0".to_owned() });
}

#[test]
fn newer_level_error_names_the_build_despite_unknown_fields() {
    let mut world = World::of_one();
    assert_eq!(state::check_level_supported(&world.rows), Ok(()));
    let newer = MetaRow { level: 9, level_build: "1.7.3".to_owned(), ..world.state.cluster.clone().unwrap() };
    let mut bytes = codec::encode(&newer).to_vec();
    // Append unknown field 1000.
    bytes.extend([0xc0, 0x3e, 1]);
    let mut overlay = Overlay::over(&world.rows);
    overlay.put(Key::new(Table::Meta, []), Bytes::from(bytes));
    let batch = overlay.into_batch();
    world.rows.write(batch);
    let refused = state::check_level_supported(&world.rows).unwrap_err();
    assert_eq!(refused, Error::NewerLevel { level: 9, build: "1.7.3".to_owned() });
    assert_eq!(
        refused.to_string(),
        "the cluster is at feature level 9, but this build supports only levels up to 4; upgrade this node to \
         build `1.7.3` or later"
    );
}

#[test]
fn a_quota_that_was_never_stored_has_its_default() {
    let stored = wire::Quotas { bus_rules: 7, ..wire::Quotas::default() };
    let default = bascule_model::limits::Quotas::default();
    assert_eq!(state::quotas(stored), bascule_model::limits::Quotas { bus_rules: 7, ..default });
}

#[test]
fn a_node_that_joins_meanwhile_keeps_the_level_from_rising() {
    let mut world = World::of_one();
    let asked = world.placement_at();
    assert_eq!(world.run(membership::token("t")), done(2));
    assert_eq!(world.run(membership::admit("t", "b", "n")), node(2));
    assert!(matches!(world.run(raise(1, asked)), Outcome::Refused(Fault::InvalidState { .. })));
    assert_eq!(world.run(membership::to(2, NodeState::Active)), node(2));
    assert_eq!(world.run(raise(1, world.placement_at())), done(0));
}
