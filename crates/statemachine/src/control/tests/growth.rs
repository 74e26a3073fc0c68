//! Tests that groups are added in steps, and that slots spread evenly and only move upwards.

use bascule_model::time::Millis;
use bascule_model::uid::GroupId;

use super::*;
use crate::codec::control::layout::{AdvanceGrowth, FinishSlots, Grow, GrowthStep};
use crate::control::topology::Cluster;
use crate::limits::{ANNOUNCE_GROWTH_MS, SLOTS_COUNT};

fn grow(groups: u32, key_groups: u32) -> Kind {
    Kind::Grow(Grow { groups, key_groups })
}

impl World {
    fn cluster(&self) -> Cluster {
        topology::cluster(&self.rows).unwrap().unwrap()
    }

    /// Takes a step twice, as two leaders might.
    fn advance(&mut self, step: GrowthStep) {
        let kind = Kind::AdvanceGrowth(AdvanceGrowth { step: Some(step) });
        assert_eq!(self.run(kind.clone()), done(0));
        let layout = self.cluster().layout;
        assert_eq!((self.run(kind), self.cluster().layout), (done(0), layout));
    }

    fn advance_while_due(&mut self, nodes: usize) {
        while let Some(step) = self.cluster().next_growth_step(nodes, &|_| true, Millis(self.now_ms)) {
            self.advance(step);
        }
    }

    fn finish_slots(&mut self) {
        for GroupId(group) in self.cluster().groups {
            self.advance(GrowthStep::FinishSlots(FinishSlots { group, slots: (0..SLOTS_COUNT).collect() }));
        }
    }
}

#[test]
fn a_cluster_cannot_shrink_or_pass_the_limit() {
    let mut world = World::of_level(4);
    for (groups, key_groups, is_valid) in [
        (1, 0, false),
        (257, 0, false),
        (4, 5, false),
        (0, 1, false),
        (0, 3, false),
        (2, 2, true),
        (5, 3, true),
        (4, 0, false),
    ] {
        let outcome = world.run(grow(groups, key_groups));
        assert!(if is_valid { outcome == done(0) } else { invalid(&outcome) }, "{groups} {key_groups}: {outcome:?}");
    }
    assert_ne!(world.run_as(111_111_111_111, grow(9, 0)), done(0));
    assert_eq!(world.cluster().all_groups().count(), 5);
}

#[test]
fn new_groups_take_events_only_after_they_run_and_were_announced() {
    let mut world = World::of_level(4);
    let counts = |world: &World| {
        let it = world.cluster();
        [it.first_groups().len(), it.open_groups().len(), it.groups.len(), it.all_groups().count()]
    };
    assert_eq!(world.run(grow(4, 0)), done(0));
    assert_eq!(world.cluster().next_growth_step(1, &|group| group.0 != 4, Millis(u64::MAX)), None);
    assert_eq!(counts(&world), [2, 2, 2, 4]);
    world.advance_while_due(1);
    assert_eq!(counts(&world), [2, 2, 4, 4]);
    world.now_ms += ANNOUNCE_GROWTH_MS;
    world.advance_while_due(1);
    assert_eq!(counts(&world), [2, 4, 4, 4]);
    assert_eq!(world.cluster().key_group_count(), 2);
}

#[test]
fn slots_move_only_to_the_new_key_groups_and_end_up_even() {
    let mut world = World::of_level(4);
    assert_eq!(world.run(grow(256, 0)), done(0));
    for (generation, (nodes, asked, expected)) in (1..).zip([(3, 0, 3), (8, 0, 6), (8, 7, 7), (9, 0, 9), (9, 256, 256)])
    {
        let before = world.cluster().key_group_count();
        assert_eq!(world.run(grow(0, asked)), done(0));
        world.advance_while_due(nodes);
        let cluster = world.cluster();
        assert_eq!((cluster.key_group_count(), cluster.settled_key_group_count()), (expected, before));
        assert!(cluster.moving_slots().all(|(_, from, to)| from.0 as usize <= before && before < to.0 as usize));
        assert_eq!(cluster.key_generation(GroupId(expected as u32)), generation);
        world.finish_slots();
        let (cluster, mut held) = (world.cluster(), vec![0; expected]);
        (0..SLOTS_COUNT).for_each(|slot| held[cluster.groups_of_slot(slot).unwrap().0.0 as usize - 1] += 1);
        assert!(held.iter().max().unwrap() - held.iter().min().unwrap() <= 1, "{held:?}");
        assert_eq!((cluster.moving_slots().count(), cluster.settled_key_group_count()), (0, expected));
    }
}

#[test]
fn an_upgraded_cluster_keeps_its_slots_where_they_are() {
    let (mut world, groups) = (World::default(), (1..=12).collect());
    let Kind::Init(begins) = init() else { panic!() };
    assert_eq!(world.run(Kind::Init(wire::Init { level: 3, groups, ..begins })), done(1));
    let raise = wire::RaiseLevel { level: 4, build: "test".to_owned(), placement_at: world.placement_at() };
    world.check(vec![(Kind::RaiseLevel(raise), done(0)), (grow(20, 0), done(0))]);
    world.advance_while_due(6);
    let cluster = world.cluster();
    assert_eq!(cluster.groups.len(), 20);
    assert!(
        (0..SLOTS_COUNT)
            .all(|slot| cluster.groups_of_slot(slot) == Some((GroupId(slot % 12 + 1), GroupId(slot % 12 + 1))))
    );
}
