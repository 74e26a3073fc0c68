//! Decides from the record of a run whether the campaign has passed.
//!
//! In: puts, arrivals, faults and turns, with their times.
//! Out: findings, and the figures of each workload.
//! Never: I/O, a clock, a finding from a percentile, or a pass for a workload or turn that was not measured.

use std::collections::BTreeMap;
use std::ops::Range;

use bascule_tests::ledger::{Ledger, LedgerReport, PutStatus};
use bascule_tests::producers::SentEvent;

use super::faults::NODE_PAUSES;
use super::keys::{disorder, key_of};
use super::record::{Arrival, Episode, LaneRecord, Run, Turn, Victim};
use super::workloads::BAD;
use super::workloads::WORKLOADS;

/// The time from put to arrival of an event that no fault touches.
pub const ARRIVAL_LIMIT_MS: u64 = 2_000;
/// The same during a node's fault.
pub const NODE_FAULT_LIMIT_MS: u64 = 10_000;
/// The same while a node is paused. A client waits 10 s for that node's reply before it puts the event through another.
pub const PAUSE_LIMIT_MS: u64 = 10_000 + ARRIVAL_LIMIT_MS;
/// The time in which a fault must be named.
pub const NAMING_LIMIT_MS: u64 = 30_000;
/// The time in which a repaired fault must clear.
pub const CLEARING_LIMIT_MS: u64 = 60_000;
/// The events that the other accounts must put in a turn. The workloads offer more than twice as many in the shortest.
pub const LEAST_EVENTS_IN_TURN: usize = 50;
/// The default visibility timeout of a queue.
const VISIBILITY_MS: u64 = 30_000;

/// How faults affect one event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    /// Not at all.
    Untouched,
    /// It was put during a node's fault.
    NodeFault,
    /// It was put while a node was paused.
    Pause,
    /// A node received it for a worker just as it failed, so it stayed hidden for the visibility timeout.
    HeldByNode,
    /// It was made to fail, or its own worker was slow.
    Touched,
}

impl Exposure {
    const fn limit_ms(self) -> u64 {
        match self {
            Self::Untouched => ARRIVAL_LIMIT_MS,
            Self::NodeFault => NODE_FAULT_LIMIT_MS,
            Self::Pause => PAUSE_LIMIT_MS,
            Self::HeldByNode => NODE_FAULT_LIMIT_MS + VISIBILITY_MS,
            Self::Touched => u64::MAX,
        }
    }
}

/// The figures of one workload.
#[derive(Debug)]
pub struct Figures {
    /// Whether its events are put, and not scheduled.
    pub is_put: bool,
    /// Its puts, reconciled with its arrivals.
    pub account: LedgerReport,
    /// For each event, the time to its first arrival and when it was put, fastest first.
    pub delays: BTreeMap<Exposure, Vec<(u64, u64)>>,
}

/// What became of the other accounts' events in one turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TurnCounts {
    /// The events that they put.
    pub puts: usize,
    /// Those that were not acknowledged.
    pub failed: usize,
    /// Those that were acknowledged, and arrived within their limit.
    pub in_time: usize,
}

/// The result of a run.
#[derive(Debug)]
pub struct Verdict {
    /// What is wrong. The campaign has passed if there is nothing.
    pub findings: Vec<String>,
    /// The figures, in the order of the run's lanes.
    pub figures: Vec<Figures>,
}

