//! Tests the replacement of the default bus.

use super::*;

#[test]
fn the_default_bus_is_replaced_only_on_request_and_without_rules() {
    let mut world = World::of_level(4);
    let new = |key| wire::Bus { name: "default".to_owned(), data_key: data_key(key), ..wire::Bus::default() };
    let replace = |key| Kind::CreateBus(wire::Bus { replaces_existing: true, ..new(key) });
    let uids = |world: &World| world.state.buses.values().map(|row| row.uid).collect::<Vec<_>>();
    let first = uids(&world);
    world.check_errors(0, vec![(Kind::CreateBus(new(1)), "event bus `default` already exists"), (replace(2), "")]);
    let second = uids(&world);
    assert!(second.len() == first.len() && second != first, "{first:?} {second:?}");
    let has_rules = "event bus `default` can't be deleted since it has rules.";
    world.check_errors(0, vec![(rule("default", "r", wire::RuleState::Enabled), ""), (replace(3), has_rules)]);
    assert_eq!(uids(&world), second);
    assert_eq!(replace(4).needs_level(), 4);
}
