//! The simulation tests and their choice of seeds.

use std::io::Write;
use std::thread::available_parallelism;

use super::campaign::{campaign, run_all};
use super::injected_faults::{INJECTED_BUGS, InjectedBug};
use super::run::{CHANGES_SEED, GROWTH_SEED, ORDERED_SEED, Report, simulate};

/// Regression seeds that failed in the past.
const REGRESSION_SEEDS: [u64; 9] = [322, 1_010, 1_028, 1_228, 1_484, 1_541, 1_917, 2_086, 2_758];

pub(crate) fn describe(report: &Report) -> String {
    let tail = report.lines.iter().rev().take(60).rev().cloned().collect::<Vec<_>>().join("\n");
    format!(
        "{:?}\n{:?}\noperations {}, deliveries {}, {} ms\n{}\n--- history\n{tail}",
        report.shape,
        report.faults,
        report.operations,
        report.delivered,
        report.simulated_ms,
        report.wrong.join("\n")
    )
}

fn number(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("`{name}` is `{value}`, which is no number")))
}

/// Runs a fixed range of seeds, or as many as fit in `BASCULE_SIMULATION_MINUTES`. All must pass.
#[test]
fn seeds_hold() {
    let cores = available_parallelism().map_or(1, usize::from);
    let jobs = number("BASCULE_SIMULATION_JOBS").map_or(cores, |jobs| usize::try_from(jobs).unwrap().max(1));
    let first = number("BASCULE_SIMULATION_SEED");
    match number("BASCULE_SIMULATION_MINUTES") {
        Some(minutes) => campaign(first.unwrap_or(1_000), minutes, jobs),
        None => fixed(first, number("BASCULE_SIMULATION_SEEDS"), jobs),
    }
}

/// Runs the given seeds. By default, runs the first (five in a long run) and the regression seeds.
fn fixed(first: Option<u64>, count: Option<u64>, jobs: usize) {
    let once_failed = REGRESSION_SEEDS.into_iter().filter(move |_| first.is_none());
    let first = first.unwrap_or(1);
    let usual = if bascule_tests::is_long() { 5 } else { 1 };
    let seeds = (first..first + count.unwrap_or(usual)).chain(once_failed);
    let mut failed = Vec::new();
    let stuck = run_all(jobs, Box::new(seeds.map(|seed| (seed, InjectedBug::Nothing))), |report| {
        let Some(report) = report else { return };
        let outcome = if report.wrong.is_empty() { "holds" } else { "FAILED" };
        let _ = writeln!(
            std::io::stderr(),
            "seed {}: {outcome}, {} operations, {} deliveries, {} ms simulated, {:?}",
            report.shape.seed,
            report.operations,
            report.delivered,
            report.simulated_ms,
            report.faults
        );
        if !report.wrong.is_empty() {
            failed.push(describe(&report));
        }
    });
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    assert_eq!(stuck, Ok(()), "a seed does not end");
}

/// A seed always produces the same history, regardless of concurrent runs.
#[test]
fn same_seed_gives_the_same_history() {
    let seed = 3;
    let beside = std::thread::spawn(move || simulate(seed + 1, InjectedBug::Nothing));
    let one = simulate(seed, InjectedBug::Nothing);
    beside.join().unwrap();
    let other = simulate(seed, InjectedBug::Nothing);
    if let Some((at, (one, other))) =
        one.lines.iter().zip(&other.lines).enumerate().find(|(_, (one, other))| one != other)
    {
        panic!("seed {seed}: line {at} is\n{one}\nand then\n{other}");
    }
    assert_eq!(one.hash, other.hash, "seed {seed}");
}

fn found(bug: InjectedBug, within: u64) {
    assert!(INJECTED_BUGS.contains(&bug));
    for seed in 1..=within {
        let report = simulate(seed, bug);
        if let Some(wrong) = report.wrong.first() {
            let _ = writeln!(std::io::stderr(), "{bug:?}: seed {seed}: {wrong}");
            return;
        }
    }
    panic!("{bug:?} was not found in {within} seeds");
}

#[test]
fn records_acknowledged_before_they_are_synced_are_found() {
    found(InjectedBug::AckBeforeSync, 20);
}

#[test]
fn entries_acknowledged_before_a_quorum_has_them_are_found() {
    found(InjectedBug::AckBeforeQuorum, 20);
}

#[test]
fn archived_events_left_out_by_a_flush_are_found() {
    found(InjectedBug::UnflushedArchive, 10);
}