/// Judges a run. Unless it `is_timed`, nothing counts that a slow machine could cause.
pub fn judge(run: &Run, is_timed: bool) -> Verdict {
    let mut verdict = Verdict { findings: run.errors.clone(), figures: Vec::new() };
    for lane in &run.lanes {
        let is_put = WORKLOADS.iter().all(|it| it.name != lane.name || it.uses_bus());
        let figures = Figures { is_put, account: account(lane), delays: delays(run, lane) };
        let mut found = losses(lane, &figures.account);
        if is_ordered(lane) {
            found.extend(disorder(&lane.arrivals));
        }
        if is_timed {
            found.extend(late_events(run, &figures));
            found.extend(failed_puts(run, lane));
            found.extend(repeated_work(run, lane));
        }
        verdict.findings.extend(found.iter().map(|text| format!("`{}`: {text}", lane.name)));
        verdict.figures.push(figures);
    }
    for episode in &run.episodes {
        let what = format!("{} ({}, second {})", episode.fault, episode.victim, second(run, episode.began_ms));
        verdict.findings.extend(reporting(episode, is_timed).iter().map(|text| format!("{what}: {text}")));
    }
    for turn in run.turns.iter().filter(|_| is_timed) {
        let found = isolation(turn_counts(run, &verdict.figures, turn));
        verdict.findings.extend(found.iter().map(|text| format!("while one account took {}, {text}", turn.takes)));
    }
    verdict
}

/// Counts the events of all workloads that were put, or were due, during a turn.
pub fn turn_counts(run: &Run, figures: &[Figures], turn: &Turn) -> TurnCounts {
    let sent = run.lanes.iter().flat_map(|lane| &lane.sent).filter(|sent| turn.during_ms.contains(&sent.began_ms));
    let in_time = figures.iter().flat_map(|it| &it.delays).map(|(exposure, delays)| {
        delays.iter().filter(|(ms, put_ms)| *ms <= exposure.limit_ms() && turn.during_ms.contains(put_ms)).count()
    });
    TurnCounts {
        puts: sent.clone().count(),
        failed: sent.filter(|sent| !is_acknowledged(sent)).count(),
        in_time: in_time.sum(),
    }
}

/// The checks of each workload also find a failed or late event, but they cannot say which turn caused it.
fn isolation(TurnCounts { puts, failed, in_time }: TurnCounts) -> Vec<String> {
    let (mut found, late) = (Vec::new(), puts.saturating_sub(failed + in_time));
    if puts < LEAST_EVENTS_IN_TURN {
        found.push(format!("the others put only {puts} events, and a verdict needs {LEAST_EVENTS_IN_TURN}"));
    }
    if failed > 0 {
        found.push(format!("{failed} of {puts} puts of the others failed"));
    }
    if late > 0 {
        found.push(format!("{late} of {puts} events of the others did not arrive in time"));
    }
    found
}

/// A percentile of the time from put to arrival, over all events that were put during a turn. The runs of
/// schedules are left out: they wait for the Scheduler's next tick, which would decide the p99 by chance.
pub fn percentile_ms(figures: &[Figures], turn: &Turn, percent: usize) -> Option<u64> {
    percentile_without(figures, turn, percent, &[])
}

/// The p99 after the machine's stalls are subtracted from the time of each event that met them.
pub fn p99_without_stalls_ms(figures: &[Figures], turn: &Turn) -> Option<u64> {
    percentile_without(figures, turn, 99, &turn.machine.stalls_ms)
}

fn percentile_without(figures: &[Figures], turn: &Turn, percent: usize, stalls_ms: &[Range<u64>]) -> Option<u64> {
    let all = figures.iter().filter(|it| it.is_put).flat_map(|figures| figures.delays.values().flatten());
    let rest = |&(ms, put_ms): &(u64, u64)| {
        let overlaps = stalls_ms.iter().map(|it| it.end.min(put_ms + ms).saturating_sub(it.start.max(put_ms)));
        ms.saturating_sub(overlaps.sum())
    };
    let mut delays: Vec<u64> = all.filter(|(_, put_ms)| turn.during_ms.contains(put_ms)).map(rest).collect();
    delays.sort_unstable();
    delays.get((delays.len() * percent).div_ceil(100).checked_sub(1)?).copied()
}

/// The second of the run that a time lies in.
pub const fn second(run: &Run, at_ms: u64) -> u64 {
    at_ms.saturating_sub(run.began_ms) / 1_000
}

fn is_ordered(lane: &LaneRecord) -> bool {
    WORKLOADS.iter().any(|it| it.name == lane.name && it.is_ordered())
}

fn ledger_of_puts(lane: &LaneRecord) -> Ledger {
    let mut ledger = Ledger::default();
    lane.sent.iter().for_each(|sent| ledger.put(&sent.put, &[lane.name]));
    ledger
}

