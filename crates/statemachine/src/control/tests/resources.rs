//! Tests generic resources and the migration of API destinations.

use super::*;
use crate::codec::control::rows::{KindCount, ResourceRow};
use crate::codec::control::{PutResource, ResourceKey};
use crate::control::destination;

pub(super) fn key(kind: &str, name: &str) -> ResourceKey {
    ResourceKey { kind: kind.to_owned(), name: name.to_owned() }
}

/// Builds a create command with these references and a quota of two.
pub(super) fn create(kind: &str, name: &str, references: &[ResourceKey]) -> PutResource {
    PutResource {
        kind: kind.to_owned(),
        name: name.to_owned(),
        spec: Bytes::from_static(b"spec"),
        references: references.to_vec(),
        create: true,
        limit: 2,
        ..PutResource::default()
    }
}

fn stored<'world>(world: &'world World, name: &str) -> &'world ResourceRow {
    world.state.resources.values().find(|row| row.name == name).unwrap()
}

#[test]
fn resources_of_any_kind_can_be_put_and_deleted() {
    let mut world = World::of_level(1);
    let create = |kind: &str, name: &str| Kind::PutResource(create(kind, name, &[]));
    let change = |name: &str| {
        let whole = PutResource { spec: Bytes::from_static(b"other"), ..super::resources::create("a", name, &[]) };
        Kind::PutResource(PutResource { create: false, ..whole })
    };
    let delete = |kind: &str, name: &str| Kind::DeleteResource(key(kind, name));
    world.now_ms = 5_000;
    world.check(vec![
        (create("a", "x"), done(2)),
        (create("a", "x"), exists(About::Resource, "a/x")),
        (create("a", "y"), done(3)),
        (create("a", "z"), over("as per account", 2)),
        (create("b", "x"), done(4)),
        (change("z"), missing(About::Resource, "a/z")),
    ]);
    assert_eq!(world.run_as(5, create("a", "x")), done(5));
    world.now_ms = 9_000;
    let at = stored(&world, "y").changed_at;
    let seen = |at| move |entry: &mut wire::Entry| entry.command.as_mut().unwrap().if_changed_at = at;
    let other = Fault::ConcurrentModification { kind: About::Resource, name: "a/y".to_owned() };
    assert_eq!(world.run_with(change("y"), seen(at + 1)), Outcome::Refused(other));
    assert_eq!(world.run_with(change("y"), seen(at)), done(3));
    let row = stored(&world, "y");
    assert_eq!((&row.spec[..], row.created_ms, row.changed_ms), (&b"other"[..], 5_000, 9_000));
    world.check(vec![
        (delete("b", "y"), missing(About::Resource, "b/y")),
        (delete("a", "y"), done(3)),
        (create("a", "z"), done(6)),
    ]);
    let counts = &world.state.cluster.as_ref().unwrap().accounts[0].resources;
    let of = |kind: &str, count| KindCount { kind: kind.to_owned(), count };
    assert_eq!(*counts, [of("a", 2), of("b", 1)]);
}

#[test]
fn resource_limits_are_enforced() {
    let mut world = World::of_level(1);
    let tag = wire::Pair { name: "k".to_owned(), value: "v".to_owned() };
    let good = create("a", "x", &[]);
    for (put, limit) in [
        (PutResource { spec: Bytes::from(vec![0; 262_145]), ..good.clone() }, "bytes of a resource"),
        (PutResource { tags: vec![tag; 51], ..good.clone() }, "tags per resource"),
        (PutResource { policy: " ".repeat(10_241), ..good }, "characters of a resource policy"),
    ] {
        let refused = world.run(Kind::PutResource(put));
        assert!(
            matches!(&refused, Outcome::Refused(Fault::LimitExceeded { limit: expected_text, .. }) if expected_text == limit),
            "{refused:?}"
        );
    }
}

