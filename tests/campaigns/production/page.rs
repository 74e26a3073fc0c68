//! Formats the report of the production campaign.

use std::fmt::Write as _;
use std::time::Instant;

use super::record::Run;
use super::verdict::{self, Exposure, Verdict};
use super::workloads::{ACCOUNTS, Destination, Package, Sender, WORKLOADS, Workload};
use super::world::World;
use crate::arguments::Arguments;
use crate::report;

/// The content of the report.
pub(super) struct Page<'a> {
    pub(super) arguments: &'a Arguments,
    pub(super) commit: &'a str,
    pub(super) world: &'a World,
    pub(super) run: &'a Run,
    pub(super) verdict: &'a Verdict,
    pub(super) began: Instant,
}

impl Page<'_> {
    /// The verdict in words.
    pub(super) fn summary(&self) -> String {
        let events: usize = self.verdict.figures.iter().map(|figures| figures.account.expected).sum();
        let size = format!("{} workloads, {events} events, {} faults", self.run.lanes.len(), self.run.episodes.len());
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
            ("took", format!("{} s", self.began.elapsed().as_secs())),
        ];
        format!(
            "# Campaign `production`\n\n\
             All workloads run at once. The campaign passes if every acknowledged event arrives, if those that pass a bus are archived once,\n\
             and if every fault is named while it lasts and clears after its repair.\n\n\
             {limits}\n\n| | |\n|---|---|\n{}\n{}{}\n{}\n**{}**\n{}",
            rows.map(|(name, value)| format!("| {name} | {value} |\n")).concat(),
            self.counts(),
            if *is_short { String::new() } else { self.delays() },
            self.faults(),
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
        text += &format!(
            "\n{}",
            header("one account takes | p50 of the others, ms | p99 | maximum | p99 without stalls | the machine")
        );
        for turn in &self.run.turns {
            let ms = |percent| verdict::percentile_ms(&self.verdict.figures, turn, percent);
            let cells = [ms(50), ms(99), ms(100), verdict::p99_without_stalls_ms(&self.verdict.figures, turn)]
                .map(|ms| ms.map(|ms| ms.to_string()).unwrap_or_default());
            let _ = writeln!(text, "| {} | {} | {} |", turn.takes, cells.join(" | "), turn.machine);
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
        Destination::Queue(package) => format!("queue, {}", client(package)),
    };
    format!("{} | {} | {from} | {to}", workload.name, ACCOUNTS[workload.account])
}