/// Reconciles a workload's puts with its arrivals.
pub fn account(lane: &LaneRecord) -> LedgerReport {
    let mut ledger = ledger_of_puts(lane);
    lane.arrivals.iter().for_each(|arrival| ledger.delivered(lane.name, &arrival.event));
    if let Some(counts) = lane.counts {
        ledger.counted(lane.name, counts);
    }
    ledger.report()
}

fn losses(lane: &LaneRecord, account: &LedgerReport) -> Vec<String> {
    let mut found = Vec::from_iter(account.ensure_complete().err().map(|error| error.to_string()));
    if account.expected == 0 {
        found.push("no put was acknowledged".to_owned());
    }
    // The ledger excuses pending events, but all faults have been repaired.
    if account.lost.is_empty() && !account.absent.is_empty() {
        let counts = lane.counts.unwrap_or_default();
        found.push(format!("{} events never arrived; the daemon has {counts:?}", account.absent.len()));
    }
    if let Some(archived) = &lane.archived {
        let mut ledger = ledger_of_puts(lane);
        archived.iter().for_each(|event| ledger.delivered(lane.name, event));
        found.extend(ledger.report().ensure_exact().err().map(|error| format!("in its archive, {error}")));
    }
    found
}

/// Whether an event that is put at this time can meet the fault. That includes one that is still on its way.
fn meets(episode: &Episode, at_ms: u64) -> bool {
    let end_ms = episode.cleared_ms.unwrap_or(u64::MAX);
    at_ms + ARRIVAL_LIMIT_MS >= episode.began_ms && at_ms <= end_ms
}

fn node_faults(run: &Run) -> impl Iterator<Item = &Episode> {
    run.episodes.iter().filter(|episode| matches!(episode.victim, Victim::Node(_)))
}

fn exposure(run: &Run, lane: &str, sent: &SentEvent, first: &Arrival) -> Exposure {
    let met = run.episodes.iter().filter(|episode| meets(episode, sent.began_ms));
    let each = met.map(|episode| match episode.victim {
        Victim::BadEvents(name) if name == lane && sent.detail_type == BAD => Exposure::Touched,
        Victim::Worker(name) if name == lane => Exposure::Touched,
        Victim::Node(_) if first.receive_count > 1 && sent.began_ms <= episode.began_ms + NODE_FAULT_LIMIT_MS => {
            Exposure::HeldByNode
        }
        Victim::Node(_) if episode.fault == NODE_PAUSES => Exposure::Pause,
        Victim::Node(_) => Exposure::NodeFault,
        Victim::BadEvents(_) | Victim::Worker(_) => Exposure::Untouched,
    });
    each.max().unwrap_or(Exposure::Untouched)
}

fn arrivals_by_mark(lane: &LaneRecord) -> BTreeMap<&str, Vec<&Arrival>> {
    let mut by_mark: BTreeMap<&str, Vec<&Arrival>> = BTreeMap::new();
    for arrival in &lane.arrivals {
        by_mark.entry(&arrival.event.mark).or_default().push(arrival);
    }
    by_mark
}

const fn is_acknowledged(sent: &SentEvent) -> bool {
    matches!(sent.put.fate, PutStatus::Acknowledged(_))
}

fn delays(run: &Run, lane: &LaneRecord) -> BTreeMap<Exposure, Vec<(u64, u64)>> {
    let arrivals = arrivals_by_mark(lane);
    let mut delays: BTreeMap<Exposure, Vec<(u64, u64)>> = BTreeMap::new();
    // A message that a node held also held back the later ones of its group.
    let was_held = |it: &&Arrival| {
        it.receive_count > 1 && node_faults(run).any(|fault| meets(fault, it.at_ms.saturating_sub(VISIBILITY_MS)))
    };
    let held: Vec<_> = lane.arrivals.iter().filter(|it| is_ordered(lane) && was_held(it)).collect();
    for sent in lane.sent.iter().filter(|sent| sent.began_ms >= run.began_ms && is_acknowledged(sent)) {
        let Some(first) = arrivals.get(sent.put.mark.as_str()).and_then(|all| all.first()) else { continue };
        let delay = (first.at_ms.saturating_sub(sent.began_ms), sent.began_ms);
        let is_behind = |it: &&Arrival| {
            key_of(&it.event.mark) == key_of(&sent.put.mark) && (sent.began_ms..=first.at_ms).contains(&it.at_ms)
        };
        let least = if held.iter().any(is_behind) { Exposure::HeldByNode } else { Exposure::Untouched };
        delays.entry(exposure(run, lane.name, sent, first).max(least)).or_default().push(delay);
    }
    delays.values_mut().for_each(|all| all.sort_unstable());
    delays
}

