//! Tests the delivery state against the real shard state machine in virtual time. After random appends, lost replies
//! and crashes, each delivery must finish exactly once.

mod failing_events;
mod far_behind;
mod forwarders;
mod pauses;
mod permissions;
mod shares;
mod world;

use proptest::prelude::*;

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Sequence, Uid};
use bascule_targets::outcome::AttemptOutcome;

use crate::delivery_state::{AttemptStart, GroupDeliveryState, LaneTarget, ReferenceRead, ScanKind};
use crate::limits::LANE_REFS_LIMIT_DELIVERIES;
use crate::pacing::{LaneLimits, PendingDelivery};
use world::{Mode, TARGETS, World};

const SECOND_MS: u64 = 1_000;

/// Runs steps of `step_ms`, appending `appends` events before each step.
fn run(world: &mut World, steps: u64, step_ms: u64, appends: u64) {
    for _ in 0..steps {
        for _ in 0..appends {
            world.append(&[10, 20]);
        }
        world.advance(step_ms);
        world.step();
    }
}

/// Lets all deliveries finish and returns the counts per target.
fn settle(world: &mut World) -> String {
    for target in TARGETS {
        world.mode(target, Mode::Accepts);
        world.allow(target);
        world.set_paused(target, false);
    }
    for _ in 0..20_000 {
        world.advance(50);
        world.step();
        if world.is_settled() {
            return world.account();
        }
    }
    panic!("it never settled: {} {:?}", world.account(), world.delivery_state);
}

#[test]
fn accepted_events_are_delivered_once() {
    let mut world = World::new(1);
    run(&mut world, 50, 10, 20);
    assert_eq!(settle(&mut world), "11:1000 12:1000 21:1000");
    assert_eq!((world.repeats(), world.lanes()), (0, 0));
}

#[test]
fn rejected_delivery_is_dead_lettered_without_blocking_others() {
    let mut world = World::new(2);
    world.mode(12, Mode::Refuses);
    run(&mut world, 20, 10, 10);
    world.advance(300);
    world.step();
    world.step();
    assert_eq!(world.account(), "11:200 12:0+200d 21:200");
    assert_eq!(settle(&mut world), "11:200 12:0+200d 21:200");
}

#[test]
fn failing_lane_is_detached_and_recovers_from_references() {
    let mut world = World::new(3);
    world.mode(12, Mode::Fails);
    run(&mut world, 120, 100, 10);
    run(&mut world, 5, 100, 0);
    assert!(world.lanes() == 1 && world.account().starts_with("11:1200 12:0 "), "{}", world.account());
    assert!(world.watermark() > 900, "one dead target holds up nobody: {}", world.watermark());
    assert!(world.most_held <= LANE_REFS_LIMIT_DELIVERIES + 1_300, "{}", world.most_held);
    assert_eq!(settle(&mut world), "11:1200 12:1200 21:1200");
    assert_eq!((world.lanes(), world.repeats()), (0, 0));
}

#[test]
fn a_target_down_for_a_day_keeps_memory_flat_and_dead_letters_by_age() {
    let mut world = World::new(4);
    world.mode(12, Mode::Fails);
    let mut most = Vec::new();
    for _ in 0..26 {
        world.most_held = 0;
        run(&mut world, 360, 10 * SECOND_MS, 1);
        most.push(world.most_held);
    }
    // Memory use does not grow over time. From the second day, expired references are loaded and dead-lettered.
    assert!(most.iter().all(|most| *most <= 2 * LANE_REFS_LIMIT_DELIVERIES + 8), "{most:?}");
    let account = world.account();
    let dead: u64 = account.split("12:0+").nth(1).and_then(|rest| rest.split('d').next()).unwrap().parse().unwrap();
    assert!((700..=760).contains(&dead), "{account}");
    assert_eq!(world.attempts_of(11), 26 * 360);
    let settled = settle(&mut world);
    assert!(settled.starts_with("11:9360 ") && settled.contains("+") && settled.ends_with("21:9360"), "{settled}");
}

#[test]
fn events_that_have_waited_for_their_key_do_not_keep_later_ones_from_expiring() {
    let (mut world, count) = (World::new(4), 2 * LANE_REFS_LIMIT_DELIVERIES);
    world.forbid(21);
    // The second event of each key starts to age after a day. The events without a key expire an hour after that.
    for is_keyed in [true, true, false] {
        world.advance(if is_keyed { 0 } else { 3_600 * SECOND_MS });
        for key in 0..count {
            world.key = is_keyed.then_some(key as u128);
            world.append(&[20]);
        }
        run(&mut world, 10, SECOND_MS, 0);
    }
    for (hours, dead) in [(23, count), (1, 2 * count), (24, 3 * count)] {
        world.advance(hours * 3_600 * SECOND_MS);
        run(&mut world, 120, SECOND_MS, 0);
        assert_eq!(world.codes().iter().map(|(_, count)| count).sum::<usize>(), dead);
    }
}

