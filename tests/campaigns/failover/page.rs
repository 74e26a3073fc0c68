//! Formats the report of a failover campaign: faults, availability gaps and event totals.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use crate::arguments::Arguments;
use crate::failover::cluster::{GROUPS, UNCONFIRMED_DELIVERIES};
use crate::failover::gaps;
use crate::failover::plan::{Fault, Role};
use crate::failover::recorder::Gaps;
use crate::report;

/// The measurements of one fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultRecord {
    /// The kind of fault.
    pub fault: Fault,
    /// The victim's role.
    pub role: Role,
    /// The victim's node id.
    pub node: u64,
    /// The groups that the victim led (or followed, if it led none), with their terms before and after.
    pub groups: Vec<(u32, u64, u64)>,
    /// Puts in flight at the time of the fault: in total, and at the victim.
    pub unanswered: (usize, usize),
    /// The longest gaps between acknowledgements, from the fault until recovery.
    pub gaps: Gaps,
    /// Entries acknowledged since the previous fault.
    pub acknowledged: u64,
    /// The total term increase of all groups since the previous fault.
    pub terms: u64,
    /// The term increase of the shard groups, an upper bound on their leader changes.
    pub leads_ended: u64,
    /// Duplicate webhook deliveries since the previous fault.
    pub repeats: u64,
    /// The maximum allowed duplicates.
    pub repeats_limit: u64,
    /// Time from the end of the fault, including any restart, until all replicas had caught up.
    pub whole_after: Duration,
    /// Additional time until all acknowledged events had arrived.
    pub drained_after: Duration,
    /// Slow recoveries, which do not fail the campaign.
    pub slow: Vec<String>,
    /// Findings that fail the campaign.
    pub wrong: Vec<String>,
}

/// Returns the maximum duplicates that this many shard leader changes may cause.
#[must_use]
pub const fn repeats_of(leads_ended: u64) -> u64 {
    leads_ended * UNCONFIRMED_DELIVERIES
}

impl FaultRecord {
    fn terms_text(&self) -> String {
        let text = |(group, before, after): &(u32, u64, u64)| format!("{group}: {before}→{after}");
        self.groups.iter().map(text).collect::<Vec<_>>().join(", ")
    }

    fn verdict(&self) -> &'static str {
        match (self.wrong.is_empty(), self.slow.is_empty()) {
            (true, true) => "in order",
            (true, false) => "slow",
            (false, _) => "NOT IN ORDER",
        }
    }
}

/// Formats a progress line.
#[must_use]
pub fn line(number: usize, of: usize, strike: &FaultRecord) -> String {
    format!(
        "fault {number:>3} of {of}: {} of node {}, {} ({}), {} unanswered ({} there), gaps {} ms (one producer {}, control {}), \
         {} acknowledged before, {} terms, {} repeats of {}, whole after {} ms, drained {} ms later: {}",
        strike.fault.word(),
        strike.node,
        strike.role.word(),
        strike.terms_text(),
        strike.unanswered.0,
        strike.unanswered.1,
        strike.gaps.puts.as_millis(),
        strike.gaps.producer.as_millis(),
        strike.gaps.control.as_millis(),
        strike.acknowledged,
        strike.terms,
        strike.repeats,
        strike.repeats_limit,
        strike.whole_after.as_millis(),
        strike.drained_after.as_millis(),
        strike.verdict(),
    )
}

/// The content of the report.
pub struct Page<'a> {
    /// The commit that was checked out when the campaign started.
    pub commit: &'a str,
    /// The campaign's arguments.
    pub arguments: &'a Arguments,
    /// Faults that were planned.
    pub planned: usize,
    /// Every fault.
    pub strikes: &'a [FaultRecord],
    /// Final findings that belong to no single fault.
    pub wrong: &'a [String],
    /// Named totals for the whole campaign.
    pub figures: Vec<(String, u64)>,
    /// The campaign's duration.
    pub took: Duration,
    /// Whether the campaign passed.
    pub has_passed: bool,
}

/// The verdict in words.
#[must_use]
pub fn verdict(page: &Page<'_>) -> String {
    let done = format!("{} of {} faults", page.strikes.len(), page.planned);
    match (page.has_passed, page.arguments.planted) {
        (true, false) => {
            format!("PASSED: {done}, no acknowledged event and no acknowledged write lost, repeats within the bound")
        }
        (true, true) => format!("PASSED: the planted fault was found after {done}"),
        (false, false) => format!("FAILED after {done}, seed {}", page.arguments.seed),
        (false, true) => format!("FAILED: a fault was planted, and {done} did not find it"),
    }
}