#[test]
fn referenced_resources_cannot_be_deleted() {
    let mut world = World::of_level(1);
    let refers = |name: &str, to: &[ResourceKey]| Kind::PutResource(create("a", name, to));
    world.check(vec![
        (refers("x", &[key("connection", "c")]), missing(About::Connection, "c")),
        (refers("x", &[key("b", "y")]), missing(About::Resource, "b/y")),
        (connection("c"), done(2)),
        (Kind::PutResource(create("b", "y", &[])), done(3)),
        (refers("x", &[key("b", "y"), key("connection", "c")]), done(4)),
        (
            Kind::DeleteResource(key("b", "y")),
            stands(About::Resource, "b/y", "is used by a `x`: delete that or change it first"),
        ),
        (
            Kind::DeleteConnection(named("c")),
            stands(
                About::Connection,
                "c",
                "is used by API destination `x`: first delete the destination or give it another connection",
            ),
        ),
    ]);
    assert_eq!(stored(&world, "x").reference("connection"), uid(2));
    world.check(vec![
        (Kind::DeleteResource(key("a", "x")), done(4)),
        (Kind::DeleteResource(key("b", "y")), done(3)),
        (Kind::DeleteConnection(named("c")), done(2)),
    ]);
}

#[test]
fn api_destinations_become_resources_when_the_level_rises() {
    let mut world = World::of_one();
    let whole = wire::Destination {
        name: "d".to_owned(),
        description: "orders".to_owned(),
        connection: "c".to_owned(),
        endpoint: "https://x/*".to_owned(),
        method: "PATCH".to_owned(),
        rate_per_second: 9,
    };
    world.check(vec![(connection("c"), done(2)), (Kind::CreateDestination(whole), done(3))]);
    assert_eq!(world.run_as(5, connection("c")), done(4));
    assert_eq!(world.run_as(5, destination("e", "c")), done(5));
    let shown = destination::as_resource(&world.state.destinations[&Uid(uid(3))], "aws", "us-east-1");
    let raise = wire::RaiseLevel { level: 1, build: String::new(), placement_at: world.placement_at() };
    assert_eq!(world.run(Kind::RaiseLevel(raise)), done(0));
    assert!(world.state.destinations.is_empty());
    assert_eq!(*stored(&world, "d"), shown, "a view shows it before as it is after");
    assert_eq!((stored(&world, "e").account, stored(&world, "e").reference("connection")), (5, uid(4)));
    for counts in &world.state.cluster.as_ref().unwrap().accounts {
        let moved = u32::from(counts.connections > 0);
        assert_eq!((counts.destinations, counts.resources.iter().map(|of| of.count).sum()), (0, moved), "{counts:?}");
    }
    // A level 0 command applied after the migration must be retried.
    let late = Fault::ConcurrentModification { kind: About::Destination, name: "f".to_owned() };
    world.check(vec![(destination("f", "c"), Outcome::Refused(late))]);
}

#[test]
fn api_destinations_use_the_old_commands_before_the_level_rises() {
    let mut world = World::of_one();
    world.check(vec![(connection("c"), done(2)), (connection("e"), done(3)), (destination("d", "c"), done(4))]);
    let row = |world: &World| destination::as_resource(&world.state.destinations[&Uid(uid(4))], "aws", "us-east-1");
    let before = row(&world);
    let put = |create: bool, connection: &str| {
        let references = vec![key("connection", connection)];
        let put = PutResource { spec: before.spec.clone(), references, create, ..create_none() };
        destination::before_level_1(&Kind::PutResource(put))
    };
    assert_eq!(put(true, "c"), Some(destination("d", "c")));
    world.check(vec![(put(false, "e").unwrap(), done(4))]);
    let after = row(&world);
    assert_eq!((after.reference("connection"), &after.name), (uid(3), &before.name));
    let delete = Kind::DeleteResource(key(destination::KIND, "d"));
    world.check(vec![(destination::before_level_1(&delete).unwrap(), done(4))]);
    assert_eq!(destination::before_level_1(&Kind::PutResource(create("a", "x", &[]))), None);
}

fn create_none() -> PutResource {
    PutResource { kind: destination::KIND.to_owned(), name: "d".to_owned(), ..PutResource::default() }
}