#[test]
fn deliveries_during_an_old_lease_are_found() {
    let is_found = |seed| simulate(seed, InjectedBug::EarlyDelivery).wrong.iter().any(|it| it.starts_with("fencing"));
    assert!((1..=40).any(is_found));
}

#[test]
fn lost_vote_is_detected() {
    found(InjectedBug::LostVote, 40);
}

#[test]
fn entries_applied_twice_are_found() {
    found(InjectedBug::DoubleApply, 20);
}

#[test]
fn stale_reads_are_found() {
    found(InjectedBug::StaleRead, 20);
}

#[test]
fn outcomes_dropped_by_checkpoints_are_detected() {
    found(InjectedBug::DroppedException, 40);
}

#[test]
fn rows_flushed_before_their_audit_records_are_found() {
    found(InjectedBug::UnsyncedAudit, 40);
}

#[test]
fn a_body_that_is_released_early_or_never_is_found() {
    for (bug, fault) in [(InjectedBug::EarlyRelease, "Mis"), (InjectedBug::LeakedBody, "Leaked")] {
        let is_found = |seed| simulate(seed, bug).wrong.iter().any(|it| it.starts_with("bodies") && it.contains(fault));
        assert!((1..=3).any(is_found), "{bug:?} was not found");
    }
}

#[test]
fn events_of_a_key_are_stored_once_and_delivered_in_order() {
    let seeds: u64 = if bascule_tests::is_long() { 6 } else { 2 };
    for number in 1..=seeds {
        let report = simulate(number * ORDERED_SEED, InjectedBug::Nothing);
        assert!(report.wrong.is_empty(), "{}", describe(&report));
        let (delivered, repeated) = (report.delivered_in_order, report.repeated);
        assert!(delivered >= 100 && repeated > 0, "{delivered} in order, {repeated} repeated: {}", describe(&report));
    }
}

/// Searches for the first seed in which this check reports the bug.
fn found_by(bug: InjectedBug, check: &str, within: u64) {
    let is_found = |seed| simulate(seed, bug).wrong.iter().any(|wrong| wrong.starts_with(check));
    assert!((1..=within).any(is_found), "`{check}` did not find {bug:?} in {within} seeds");
}

#[test]
fn keys_keep_their_order_and_tokens_while_groups_are_added() {
    let seeds: u64 = if bascule_tests::is_long() { 6 } else { 2 };
    for number in 1..=seeds {
        let report = simulate(number * GROWTH_SEED, InjectedBug::Nothing);
        assert!(report.wrong.is_empty() && report.moved > 0, "{} moved: {}", report.moved, describe(&report));
    }
}

#[test]
fn an_early_hand_over_of_a_slot_is_found() {
    found_by(InjectedBug::EarlyHandOver, "key order", 20);
}

#[test]
fn early_promotion_is_found() {
    found_by(InjectedBug::EarlyPromotion, "key order:", 3);
}

#[test]
fn fallback_to_another_group_is_found() {
    found_by(InjectedBug::FallbackGroup, "key order:", 20);
}

#[test]
fn token_recorded_before_its_commit_is_found() {
    found_by(InjectedBug::TokenBeforeCommit, "I1: written and lost", 20);
}

#[test]
fn backlogs_keep_their_order_through_changes_and_faults_of_single_links() {
    let seeds: u64 = if bascule_tests::is_long() { 8 } else { 2 };
    let reports = Vec::from_iter((1..=seeds).map(|number| simulate(number * CHANGES_SEED, InjectedBug::Nothing)));
    for report in &reports {
        assert!(report.wrong.is_empty() && report.fifo_messages >= 100, "{}", describe(report));
    }
    assert!(reports.iter().any(|report| report.had_unreachable_group));
}

#[test]
fn a_backlog_that_a_new_arn_drops_is_found() {
    found_by(InjectedBug::DroppedBacklog, "backlog:", 2);
}

#[test]
fn two_orders_at_one_queue_are_found() {
    found_by(InjectedBug::OrderPerTarget, "FIFO order:", 5);
}

#[test]
fn a_backlog_that_stays_unordered_is_found() {
    found_by(InjectedBug::UnorderedBacklog, "FIFO order:", 2);
}

#[test]
fn an_unreachable_group_that_looks_empty_is_found() {
    found_by(InjectedBug::UnreachableIsEmpty, "reach:", 10);
}
