//! Tests that events that fail do not delay a target's other events, and that a target that is down is spared.

use super::*;

#[test]
fn new_events_pass_any_number_of_failing_ones() {
    // Target 21 takes batches. A delay of five seconds is a timeout.
    for (failing, after_ms, wait_s, crashes) in [
        (600, 0, 0, false),
        (3_000, 0, 20, false),
        (3_000, 0, 20, true),
        (600, 5_000, 150, false),
        (600, 5_000, 150, true),
    ] {
        let mut world = World::new(1);
        for target in [12, 21] {
            world.mode(target, Mode::FailsUpTo { last: failing, after_ms });
        }
        run(&mut world, 60, 100, failing / 60);
        run(&mut world, wait_s * 4, 250, 0);
        if crashes {
            world.crash();
        }
        run(&mut world, 1, 100, 20);
        run(&mut world, 5, 100, 0);
        let all = failing + 20;
        assert_eq!(world.account(), format!("11:{all} 12:20 21:20"), "{failing} {after_ms} {crashes}");
        assert_eq!(settle(&mut world), format!("11:{all} 12:{all} 21:{all}"));
    }
}

#[test]
fn new_events_overtake_a_burst_that_is_still_timing_out() {
    // `others` are later events of another rule. In order, the good events would wait for 45 seconds or more.
    for (failing, good, others, crashes) in [(600, 20, 0, false), (2_000, 300, 0, true), (2_000, 20, 1_500, false)] {
        let mut world = World::new(5);
        world.mode(12, Mode::FailsUpTo { last: failing, after_ms: 5_000 });
        run(&mut world, 10, 100, failing / 10);
        run(&mut world, 1, 100, good);
        (0..others).for_each(|_| world.append(&[20]));
        if crashes {
            world.crash();
        }
        run(&mut world, 170, 100, 0);
        let all = failing + good;
        assert_eq!(world.account(), format!("11:{all} 12:{good} 21:{}", all + others));
        assert_eq!(settle(&mut world), format!("11:{all} 12:{all} 21:{}", all + others));
        assert!(crashes || world.repeats() == 0);
    }
}

#[test]
fn a_target_that_is_down_gets_few_calls_and_its_events_soon_after_it_is_back() {
    let mut world = World::new(2);
    world.mode(12, Mode::Fails);
    run(&mut world, 600, SECOND_MS, 1);
    assert!(world.attempts_of(12) < 30, "{}", world.attempts_of(12));
    // Its oldest events still fail, so no probe would show that it is back.
    world.mode(12, Mode::FailsUpTo { last: 500, after_ms: 0 });
    run(&mut world, 70, 100, 0);
    assert_eq!(world.account(), "11:600 12:100 21:600");
}

#[test]
fn a_resume_ends_the_backoff_of_every_event() {
    for crashes in [false, true] {
        let mut world = World::new(3);
        world.mode(12, Mode::FailsUpTo { last: u64::MAX, after_ms: 0 });
        run(&mut world, 1, 100, 400);
        run(&mut world, 4_000, 250, 0);
        world.mode(12, Mode::Accepts);
        world.set_paused(12, true);
        world.set_paused(12, false);
        if crashes {
            world.crash();
        }
        run(&mut world, 5, 100, 0);
        assert_eq!((world.account().as_str(), world.repeats()), ("11:400 12:400 21:400", 0));
    }
}

#[test]
fn a_short_outage_does_not_put_events_behind_those_that_always_fail() {
    let mut world = World::new(4);
    world.mode(12, Mode::FailsUpTo { last: u64::MAX, after_ms: 0 });
    run(&mut world, 10, 100, 100);
    run(&mut world, 6_000, 250, 0);
    run(&mut world, 1, 100, 3);
    run(&mut world, 30, 100, 0);
    world.mode(12, Mode::FailsUpTo { last: 1_000, after_ms: 0 });
    run(&mut world, 60, 100, 0);
    assert_eq!(world.account(), "11:1003 12:3 21:1003");
}

#[test]
fn retries_after_an_outage_do_not_wait_behind_those_that_always_fail() {
    // The good events fail once, or several times. In the order of events, their retries would wait for many minutes.
    for (failing, good, outage_ms, crashes) in
        [(1_000, 100, 100, false), (6_000, 600, 100, false), (3_000, 300, 4_000, false), (3_000, 300, 4_000, true)]
    {
        let mut world = World::new(6);
        world.mode(12, Mode::FailsUpTo { last: u64::MAX, after_ms: 0 });
        run(&mut world, 20, 100, failing / 20);
        run(&mut world, 80, 250, 0);
        run(&mut world, 1, 100, good);
        run(&mut world, outage_ms / 100, 100, 0);
        world.mode(12, Mode::FailsUpTo { last: failing, after_ms: 0 });
        if crashes {
            world.crash();
        }
        run(&mut world, 50 + outage_ms / 25, 100, 0);
        let all = failing + good;
        assert_eq!(world.account(), format!("11:{all} 12:{good} 21:{all}"), "{failing} {outage_ms} {crashes}");
    }
}
