//! Statistics of campaign rounds, and their formatting.

use std::fmt::Write;

/// The measurements of one round.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Round {
    /// Entries that were acknowledged.
    pub acknowledged: u64,
    /// Entries with an unknown outcome.
    pub unknown: u64,
    /// Entries that were refused.
    pub refused: u64,
    /// Deliveries expected for the acknowledged entries.
    pub owed: u64,
    /// Duplicate deliveries.
    pub repeats: u64,
    /// The number of kills or power cuts.
    pub crashes: u64,
    /// Files whose unsynced data was corrupted by a power cut.
    pub damaged: u64,
    /// Time from the crash until the daemon was ready again, in milliseconds.
    pub back_ms: u64,
    /// From the last put until nothing was pending, in milliseconds.
    pub settled_ms: u64,
    /// The round's findings. Empty if all events are accounted for.
    pub wrong: Vec<String>,
}

/// A statistic's label, and a function that reads it from a round.
type Column = (&'static str, fn(&Round) -> u64);

/// The statistics to report as minimum, median, maximum and sum.
const COLUMNS: [Column; 9] = [
    ("blows", |round| round.crashes),
    ("files damaged where not synced", |round| round.damaged),
    ("acknowledged", |round| round.acknowledged),
    ("unknown", |round| round.unknown),
    ("refused", |round| round.refused),
    ("deliveries owed", |round| round.owed),
    ("repeats", |round| round.repeats),
    ("serving again after, ms", |round| round.back_ms),
    ("all settled after, ms", |round| round.settled_ms),
];

/// Formats a progress line.
#[must_use]
pub fn line(number: u32, round: &Round) -> String {
    let verdict = if round.wrong.is_empty() { "all accounted for" } else { "NOT IN ORDER" };
    format!(
        "round {number:>3}: {} acknowledged, {} unknown, {} owed, {} repeats, back in {} ms, settled in {} ms: {verdict}",
        round.acknowledged, round.unknown, round.owed, round.repeats, round.back_ms, round.settled_ms
    )
}

/// Formats the statistics table of a report.
#[must_use]
pub fn table(rounds: &[Round]) -> String {
    let mut text = "| a round | least | median | most | all rounds |\n|---|---|---|---|---|\n".to_owned();
    for (head, figure) in COLUMNS {
        let mut figures: Vec<u64> = rounds.iter().map(figure).collect();
        figures.sort_unstable();
        let [least, median, most] = [0, figures.len() / 2, figures.len().saturating_sub(1)]
            .map(|at| figures.get(at).copied().unwrap_or_default());
        let sum: u64 = figures.iter().sum();
        let sum = if head.ends_with("ms") { "–".to_owned() } else { sum.to_string() };
        // Writing to a String cannot fail.
        let _ = writeln!(text, "| {head} | {least} | {median} | {most} | {sum} |");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_shows_minimum_median_maximum_and_sum() {
        let round = |acknowledged| Round { acknowledged, back_ms: acknowledged, ..Round::default() };
        let text = table(&[round(5), round(1), round(9)]);
        assert!(text.contains("| acknowledged | 1 | 5 | 9 | 15 |"), "{text}");
        assert!(text.contains("| serving again after, ms | 1 | 5 | 9 | – |"), "{text}");
        assert_eq!(table(&[]).lines().count(), 2 + COLUMNS.len());
    }
}
