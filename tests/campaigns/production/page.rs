//! Formats the reports of the production campaign.

use std::fmt::Write as _;
use std::time::Duration;

use super::parts::{PART_TIME, Part};
use super::record::Run;
use super::verdict::{self, Exposure, TurnCounts, Verdict};
use super::workloads::{ACCOUNTS, Destination, Package, Sender, WORKLOADS, Workload};
use super::world::World;
use crate::arguments::Arguments;
use crate::report;

/// The name of a part's report, without its extension.
pub(super) fn report_name(part: Part) -> String {
    format!("production-{}", part.name())
}

/// The page with the result of each part that ran.
pub(super) fn overview(arguments: &Arguments, summaries: &[(Part, String)]) -> String {
    let Arguments { typed, seed, .. } = arguments;
    let mut text = format!("# Campaign `production`\n\n`./x campaign {typed}`, with seed {seed}.\n\n");
    text += &header("part | result");
    for (part, summary) in summaries {
        let _ = writeln!(text, "| [{}]({}.md) | {summary} |", part.name(), report_name(*part));
    }
    text
}

/// The content of a part's report.
pub(super) struct Page<'a> {
    pub(super) arguments: &'a Arguments,
    pub(super) part: Part,
    pub(super) commit: &'a str,
    pub(super) world: &'a World,
    pub(super) run: &'a Run,
    pub(super) verdict: &'a Verdict,
    pub(super) took: Duration,
}

impl Page<'_> {
    /// The verdict in words.
    pub(super) fn summary(&self) -> String {
        let events: usize = self.verdict.figures.iter().map(|figures| figures.account.expected).sum();
        let played = match self.part {
            Part::Faults => format!("{} faults", self.run.episodes.len()),
            _ => format!("{} turns", self.run.turns.len()),
        };
        let size = format!("{} workloads, {events} events, {played}, in {}", self.run.lanes.len(), duration(self.took));
        match self.verdict.findings.len() {
            0 => format!("PASSED: {size}"),
            count => format!("FAILED: {size}, {count} findings"),
        }
    }

    pub(super) fn text(&self) -> String {
        let Arguments { typed, seed, is_short, daemon, .. } = self.arguments;
        let (broker, limits) = if *is_short {
            ("a fake of NATS", "This is the short form, which checks no time limits.".to_owned())
        } else {
            ("nats-server", limits())
        };
        let (goal, played) = match self.part {
            Part::Faults => ("every fault is named while it lasts and clears after its repair", self.faults()),
            _ => ("a greedy account harms no other", self.turns()),
        };
        let left_out: Vec<_> = WORKLOADS.iter().map(|it| it.name).filter(|it| self.world.lane(it).is_err()).collect();
        let rows = [
            ("commit", format!("{}, {}", self.commit, report::profile())),
            ("daemon", daemon.as_ref().map_or_else(|| "the same".to_owned(), |it| format!("`{}`", it.display()))),
            ("command", format!("`./x campaign {typed}`")),
            ("seed", seed.to_string()),
            ("machine", report::machine()),
            ("cluster", format!("3 nodes, {} shard groups", self.world.cluster.groups)),
            ("broker", broker.to_owned()),
            ("clients that did not run", if left_out.is_empty() { "none".to_owned() } else { left_out.join(", ") }),
            ("took", duration(self.took)),
        ];
        format!(
            "# Campaign `production`, part `{}`\n\n\
             All workloads run at once. The part passes if every acknowledged event arrives, if those that pass a bus are archived once,\n\
             and if {goal}.\n\n\
             {limits}\n\n| | |\n|---|---|\n{}\n{}{}\n{played}\n**{}**\n{}",
            self.part.name(),
            rows.map(|(name, value)| format!("| {name} | {value} |\n")).concat(),
            self.counts(),
            if *is_short { String::new() } else { self.delays() },
            self.summary(),
            self.verdict.findings.iter().map(|wrong| report::finding(wrong)).collect::<String>(),
        )
    }

    fn counts(&self) -> String {
        let mut text = header("workload | account | from | to | puts | acknowledged | missing | repeats | archived");
        for ((lane, record), figures) in self.world.lanes.iter().zip(&self.run.lanes).zip(&self.verdict.figures) {
            let (account, puts) = (&figures.account, record.sent.len());
            let (acknowledged, missing, repeats) = (account.expected, account.absent.len(), account.repeats());
            let archived = record.archived.as_ref().map(|events| events.len().to_string()).unwrap_or_default();
            let workload = describe(lane.workload);
            let _ = writeln!(text, "| {workload} | {puts} | {acknowledged} | {missing} | {repeats} | {archived} |");
        }
        text
    }

    fn delays(&self) -> String {
        let mut text = "\nFrom put to first arrival, in ms: p50 / p99 / maximum (events).\n\n".to_owned()
            + &header(
                "workload | untouched | during a node's fault | during its pause | held by the failed node | failing, or slow worker",
            );
        for (record, figures) in self.run.lanes.iter().zip(&self.verdict.figures) {
            let cells =
                [Exposure::Untouched, Exposure::NodeFault, Exposure::Pause, Exposure::HeldByNode, Exposure::Touched]
                    .map(|it| {
                        let Some(delays) = figures.delays.get(&it) else { return String::new() };
                        let at = |percent: usize| delays[(delays.len() * percent).div_ceil(100) - 1].0;
                        format!("{} / {} / {} ({})", at(50), at(99), at(100), delays.len())
                    });
            let _ = writeln!(text, "| {} | {} |", record.name, cells.join(" | "));
        }
        text
    }

    fn turns(&self) -> String {
        let mut text = format!(
            "In each turn, the other accounts must put at least {} events, and all must arrive in time.\n\
             The times from put to arrival, in ms, and the machine's load are only reported.\n\n",
            verdict::LEAST_EVENTS_IN_TURN
        );
        text += &header(
            "seconds | one account takes | puts of the others | failed | in time | p50 | p99 | maximum | p99 without stalls | the machine",
        );
        for turn in &self.run.turns {
            let ms = |percent| verdict::percentile_ms(&self.verdict.figures, turn, percent);
            let cells = [ms(50), ms(99), ms(100), verdict::p99_without_stalls_ms(&self.verdict.figures, turn)]
                .map(|ms| ms.map(|ms| ms.to_string()).unwrap_or_default());
            let [from, to] = [turn.during_ms.start, turn.during_ms.end].map(|ms| verdict::second(self.run, ms));
            let TurnCounts { puts, failed, in_time } = verdict::turn_counts(self.run, &self.verdict.figures, turn);
            let (takes, times, machine) = (turn.takes, cells.join(" | "), &turn.machine);
            let _ =
                writeln!(text, "| {from} to {to} | {takes} | {puts} | {failed} | {in_time} | {times} | {machine} |");
        }
        text
    }

    fn faults(&self) -> String {
        let mut text = header("seconds | fault | of | named after, ms | cleared after, ms | answer");
        for it in &self.run.episodes {
            let [from, to] = [it.began_ms, it.repaired_ms].map(|ms| verdict::second(self.run, ms));
            let [named, cleared] =
                [it.naming_ms(), it.clearing_ms()].map(|ms| ms.map_or_else(|| "never".to_owned(), |ms| ms.to_string()));
            let (fault, victim, answer) = (it.fault, it.victim, it.named_as.replace(['|', '\n'], " "));
            let _ = writeln!(text, "| {from} to {to} | {fault} | {victim} | {named} | {cleared} | {answer} |");
        }
        text
    }
}

