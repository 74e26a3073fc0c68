//! Tests what one account's many slow lanes leave for another account.

use super::*;
use crate::limits::{FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES, LANE_BEYOND_SHARE_LIMIT_MS};

fn lane(uid: u64, account: u64, limits: LaneLimits) -> LaneTarget {
    let limits = LaneLimits { owner: AccountId::from_number(account).zip(Some(4)), ..limits };
    LaneTarget { uid: Uid(uid), rule: Uid(1), created_at: ControlIndex(1), limits }
}

#[test]
fn only_an_account_beyond_its_share_of_the_window_is_detached_early() {
    for (lanes, lanes_per_event, events, detached) in
        [(5, 1, 2_500, 0), (5, 1, 2_600, 5), (100, 100, 400, 0), (100, 100, 420, 100)]
    {
        let (mut state, limits) = (GroupDeliveryState::new(256, Sequence(1), Millis(0)), LaneLimits::new(4_096, 64));
        state.event(Sequence(1), Millis(0), &[lane(1, 2, limits)]).unwrap();
        let slow: Vec<_> = (0..lanes).map(|number| lane(100 + number, 1, limits)).collect();
        for (number, targets) in (2..events).zip(slow.chunks(lanes_per_event).cycle()) {
            state.event(Sequence(number), Millis(0), targets).unwrap();
        }
        assert!(state.lagging_targets(Millis(LANE_BEYOND_SHARE_LIMIT_MS)).is_empty());
        let lagging = state.lagging_targets(Millis(LANE_BEYOND_SHARE_LIMIT_MS + 1));
        assert!(lagging.iter().map(|uid| uid.0).eq(100..100 + detached), "{events} events: {lagging:?}");
    }
}

#[test]
fn slow_forwarders_hold_only_the_share_of_their_account() {
    let (mut state, limits) = (GroupDeliveryState::new(256, Sequence(1), Millis(0)), LaneLimits::forwarder(60_000));
    let starts =
        |state: &mut GroupDeliveryState| Vec::from_iter(std::iter::from_fn(|| state.next(Millis(1), |_, _| Ok(()))));
    let slow: Vec<_> = (100..400).map(|uid| lane(uid, 1, limits)).collect();
    (1..=64).for_each(|number| state.event(Sequence(number), Millis(0), &slow).unwrap());
    let open = starts(&mut state);
    assert_eq!(open.len(), FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES * 5 / 8);
    state.event(Sequence(65), Millis(0), &[lane(1, 2, limits)]).unwrap();
    assert_eq!(starts(&mut state).len(), 1);
    state.report(open[0], AttemptOutcome::Accepted, Millis(1), 0);
    assert_eq!(starts(&mut state).len(), 1);
}

#[test]
fn a_cancelled_or_expired_backlog_leaves_room_for_other_lanes() {
    for is_deleted in [true, false] {
        let (mut state, limits) = (GroupDeliveryState::new(128, Sequence(1), Millis(0)), LaneLimits::new(4_096, 64));
        let now = Millis(if is_deleted { 1 } else { limits.age_ms + 1 });
        (1..=1_000).for_each(|number| state.event(Sequence(number), Millis(0), &[lane(1, 1, limits)]).unwrap());
        state.event(Sequence(1_001), now, &[lane(2, 2, limits)]).unwrap();
        if is_deleted {
            state.update_target(Uid(1), None);
        }
        state.cancel_gone();
        assert_eq!(state.expired(now).len() + state.waiting_outcomes(), 96);
        let started = std::iter::from_fn(|| state.next(now, |_, _| Ok(()))).map(|start| start.target);
        assert_eq!(Vec::from_iter(started), [Uid(2)], "{is_deleted}");
    }
}
