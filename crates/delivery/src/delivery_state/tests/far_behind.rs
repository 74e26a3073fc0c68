//! Tests lanes that fall behind while more events are unread than a detach scans.

use bascule_statemachine::codec::shard::Kind;
use bascule_statemachine::limits::DETACH_SCAN_LIMIT_ROWS;

use super::*;
use crate::limits::{DETACHES_SCAN_LIMIT_ROWS, LANE_BEHIND_LIMIT_MS, WINDOW_LIMIT_EVENTS};

#[test]
fn a_stopped_lane_does_not_hold_up_the_others() {
    const EVENTS: usize = WINDOW_LIMIT_EVENTS + 2 * DETACH_SCAN_LIMIT_ROWS;
    for (is_paused, crashes) in [(true, false), (false, false), (true, true)] {
        let mut world = World::new(41);
        world.set_paused(12, is_paused);
        world.mode(12, Mode::Hangs);
        (0..EVENTS).for_each(|_| world.append(&[10]));
        if crashes {
            run(&mut world, 1, 100, 0);
            world.crash();
        }
        run(&mut world, 20, 250, 0);
        assert!(world.account().starts_with(&format!("11:{EVENTS} 12:0")), "{}", world.account());
        assert_eq!(world.lanes(), 1, "it is detached once few events are unread");
        world.accept_open();
        assert!(settle(&mut world).starts_with(&format!("11:{EVENTS} 12:{EVENTS}")), "{}", world.account());
        assert!(crashes || world.repeats() == 0);
    }
}

/// Returns a state with one event, accepted at time zero, for each of 500 lanes.
fn many_lanes(loaded: Millis, unread: usize) -> GroupDeliveryState {
    let mut state = GroupDeliveryState::new(256, Sequence(1), Millis(0));
    assert_eq!(state.commands(loaded), []);
    for number in 1..=500 {
        let (uid, limits) = (Uid(number), LaneLimits::new(4_096, 1));
        let lane = LaneTarget { uid, rule: uid, created_at: ControlIndex(1), limits };
        state.event(Sequence(number), Millis(0), &[lane]).unwrap();
    }
    state.appended(Sequence(500 + unread as u64));
    state
}

/// Returns how many lanes the next proposal detaches, and for how many it only parks.
fn detached_and_parked(state: &mut GroupDeliveryState, now: Millis) -> (usize, usize) {
    let commands = state.commands(now);
    let count =
        |lane| commands.iter().filter(|it| matches!(&it.kind, Some(Kind::Detach(it)) if it.lane == lane)).count();
    (count(true), count(false))
}

#[test]
fn the_scans_of_one_proposal_are_bounded() {
    let few = DETACHES_SCAN_LIMIT_ROWS / 2_000;
    for (unread, expected) in [(0, (500, 0)), (2_000, (few, 500 - few)), (DETACH_SCAN_LIMIT_ROWS, (0, 500))] {
        let found = detached_and_parked(&mut many_lanes(Millis(0), unread), Millis(LANE_BEHIND_LIMIT_MS + 1));
        assert_eq!(found, expected, "{unread} unread");
    }
}

#[test]
fn a_lane_is_not_late_for_the_time_that_its_event_was_unread() {
    let mut state = many_lanes(Millis(60_000), 0);
    assert_eq!(detached_and_parked(&mut state, Millis(60_000 + LANE_BEHIND_LIMIT_MS)), (0, 0));
    assert_eq!(detached_and_parked(&mut state, Millis(60_001 + LANE_BEHIND_LIMIT_MS)), (500, 0));
}