fn late_events(run: &Run, figures: &Figures) -> Vec<String> {
    let mut found = Vec::new();
    if !figures.delays.contains_key(&Exposure::Untouched) {
        found.push("no event was measured between faults".to_owned());
    }
    for (exposure, delays) in &figures.delays {
        let limit_ms = exposure.limit_ms();
        let late = &delays[delays.partition_point(|(ms, _)| *ms <= limit_ms)..];
        if let Some((ms, put_ms)) = late.last() {
            let (late, all, second) = (late.len(), delays.len(), second(run, *put_ms));
            found.push(format!(
                "{late} of {all} events took longer than {limit_ms} ms; the slowest took {ms} ms from second {second}"
            ));
        }
    }
    found
}

/// Without this check, a cluster could meet every time limit by refusing events.
fn failed_puts(run: &Run, lane: &LaneRecord) -> Vec<String> {
    let mut found = Vec::new();
    let is_excused = |at_ms| at_ms < run.began_ms || node_faults(run).any(|fault| meets(fault, at_ms));
    let failed: Vec<_> = lane.sent.iter().filter(|sent| !is_acknowledged(sent) && !is_excused(sent.began_ms)).collect();
    if let Some(first) = failed.first() {
        let (count, second, fate) = (failed.len(), second(run, first.began_ms), &first.put.fate);
        found.push(format!("{count} puts failed while all nodes were well; the first in second {second}: {fate:?}"));
    }
    for fault in node_faults(run) {
        let during = lane.sent.iter().filter(|sent| (fault.began_ms..=fault.repaired_ms).contains(&sent.began_ms));
        let (all, acknowledged) = (during.clone().count(), during.filter(|sent| is_acknowledged(sent)).count());
        if acknowledged * 2 <= all {
            let second = second(run, fault.began_ms);
            found.push(format!("only {acknowledged} of {all} puts succeeded during the fault of second {second}"));
        }
    }
    found
}

/// Only a node's fault can lose an acknowledgement. A slow worker must get each message once.
fn repeated_work(run: &Run, lane: &LaneRecord) -> Option<String> {
    let is_repeated = |all: &Vec<&Arrival>| match all[..] {
        [first, again, ..] => again.receive_count > 1 && !node_faults(run).any(|fault| meets(fault, first.at_ms)),
        _ => false,
    };
    let count = arrivals_by_mark(lane).into_values().filter(is_repeated).count();
    (count > 0).then(|| format!("the worker got {count} messages again while all nodes were well"))
}

fn reporting(episode: &Episode, is_timed: bool) -> Vec<String> {
    let naming = match episode.naming_ms() {
        None => Some(format!("it was not named; the last answer was: {}", episode.named_as)),
        Some(ms) if is_timed && ms > NAMING_LIMIT_MS => Some(format!("it was named only after {ms} ms")),
        Some(_) if !episode.stayed_named => Some("it was no longer named before its repair".to_owned()),
        Some(_) => None,
    };
    let clearing = match episode.clearing_ms() {
        None => Some(format!("it did not clear; the last answer was: {}", episode.last_answer)),
        Some(ms) if is_timed && ms > CLEARING_LIMIT_MS => Some(format!("it cleared only after {ms} ms")),
        Some(_) => None,
    };
    naming.into_iter().chain(clearing).collect()
}

#[cfg(test)]
mod tests;