#[test]
fn poison_events_do_not_crowd_out_others() {
    let mut world = World::new(8);
    world.mode(12, Mode::Fails);
    run(&mut world, 120, 100, 100);
    assert_eq!(world.lanes(), 1);
    world.mode(12, Mode::Poisoned);
    run(&mut world, 1_200, 100, 10);
    run(&mut world, 100, 100, 0);
    // 480 of 24,000 deliveries keep failing. Their retries do not block the others.
    assert_eq!(world.account(), "11:24000 12:23520 21:24000");
    assert_eq!(settle(&mut world), "11:24000 12:24000 21:24000");
    assert_eq!(world.repeats(), 0);
}

#[test]
fn only_in_flight_attempts_limit_the_share_of_a_lane() {
    let lane = |uid, open| {
        let limits = LaneLimits::new(4_096, open);
        LaneTarget { uid: Uid(uid), rule: Uid(1), created_at: ControlIndex(1), limits }
    };
    let lanes = [lane(11, 64), lane(12, 64), lane(13, 64)];
    let mut delivery_state = GroupDeliveryState::new(256, Sequence(1), Millis(0));
    (1..=400).for_each(|number| delivery_state.event(Sequence(number), Millis(0), &lanes).unwrap());
    let starts = |delivery_state: &mut GroupDeliveryState| -> Vec<AttemptStart> {
        std::iter::from_fn(|| delivery_state.next(Millis(1), |_, _| Ok(()))).collect()
    };
    let of = |starts: &[AttemptStart], uid| starts.iter().filter(|start| start.target == Uid(uid)).count();
    // Lanes take turns until half of the unconfirmed limit is in flight. After that, each is limited to its share.
    let open = starts(&mut delivery_state);
    assert_eq!(lanes.map(|lane| of(&open, lane.uid.0)), [43, 43, 42]);
    // All attempts succeed but are not committed yet. Any lane can use the remaining capacity.
    for start in open {
        delivery_state.report(start, AttemptOutcome::Accepted, Millis(2), 0);
    }
    assert_eq!(delivery_state.unconfirmed(), 128);
    let open = starts(&mut delivery_state);
    assert_eq!((open.len(), of(&open, 11)), (128, 43));
    assert_eq!(delivery_state.unconfirmed(), 256);
}

#[test]
fn many_slow_targets_hold_only_the_share_of_their_account() {
    let lane = |uid, account| {
        let limits = LaneLimits { owner: AccountId::from_number(account).zip(Some(4)), ..LaneLimits::new(4_096, 64) };
        LaneTarget { uid: Uid(uid), rule: Uid(1), created_at: ControlIndex(1), limits }
    };
    let slow: Vec<_> = (100..200).map(|uid| lane(uid, 1)).collect();
    let mut delivery_state = GroupDeliveryState::new(256, Sequence(1), Millis(0));
    let starts = |delivery_state: &mut GroupDeliveryState| -> Vec<AttemptStart> {
        std::iter::from_fn(|| delivery_state.next(Millis(1), |_, _| Ok(()))).collect()
    };
    (1..=20).for_each(|number| delivery_state.event(Sequence(number), Millis(0), &slow).unwrap());
    let open = starts(&mut delivery_state);
    assert_eq!(open.len(), 32 + 128);
    (21..=30).for_each(|number| delivery_state.event(Sequence(number), Millis(0), &[lane(11, 2)]).unwrap());
    assert_eq!(Vec::from_iter(starts(&mut delivery_state).iter().map(|start| start.target.0)), [11; 10]);
    delivery_state.report(open[0], AttemptOutcome::Accepted, Millis(1), 0);
    assert_eq!(starts(&mut delivery_state).len(), 1);
}

#[test]
fn partly_applied_park_loses_no_deliveries() {
    let mut world = World::new(9);
    // One park command rewrites at most 32 MiB of rows, which 64 deliveries of this size exceed.
    world.frame = vec![7; 700 * 1_024].into();
    world.mode(12, Mode::Hangs);
    run(&mut world, 60, 100, 1);
    for _ in 0..4 {
        world.append(&[10]);
    }
    run(&mut world, 5, 10, 0);
    world.mode(12, Mode::Fails);
    run(&mut world, 40, 100, 0);
    assert_eq!(settle(&mut world), "11:64 12:64 21:60");
    assert_eq!(world.problem(), None);
}

#[test]
fn half_of_the_attempts_failing_keeps_memory_flat() {
    let mut world = World::new(5);
    world.mode(11, Mode::Half);
    world.mode(21, Mode::Half);
    run(&mut world, 400, 100, 50);
    assert!(world.most_held < 3 * LANE_REFS_LIMIT_DELIVERIES + 6_000, "{}", world.most_held);
    assert_eq!(settle(&mut world), "11:20000 12:20000 21:20000");
    assert_eq!(world.repeats(), 0);
}

