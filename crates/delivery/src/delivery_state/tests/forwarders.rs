//! Tests the lane of a forwarder: it waits out long outages, drains oldest first, and keeps its rate at high latency.

use bascule_targets::code::DeadLetterCode;

use super::world::{Mode, World};
use super::{SECOND_MS, random_faults, run, settle};
use crate::limits::{FORWARDER_OPEN_FIRST_ATTEMPTS, REFS_CHUNK_ROWS};

const HOUR_MS: u64 = 3_600 * SECOND_MS;

/// Target 12 is a forwarder.
fn world(seed: u64, mode: Mode) -> World {
    let mut world = World::new(seed);
    world.forward(12);
    world.mode(12, mode);
    world
}

#[test]
fn events_wait_fourteen_days_with_flat_memory() {
    let mut world = world(41, Mode::Unreachable);
    run(&mut world, 14 * 24 - 1, HOUR_MS, 10);
    world.crash();
    run(&mut world, 300, SECOND_MS, 0);
    assert_eq!(world.account(), "11:3350 12:0 21:3350");
    assert!(world.most_held <= FORWARDER_OPEN_FIRST_ATTEMPTS + REFS_CHUNK_ROWS + 50, "{}", world.most_held);
    // The events of the first two hours become too old.
    run(&mut world, 2, HOUR_MS, 0);
    run(&mut world, 2, SECOND_MS, 0);
    assert_eq!(world.codes(), [(DeadLetterCode::ConnectionFailure, 20)]);
    assert_eq!(settle(&mut world), "11:3350 12:3330+20d 21:3350");
}

#[test]
fn an_outage_writes_nothing_and_ends_with_the_oldest_events_first_at_the_rate() {
    let mut world = world(42, Mode::Accepts);
    run(&mut world, 10, 100, 10);
    world.mode(12, Mode::Unreachable);
    run(&mut world, 100, 100, 30);
    run(&mut world, 10, 100, 0);
    let (proposals, attempts) = (world.proposals, world.attempts_of(12));
    run(&mut world, 6_000, 100, 0);
    assert_eq!((world.proposals, world.account().as_str()), (proposals, "11:3100 12:100 21:3100"));
    let probes = world.attempts_of(12) - attempts;
    assert!((300..=600).contains(&probes), "{probes} probes in ten minutes");

    world.rate = Some(200);
    world.mode(12, Mode::Accepts);
    run(&mut world, 100, 100, 1);
    // The first probe comes within two seconds. A second's worth follows at once.
    let sent = world.forwarded.len() - 100;
    assert!((1_750..=2_200).contains(&sent), "{sent} events in ten seconds");
    assert_eq!(settle(&mut world), "11:3200 12:3200 21:3200");
    assert!(world.forwarded.is_sorted() && world.repeats() == 0, "{:?}", world.forwarded);
}

#[test]
fn a_long_delay_does_not_limit_a_backlog() {
    let mut world = world(43, Mode::Unreachable);
    run(&mut world, 30, 100, 800);
    // The round trip, plus the same time of waiting for a call.
    world.mode(12, Mode::Delayed(200));
    while world.forwarded.is_empty() {
        run(&mut world, 1, 10, 0);
    }
    run(&mut world, 200, 10, 0);
    assert!(world.forwarded.len() >= 20_000, "{} events in two seconds", world.forwarded.len());
    assert_eq!(settle(&mut world), "11:24000 12:24000 21:24000");
}

#[test]
fn a_long_delay_does_not_limit_live_events_or_other_targets() {
    let mut world = world(44, Mode::Delayed(200));
    run(&mut world, 300, 10, 100);
    assert!(world.forwarded.len() >= 27_500, "{} of 30,000 events", world.forwarded.len());
    assert_eq!(world.attempts_of(11), 30_000);
    assert_eq!(settle(&mut world), "11:30000 12:30000 21:30000");
    assert_eq!(world.repeats(), 0);
}

#[test]
fn events_that_the_other_bus_denies_do_not_hold_up_the_rest() {
    let mut world = world(45, Mode::Fails);
    run(&mut world, 20, 100, 50);
    world.mode(12, Mode::Poisoned);
    run(&mut world, 100, 100, 10);
    run(&mut world, 200, HOUR_MS, 0);
    assert_eq!(world.account(), "11:2000 12:1960 21:2000", "neither 185 attempts nor a day end the other 40");
    assert_eq!(settle(&mut world), "11:2000 12:2000 21:2000");
}

#[test]
fn deliveries_of_a_forwarder_finish_exactly_once_under_random_faults() {
    for seed in 1..=4 {
        assert_eq!(random_faults(world(seed, Mode::Unreachable)), None, "seed {seed}");
    }
}