fn duration(took: Duration) -> String {
    let seconds = took.as_secs();
    if took > PART_TIME {
        return format!("{seconds} s, which is more than the {} minutes planned for a part", PART_TIME.as_secs() / 60);
    }
    format!("{seconds} s")
}

fn limits() -> String {
    format!(
        "An event that no fault touches has {} ms to arrive, {} ms during a node's fault and {} ms during its pause.\n\
         A message that a node held when it failed\n\
         also has its visibility timeout. A fault has {} ms to be named, and {} ms to clear.",
        verdict::ARRIVAL_LIMIT_MS,
        verdict::NODE_FAULT_LIMIT_MS,
        verdict::PAUSE_LIMIT_MS,
        verdict::NAMING_LIMIT_MS,
        verdict::CLEARING_LIMIT_MS,
    )
}

fn header(columns: &str) -> String {
    format!("| {columns} |\n|{}\n", "---|".repeat(columns.split('|').count()))
}

/// The first four cells of a workload's row.
fn describe(workload: &Workload) -> String {
    let client = |package| match package {
        Package::Rust => "rust client".to_owned(),
        Package::Cli => "CLI".to_owned(),
        Package::Driver(language) => format!("{language} client"),
    };
    let from = match workload.sender {
        Sender::Traffic => "3 producers".to_owned(),
        Sender::Client(package) => client(package),
        Sender::Keys => "keys and tokens".to_owned(),
        Sender::Schedules => "schedules".to_owned(),
    };
    let to = match workload.destination {
        Destination::Webhook => "webhook".to_owned(),
        Destination::Broker => "broker".to_owned(),
        Destination::Pipe => "queue, pipe, webhook".to_owned(),
        Destination::Queue(package) => format!("queue, {}", client(package)),
    };
    format!("{} | {} | {from} | {to}", workload.name, ACCOUNTS[workload.account])
}