#[test]
fn pending_deliveries_to_a_deleted_target_are_cancelled() {
    let mut world = World::new(6);
    world.mode(12, Mode::Fails);
    world.mode(21, Mode::Fails);
    run(&mut world, 100, 100, 10);
    world.remove(12);
    world.remove(21);
    world.crash();
    run(&mut world, 1, 100, 0);
    for _ in 0..100 {
        world.advance(100);
        world.step();
    }
    run(&mut world, 10, 100, 10);
    assert_eq!(settle(&mut world), "11:1100 12:0+1000c 21:0+1000c");
    // Events that were unread when their rule was deleted are counted under the rule's uid.
    world.append(&[20]);
    world.append(&[20]);
    world.remove_rule(20);
    assert_eq!(settle(&mut world), "11:1100 12:0+1000c 21:0+1000c 20:2c");
    assert_eq!(world.lanes(), 0);
}

#[test]
fn crash_repeats_only_unconfirmed_deliveries() {
    let mut world = World::new(7);
    for crash in 1..=20 {
        run(&mut world, 7, 40, 200);
        world.crash();
        assert!(world.repeats() <= crash * world.unconfirmed_limit, "{}", world.repeats());
    }
    let settled = settle(&mut world);
    assert_eq!(settled, "11:28000 12:28000 21:28000");
    assert!(world.repeats() > 0, "no crash hit anything");
}

fn cases() -> u32 {
    if std::env::var_os("BASCULE_LONG").is_some() { 24 } else { 6 }
}

/// Runs random appends, faults, pauses, removals and crashes, and returns what is wrong afterwards.
fn random_faults(mut world: World) -> Option<String> {
    world.loses_answers = true;
    for _ in 0..150 {
        let random_value = world.next_random();
        match random_value % 16 {
            0 => world.crash(),
            1..=4 => {
                let modes = [
                    Mode::Accepts,
                    Mode::Fails,
                    Mode::Half,
                    Mode::Refuses,
                    Mode::Hangs,
                    Mode::Forbidden,
                    Mode::Picky,
                    Mode::Unreachable,
                    Mode::Delayed(300),
                    Mode::FailsUpTo { last: u64::MAX, after_ms: 0 },
                    Mode::FailsUpTo { last: 600, after_ms: 5_000 },
                ];
                let target = TARGETS[(random_value >> 8) as usize % TARGETS.len()];
                world.mode(target, modes[(random_value >> 16) as usize % modes.len()]);
            }
            5 => world.advance(random_value >> 8 & 0x3_ffff),
            6 if random_value >> 40 & 7 == 0 => world.remove(12),
            7 => world.forbid(TARGETS[(random_value >> 8) as usize % TARGETS.len()]),
            8 => world.allow(TARGETS[(random_value >> 8) as usize % TARGETS.len()]),
            9 | 10 => world.set_paused(TARGETS[(random_value >> 8) as usize % 3], random_value & 1 == 0),
            _ => {}
        }
        let rules: &[u64] = match random_value >> 4 & 3 {
            0 => &[10],
            1 => &[20],
            _ => &[10, 20],
        };
        for _ in 0..(random_value >> 24 & 31) {
            world.append(rules);
        }
        world.advance(random_value >> 32 & 0xff);
        world.step();
    }
    settle(&mut world);
    world.problem()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), max_shrink_iters: 0, ..ProptestConfig::default() })]

    /// Every delivery finishes exactly once, in any order of appends, faults, pauses, removals and crashes.
    #[test]
    fn deliveries_finish_exactly_once_under_random_faults(seed in any::<u64>()) {
        let problem = random_faults(World::new(seed));
        prop_assert!(problem.is_none(), "seed {seed}: {problem:?}");
    }
}

#[test]
fn events_come_from_memory_up_to_its_limit_and_finished_lanes_become_inactive() {
    let mut world = World::new(1);
    world.frame = vec![0; crate::limits::RECENT_EVENTS_LIMIT_BYTES / 8].into();
    for (appended, from_memory) in [(5, 5), (12, 13), (3, 16)] {
        (0..appended).for_each(|_| world.append(&[10, 20]));
        world.step();
        assert_eq!(world.from_memory, from_memory);
        assert!(world.delivery_state.window.is_empty());
        assert_eq!(world.delivery_state.lane_states.active_from(Uid(0)).count(), 0);
    }
    assert_eq!(world.delivery_state.wants_events(), Some(Sequence(21)));
}

#[test]
fn event_is_not_taken_from_memory_once_its_reference_was_read() {
    let mut state = GroupDeliveryState::new(256, Sequence(5), Millis(0));
    for (sequence, expected) in [(Sequence(4), Some(Sequence(5))), (Sequence(5), None)] {
        let pending = PendingDelivery { sequence, accepted: Millis(0), attempts: 0, due: Millis(0), refused: false };
        state.references(
            ReferenceRead { target: Uid(11), kind: ScanKind::Untried, from: sequence, newest: false },
            &[pending],
            None,
            Millis(0),
        );
        assert_eq!(state.wants_recent_events(), expected);
    }
}
