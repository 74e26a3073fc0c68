//! Holds all measurements and compares them with the performance goals.

use std::time::Duration;

use bascule_bench_cluster::spread::Spread;

use crate::gaps::Gaps;
use crate::overload;
use crate::rows::{ROWS, Round, Sample};

/// The syncs of one system during a traced workload.
#[derive(Debug, Clone)]
pub struct Synced {
    /// The workload's name.
    pub row: &'static str,
    /// The total syncs of all servers.
    pub syncs: u64,
    /// Events that were acknowledged.
    pub events: u64,
    /// The duration of the workload.
    pub took: Duration,
}

/// A performance goal, its measured value, and whether the goal is met.
#[derive(Debug, Clone)]
pub struct Verdict {
    /// The benchmark's name.
    pub goal: &'static str,
    /// What is measured.
    pub what: &'static str,
    /// Bascule's result.
    pub ours: Option<Spread>,
    /// The result of NATS, or another baseline.
    pub beside: Option<Spread>,
    /// The value that the goal limits.
    pub figure: Option<Spread>,
    /// The goal in words.
    pub limit: &'static str,
    /// Whether the median meets the goal. `None` if a measurement is missing.
    pub is_reached: Option<bool>,
}

/// All results of a benchmark run.
#[derive(Debug, Clone)]
pub struct Figures {
    /// The commit.
    pub commit: String,
    /// The machine.
    pub machine: String,
    /// The command-line arguments.
    pub words: Vec<String>,
    /// Rounds of load.
    pub rounds: Vec<Round>,
    /// Floods.
    pub overload: Vec<overload::Sample>,
    /// Gaps after leader kills.
    pub kills: Gaps,
    /// Gaps during leader pauses.
    pub pauses: Gaps,
    /// Syncs.
    pub synced: Vec<Synced>,
    /// The duration of the whole benchmark.
    pub took: Duration,
}

impl Figures {
    /// Creates an empty result.
    pub fn new(commit: String, machine: String, words: Vec<String>) -> Self {
        let (kills, pauses) = (Gaps::default(), Gaps::default());
        let (rounds, overload, synced) = (Vec::new(), Vec::new(), Vec::new());
        Self { commit, machine, words, rounds, overload, kills, pauses, synced, took: Duration::ZERO }
    }

