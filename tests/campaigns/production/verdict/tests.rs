//! Changes one thing in a run that passes, and checks the finding.

use bascule_tests::ledger::{Counts, Put, ReceivedEvent};

use super::*;
use crate::production::machine::MachineLoad;
use crate::production::workloads::GOOD;

/// Event N is put at N seconds, and the run begins at 5. Each fault lasts 40 s and clears 5 s later.
fn passing_run() -> Run {
    let event = |n: u64| ReceivedEvent { id: format!("id-{n}"), mark: n.to_string() };
    let sent = |n: u64| SentEvent {
        detail_type: if n.is_multiple_of(20) { BAD } else { GOOD }.to_owned(),
        put: Put { mark: event(n).mark, fate: PutStatus::Acknowledged(event(n).id) },
        began_ms: n * 1_000,
    };
    let lane = LaneRecord {
        name: "a",
        sent: (0..600).map(sent).collect(),
        arrivals: (0..600).map(|n| Arrival { event: event(n), at_ms: n * 1_000, receive_count: 1 }).collect(),
        archived: Some((0..600).map(event).collect()),
        counts: None,
    };
    let episode = |(victim, began_ms): (Victim, u64)| Episode {
        named_ms: Some(began_ms + NAMING_LIMIT_MS),
        stayed_named: true,
        repaired_ms: began_ms + 40_000,
        cleared_ms: Some(began_ms + 45_000),
        ..Episode::new("fault", victim, began_ms)
    };
    let faults = [
        (Victim::Node(1), 100_000),
        (Victim::BadEvents("a"), 200_000),
        (Victim::Worker("a"), 300_000),
        (Victim::BadEvents("other"), 400_000),
        (Victim::Worker("other"), 500_000),
    ];
    Run { began_ms: 5_000, lanes: vec![lane], episodes: faults.map(episode).into(), ..Run::default() }
}

#[track_caller]
fn check(run: &Run, is_timed: bool, expected: Option<&str>) {
    let findings = judge(run, is_timed).findings;
    assert_eq!(findings.len(), usize::from(expected.is_some()), "{expected:?}: {findings:?}");
    assert!(expected.is_none_or(|part| findings[0].contains(part)), "{expected:?}: {findings:?}");
}

#[test]
fn each_event_has_the_limit_of_the_faults_that_it_meets() {
    for (what, number, receive_count, limit_ms) in [
        ("while the workloads start", 4, 1, None),
        ("no fault", 97, 1, Some(2_000)),
        ("handed out twice without a fault", 50, 2, Some(2_000)),
        ("on its way when a node fails", 98, 1, Some(10_000)),
        ("held by the failed node", 101, 2, Some(40_000)),
        ("taken by a node that failed long before", 111, 2, Some(10_000)),
        ("until the node's fault clears", 145, 1, Some(10_000)),
        ("after that", 146, 1, Some(2_000)),
        ("made to fail", 220, 1, None),
        ("next to one that fails", 221, 1, Some(2_000)),
        ("bad, but after the repair", 260, 1, Some(2_000)),
        ("its worker is slow", 310, 1, None),
        ("events of another workload fail", 420, 1, Some(2_000)),
        ("another worker is slow", 510, 1, Some(2_000)),
    ] {
        let mut run = passing_run();
        run.lanes[0].arrivals[number].receive_count = receive_count;
        run.lanes[0].arrivals[number].at_ms += limit_ms.unwrap_or(900_000);
        assert_eq!(judge(&run, true).findings, [""; 0], "{what}");
        run.lanes[0].arrivals[number].at_ms += 1;
        check(&run, true, limit_ms.map(|ms| format!("took {} ms from second {}", ms + 1, number - 5)).as_deref());
        check(&run, false, None);
    }
}

#[test]
fn a_paused_node_may_cost_a_client_one_attempt() {
    for (ms, expected) in [(12_000, None), (12_001, Some("took 12001 ms"))] {
        let mut run = passing_run();
        run.episodes[0].fault = NODE_PAUSES;
        run.lanes[0].arrivals[101].at_ms += ms;
        check(&run, true, expected);
    }
}

type Change = fn(&mut Run);

#[test]
fn losses_and_unreported_faults_fail_on_any_machine() {
    let pending: Change = |run| {
        run.lanes[0].arrivals.remove(220);
        run.lanes[0].counts = Some(Counts { delivered: 599, pending: 1, ..Counts::default() });
    };
    let rows: [(Change, &str); 9] = [
        (|run| drop(run.lanes[0].arrivals.remove(220)), "LOST at `a`: 1"),
        (pending, "1 events never arrived"),
        (|run| run.lanes[0].counts = Some(Counts::default()), "COUNTS"),
        (|run| run.lanes[0].arrivals[7].event.id.clear(), "STRANGER"),
        (|run| run.lanes[0].archived.as_mut().unwrap().truncate(599), "in its archive"),
        (|run| run.episodes[0].named_ms = None, "(node 1, second 95): it was not named"),
        (|run| run.episodes[1].stayed_named = false, "no longer named"),
        (|run| run.episodes[2].cleared_ms = None, "did not clear"),
        (|run| run.errors.push("a worker gave up".to_owned()), "gave up"),
    ];
    for (change, expected) in rows {
        let mut run = passing_run();
        change(&mut run);
        check(&run, true, Some(expected));
        check(&run, false, Some(expected));
    }
    check(&Run { lanes: vec![LaneRecord::default()], ..Run::default() }, false, Some("no put was acknowledged"));
}

