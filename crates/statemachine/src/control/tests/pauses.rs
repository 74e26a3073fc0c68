//! Tests pausing and resuming a target.

use super::*;

fn set(id: &str, paused: bool) -> Kind {
    Kind::SetTargetPaused(wire::SetTargetPaused { rule: Some(rule_name("b", "r")), id: id.to_owned(), paused })
}

#[test]
fn a_pause_outlasts_puts_and_only_its_end_restarts_the_age() {
    let mut world = World::of_level(2);
    let put = |queue| targets("b", "r", &[("t", queue_arn(queue))]);
    world.check_errors(0, vec![(bus("b", 1), ""), (rule("b", "r", wire::RuleState::Enabled), ""), (put("q"), "")]);
    for (now_ms, kind, expected) in [
        (2_000, set("t", false), (false, 0)),
        (3_000, set("t", true), (true, 0)),
        (4_000, put("q"), (true, 0)),
        (5_000, put("other"), (true, 0)),
        (6_000, set("t", false), (false, 6_000)),
        (7_000, set("t", false), (false, 6_000)),
        (8_000, put("other"), (false, 6_000)),
    ] {
        world.now_ms = now_ms;
        world.check_errors(0, vec![(kind, "")]);
        let rows: Vec<_> = world.state.targets.values().map(|row| (row.paused, row.resumed_ms)).collect();
        assert_eq!(rows, [expected], "at {now_ms}");
    }
    assert_eq!(world.run(set("none", true)), missing(About::Target, "none"));
    assert_eq!(set("t", false).needs_level(), 2);
}

#[test]
fn a_resume_or_a_test_makes_retries_due_and_a_test_counts_only_for_the_settings_that_it_had() {
    let mut world = World::of_level(3);
    let put = |queue| targets("b", "r", &[("t", queue_arn(queue))]);
    world.check_errors(0, vec![(bus("b", 1), ""), (rule("b", "r", wire::RuleState::Enabled), ""), (put("q"), "")]);
    let uid = world.state.targets.values().next().unwrap().uid;
    let test =
        || Kind::RecordTargetTest(wire::RecordTargetTest { rule: Some(rule_name("b", "r")), id: "t".to_owned(), uid });
    for (now_ms, kind, expected) in [
        (2_000, set("t", false), (0, 2_000, 0)),
        (3_000, test(), (0, 3_000, 3_000)),
        (4_000, put("q"), (0, 3_000, 3_000)),
        (5_000, put("other"), (0, 3_000, 0)),
    ] {
        world.now_ms = now_ms;
        world.check_errors(0, vec![(kind, "")]);
        let rows: Vec<_> =
            world.state.targets.values().map(|row| (row.resumed_ms, row.retry_ms, row.tested_ms)).collect();
        assert_eq!(rows, [expected], "at {now_ms}");
    }
    assert_eq!(world.run(test()), missing(About::Target, "t"));
}

#[test]
fn another_arn_keeps_the_lane_from_level_4_unless_a_guest_replaces_the_target_of_another_account() {
    for (level, before, by, is_kept) in
        [(3, None, None, false), (4, None, None, true), (4, Some(77), Some(77), true), (4, Some(78), Some(77), false)]
    {
        let mut world = World::of_level(level);
        world.check_errors(0, vec![(bus("b", 1), ""), (rule("b", "r", wire::RuleState::Enabled), "")]);
        let uids = [("q", before), ("other", by)].map(|(queue, put_by)| {
            let Kind::PutTargets(mut put) = targets("b", "r", &[("t", queue_arn(queue))]) else { unreachable!() };
            put.targets[0].put_by = put_by;
            world.check_errors(0, vec![(Kind::PutTargets(put), "")]);
            world.state.targets.values().next().unwrap().uid
        });
        assert_eq!(uids[0] == uids[1], is_kept, "{level} {before:?} {by:?}");
    }
}