    /// Returns one statistic of a workload for each round.
    pub fn each<'a>(&'a self, row: &'a str, figure: impl Fn(&Sample) -> f64 + 'a) -> impl Iterator<Item = f64> + 'a {
        let place = ROWS.iter().position(|known| known.name == row);
        let of = move |round: &Round| round.samples.get(place?)?.as_ref().map(&figure);
        self.rounds.iter().map(move |round| of(round).unwrap_or(f64::NAN))
    }

    /// Summarizes one statistic of a workload across all rounds.
    pub fn over(&self, row: &str, figure: impl Fn(&Sample) -> f64) -> Option<Spread> {
        Spread::of(self.each(row, figure))
    }

    /// Returns a quantile of the raw disk latency for each round, in microseconds.
    pub fn bare(&self, share: f64) -> impl Iterator<Item = f64> + '_ {
        self.rounds.iter().map(move |round| round.bare.at(share))
    }

    fn ratio(&self, ours: &str, peer: &str, figure: impl Fn(&Sample) -> f64) -> Option<Spread> {
        Spread::of(self.each(ours, &figure).zip(self.each(peer, &figure)).map(|(ours, peer)| ours / peer))
    }

    fn against_peer(
        &self,
        (goal, what, limit): (&'static str, &'static str, &'static str),
        (ours, peer): (&str, &str),
        figure: impl Fn(&Sample) -> f64,
        holds: impl Fn(f64) -> bool,
    ) -> Verdict {
        let ratio = self.ratio(ours, peer, &figure);
        Verdict {
            goal,
            what,
            ours: self.over(ours, &figure),
            beside: self.over(peer, &figure),
            figure: ratio,
            limit,
            is_reached: ratio.map(|ratio| holds(ratio.median)),
        }
    }

    /// Evaluates all goals.
    pub fn verdicts(&self) -> Vec<Verdict> {
        let rate = |sample: &Sample| sample.calls.rate();
        let p99 = |sample: &Sample| sample.calls.at(0.99);
        let batches = ("batches", "events/s, batches of 10, 16 open; NATS' batches", "≥ 1.5");
        let singles = ("batches", "the same; NATS with 160 single messages open", "≥ 1.5");
        let mut all = vec![
            self.against_peer(
                ("throughput", "events/s, 128 open, gathered by the client", "≥ 1.3 (stretch 2)"),
                ("publish, 128 open", "NATS, 128 open"),
                rate,
                |ratio| ratio >= 1.3,
            ),
            self.against_peer(
                ("throughput", "the same, a call for each", "≥ 1.3 (stretch 2)"),
                ("put, 128 open", "NATS, 128 open"),
                rate,
                |ratio| ratio >= 1.3,
            ),
            self.against_peer(batches, ("put of 10, 16 open", "NATS, batches of 10, 16 open"), rate, |ratio| {
                ratio >= 1.5
            }),
            self.against_peer(singles, ("put of 10, 16 open", "NATS, 160 open"), rate, |ratio| ratio >= 1.5),
            self.against_peer(
                ("latency", "p50 in µs, 1 open", "≤ 1"),
                ("put, 1 open", "NATS, 1 open"),
                |sample| sample.calls.at(0.5),
                |ratio| ratio <= 1.0,
            ),
            self.one_in_flight(),
            self.against_peer(
                ("latency", "p99 in µs, 1 open", "≤ 1 (stretch 0.6)"),
                ("put, 1 open", "NATS, 1 open"),
                p99,
                |ratio| ratio <= 1.0,
            ),
            self.unmatched(),
        ];
        all.extend(self.gaps());
        all.retain(|verdict| verdict.ours.is_some());
        all
    }

    /// Compares the median latency with 1.5 × the same round's disk latency + 0.5 ms.
    fn one_in_flight(&self) -> Verdict {
        let p50 = |sample: &Sample| sample.calls.at(0.5);
        let goals: Vec<f64> = self.bare(0.5).map(|bare| 1.5 * bare + 500.0).collect();
        let figure = Spread::of(self.each("put, 1 open", p50).zip(&goals).map(|(ours, goal)| ours / goal));
        Verdict {
            goal: "latency",
            what: "p50 in µs, 1 open, against 1.5 × fdatasync p50 + 500",
            ours: self.over("put, 1 open", p50),
            beside: Spread::of(goals),
            figure,
            limit: "≤ 1",
            is_reached: figure.map(|figure| figure.median <= 1.0),
        }
    }

    fn unmatched(&self) -> Verdict {
        let cpu = |sample: &Sample| sample.spent.servers * 1e6 / sample.calls.events as f64;
        let (ours, beside) = ("unmatched of 10, 16 open", "put of 10, 16 open");
        let figure = self.ratio(ours, beside, cpu);
        Verdict {
            goal: "unmatched",
            what: "servers' µs of processor per unmatched event, against a matched one's",
            ours: self.over(ours, cpu),
            beside: self.over(beside, cpu),
            figure,
            limit: "≤ 0.2 (stretch 0.1)",
            is_reached: figure.map(|figure| figure.median <= 0.2),
        }
    }

    fn gaps(&self) -> Vec<Verdict> {
        // The bound is two election timeouts plus 500 ms, with default settings.
        let bound = |gaps: &[f64], half: f64, most: f64| {
            Spread::of(gaps.iter().copied()).map(|gap| (half == 0.0 || gap.median < half) && gap.most < most)
        };
        let of = |goal, what, ours: &[f64], peer: &[f64], limit, is_reached| Verdict {
            goal,
            what,
            ours: Spread::of(ours.iter().copied()),
            beside: Spread::of(peer.iter().copied()),
            figure: Spread::of(ours.iter().zip(peer).map(|(ours, peer)| ours / peer)),
            limit,
            is_reached,
        };
        let (kills, pauses) = (&self.kills, &self.pauses);
        let (free, bound_to_one) = ("p50 < 500, max < 1,500 ms", "max ≤ 2,300 ms");
        vec![
            of(
                "failover-puts",
                "leader killed: puts, ms",
                &kills.puts,
                &kills.peer,
                free,
                bound(&kills.puts, 500.0, 1_500.0),
            ),
            of(
                "failover-control",
                "leader killed: control, ms",
                &kills.control,
                &kills.peer,
                bound_to_one,
                bound(&kills.control, 0.0, 2_300.0),
            ),
            of(
                "paused-leader",
                "leader still: puts, ms",
                &pauses.puts,
                &pauses.peer,
                free,
                bound(&pauses.puts, 500.0, 1_500.0),
            ),
            of(
                "paused-leader",
                "leader still: control, ms",
                &pauses.control,
                &pauses.peer,
                bound_to_one,
                bound(&pauses.control, 0.0, 2_300.0),
            ),
        ]
    }
}