#[test]
fn what_a_slow_machine_can_cause_fails_only_a_timed_run() {
    fn time_out(run: &mut Run, numbers: std::ops::Range<usize>) {
        run.lanes[0].sent[numbers].iter_mut().for_each(|sent| sent.put.fate = PutStatus::Unknown(String::new()));
    }
    fn repeat(run: &mut Run, number: usize) {
        let again = Arrival { receive_count: 2, at_ms: 700_000, ..run.lanes[0].arrivals[number].clone() };
        run.lanes[0].arrivals.push(again);
    }
    let rows: [(Change, Option<&str>); 8] = [
        (|run| time_out(run, 310..311), Some("1 puts failed")),
        (|run| time_out(run, 100..120), None),
        (|run| time_out(run, 100..121), Some("only 20 of 41 puts")),
        (|run| repeat(run, 100), None),
        (|run| repeat(run, 310), Some("got 1 messages again")),
        (|run| run.episodes[0].named_ms = Some(130_001), Some("named only after 30001 ms")),
        (|run| run.episodes[0].cleared_ms = Some(200_001), Some("cleared only after 60001 ms")),
        (|run| run.began_ms = 600_000, Some("no event was measured")),
    ];
    for (change, expected) in rows {
        let mut run = passing_run();
        change(&mut run);
        check(&run, true, expected);
        check(&run, false, None);
    }
}

fn turn(during_ms: Range<u64>) -> Turn {
    Turn { takes: "the disk", during_ms, machine: MachineLoad::default() }
}

#[test]
fn a_turn_is_judged_by_counts_and_time_limits() {
    fn refuse(run: &mut Run, number: usize) {
        run.lanes[0].sent[number].put.fate = PutStatus::Refused("THROTTLED".to_owned());
    }
    let late = Some("1 of 50 events of the others did not arrive in time");
    let rows: [(Change, Option<&str>); 10] = [
        (|_| {}, None),
        (|run| run.lanes[0].arrivals[10..60].iter_mut().for_each(|it| it.at_ms += 2_000), None),
        (|run| run.lanes[0].arrivals[10].at_ms += 2_001, late),
        (|run| run.lanes[0].arrivals[60].at_ms += 2_001, None),
        (|run| drop(run.lanes[0].arrivals.remove(59)), late),
        (|run| refuse(run, 30), Some("1 of 50 puts of the others failed")),
        (|run| refuse(run, 9), None),
        (|run| run.turns[0].during_ms.end = 59_000, Some("the others put only 49 events, and a verdict needs 50")),
        (|run| delay_during_node_fault(run, 10_000), None),
        (|run| delay_during_node_fault(run, 10_001), late),
    ];
    for (row, (change, expected)) in rows.into_iter().enumerate() {
        let mut run = Run { turns: vec![turn(10_000..60_000)], ..passing_run() };
        change(&mut run);
        let findings = judge(&run, true).findings;
        let of_turn = findings.iter().filter_map(|it| it.strip_prefix("while one account took the disk, "));
        assert_eq!(of_turn.collect::<Vec<_>>(), Vec::from_iter(expected), "row {row}: {findings:?}");
    }
}

fn delay_during_node_fault(run: &mut Run, ms: u64) {
    run.turns[0].during_ms = 90_000..140_000;
    run.lanes[0].arrivals[110].at_ms += ms;
}

#[test]
fn the_p99_is_reported_with_and_without_stalls_and_fails_nothing() {
    for (stall_ms, rest) in [(74_900..75_000, 300), (74_900..75_400, 0), (75_200..75_400, 200), (75_100..75_150, 250)] {
        let mut run = Run { turns: vec![turn(10_000..60_000), turn(40_000..90_000)], ..passing_run() };
        run.lanes[0].arrivals[75].at_ms += 300;
        run.turns[1].machine.stalls_ms.push(stall_ms);
        check(&run, true, None);
        let figures = judge(&run, true).figures;
        assert_eq!(percentile_ms(&figures, &run.turns[0], 99), Some(0));
        assert_eq!(percentile_ms(&figures, &run.turns[1], 99), Some(300));
        assert_eq!(p99_without_stalls_ms(&figures, &run.turns[1]), Some(rest));
    }
}