/// Formats the number of faults by kind and role.
fn counts(strikes: &[FaultRecord]) -> String {
    let mut rows: BTreeMap<Fault, [usize; Role::ALL.len()]> = BTreeMap::new();
    for strike in strikes {
        let at = Role::ALL.iter().position(|role| *role == strike.role).unwrap_or_default();
        rows.entry(strike.fault).or_default()[at] += 1;
    }
    let names = Role::ALL.map(Role::word).join(" | ");
    let mut text = format!("| fault | {names} | all |\n|{}\n", "---|".repeat(Role::ALL.len() + 2));
    for (fault, row) in rows {
        let cells = row.map(|count| count.to_string()).join(" | ");
        // Writing to a String cannot fail.
        let _ = writeln!(text, "| {} | {cells} | {} |", fault.word(), row.iter().sum::<usize>());
    }
    text
}

/// Formats the term increases by kind of fault.
fn terms(strikes: &[FaultRecord]) -> String {
    let mut rows: BTreeMap<Fault, Vec<u64>> = BTreeMap::new();
    for strike in strikes {
        rows.entry(strike.fault).or_default().push(strike.terms);
    }
    let mut text = "| terms of all groups, a fault | faults | least | p50 | most |\n|---|---|---|---|---|\n".to_owned();
    for (fault, mut row) in rows {
        row.sort_unstable();
        let (least, median, most) = (row[0], row[row.len() / 2], row[row.len() - 1]);
        let _ = writeln!(text, "| {} | {} | {least} | {median} | {most} |", fault.word(), row.len());
    }
    text
}

fn all(strikes: &[FaultRecord]) -> String {
    let head = "| | fault | victim | node | its groups' terms | unanswered (there) | acknowledged before | puts' gap | one producer's | control's | terms | repeats | whole after | drained | |";
    let mut text = format!("{head}\n|{}\n", "---|".repeat(15));
    for (number, strike) in (1..).zip(strikes) {
        let _ = writeln!(
            text,
            "| {number} | {} | {} | {} | {} | {} ({}) | {} | {} | {} | {} | {} | {} of {} | {} | {} | {} |",
            strike.fault.word(),
            strike.role.word(),
            strike.node,
            strike.terms_text(),
            strike.unanswered.0,
            strike.unanswered.1,
            strike.acknowledged,
            strike.gaps.puts.as_millis(),
            strike.gaps.producer.as_millis(),
            strike.gaps.control.as_millis(),
            strike.terms,
            strike.repeats,
            strike.repeats_limit,
            strike.whole_after.as_millis(),
            strike.drained_after.as_millis(),
            strike.verdict(),
        );
    }
    text
}

/// Lists the slow recoveries.
fn slow(strikes: &[FaultRecord]) -> String {
    let rows = (1..).zip(strikes).flat_map(|(number, strike)| strike.slow.iter().map(move |slow| (number, slow)));
    let text: String = rows.map(|(number, slow)| format!("- fault {number}: {slow}\n")).collect();
    if text.is_empty() { "Nothing was slow.\n".to_owned() } else { format!("Slow, and not wrong:\n\n{text}") }
}

/// The report's fixed introduction.
fn introduction() -> String {
    format!(
        "Three daemons in three zones, {GROUPS} shard groups. 8 producers put batches of ten without a key or token over all nodes by the client\n\
         library (`api::client::endpoints`), which gives a node 1 s to answer, goes to the next one when one fails and repeats what certainly was not\n\
         written; one caller writes tags, one after the other, in the same way; consumers empty a queue with a fifth of the events; a receiver takes\n\
         the others. Nodes talk through wires that can be cut. Power is cut in a second cluster of the same kind, whose disks are file systems in\n\
         files; the first one's folders lie on the machine's own, so that its gaps are what they are there. Faults are drawn by the seed, and their victims by what nodes lead at that moment, for\n\
         which now and then a node is drained before, so that there is one that leads nothing, or two things;\n\
         each waits for 1,000 acknowledged events since the one before, and for a put that its victim has not answered. After each, all replicas must\n\
         catch up and every event acknowledged by then must arrive; every tenth time all callers are held, and every event and every written tag is\n\
         looked for.\n\n\
         A gap is the longest time without an acknowledgement between the fault and the moment when all replicas have caught up: of all producers\n\
         together, of the one producer that waited longest, and of the writer of tags. The producers use no ordering keys, so failover-control is measured\n\
         by the control plane alone.\n\n\
         **The bound of repeats.** A lead delivers again only what an earlier lead had attempted and not confirmed by a checkpoint, and of that there\n\
         is never more than `max_unconfirmed_deliveries` ({UNCONFIRMED_DELIVERIES} here; DL-2). A lead lasts for a part of one term. So a shard group repeats at most\n\
         {UNCONFIRMED_DELIVERIES} deliveries for each term that it goes on; what a fault does not use of that may still come while the next one is looked at.\n",
    )
}

/// Formats the report.
#[must_use]
pub fn text(page: &Page<'_>) -> String {
    let Arguments { seed, typed, planted, .. } = page.arguments;
    let control = if *planted {
        "\nThe daemons of this run acknowledge without a sync (`BASCULE_PLANT=no-sync`): the campaign passes if it finds the loss.\n"
    } else {
        ""
    };
    let figures =
        page.figures.iter().fold(String::new(), |text, (name, count)| text + &format!("| {name} | {count} |\n"));
    let wrong = page.strikes.iter().flat_map(|strike| &strike.wrong).chain(page.wrong);
    let wrong: String = wrong.map(|wrong| report::finding(wrong)).collect();
    format!(
        "# Campaign `failover`{}\n\n{}{control}\n\
         | | |\n|---|---|\n| commit | {}, {} |\n| command | `./x campaign {typed}` |\n| seed | {seed} |\n| machine | {} |\n| took | {} s |\n\n\
         **{}**\n{wrong}\n| figure | count |\n|---|---|\n{figures}\n{}\n{}\n{}\n{}\n## Every fault\n\nTimes in milliseconds.\n\n{}",
        if *planted { ", with a planted fault" } else { "" },
        introduction(),
        page.commit,
        report::profile(),
        report::machine(),
        page.took.as_secs(),
        verdict(page),
        gaps::tables(page.strikes),
        counts(page.strikes),
        terms(page.strikes),
        slow(page.strikes),
        all(page.strikes),
    )
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Builds a test record whose control gap is twice its put gap.
    pub fn strike(fault: Fault, role: Role, gap_ms: u64) -> FaultRecord {
        let ms = Duration::from_millis;
        FaultRecord {
            fault,
            role,
            node: 1,
            groups: vec![(0, 4, 5), (2, 7, 7)],
            unanswered: (8, 3),
            gaps: Gaps { puts: ms(gap_ms), producer: ms(gap_ms + 1), control: ms(2 * gap_ms) },
            acknowledged: 1_200,
            terms: 3,
            leads_ended: 2,
            repeats: 7,
            repeats_limit: repeats_of(2),
            whole_after: ms(900),
            drained_after: ms(50),
            slow: Vec::new(),
            wrong: Vec::new(),
        }
    }

    #[test]
    fn report_counts_and_lists_faults() {
        let strikes = [
            strike(Fault::Kill, Role::Control, 100),
            strike(Fault::Kill, Role::Shards, 300),
            FaultRecord {
                slow: vec!["it took its time".to_owned()],
                terms: 9,
                ..strike(Fault::Kill, Role::Control, 200)
            },
        ];
        assert!(counts(&strikes).contains("| kill | 2 | 1 | 0 | 0 | 3 |"), "{}", counts(&strikes));
        assert!(terms(&strikes).contains("| kill | 3 | 3 | 3 | 9 |"), "{}", terms(&strikes));
        let head = "| kill | leader of control | 1 | 0: 4→5, 2: 7→7 | 8 (3) | 1200 | 100 | 101 | 200 | 3 | 7 of";
        let row = format!("{head} {} | 900 | 50 | in order |", 2 * UNCONFIRMED_DELIVERIES);
        assert!(all(&strikes).contains(&row), "{}", all(&strikes));
        assert!(slow(&strikes).contains("- fault 3: it took its time"));
        assert!(slow(&strikes[..1]).starts_with("Nothing"));
    }
}
