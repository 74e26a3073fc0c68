//! Compares acknowledged and delivered events for the three-zone demo.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use bascule_tests::ledger::{Ledger, Put, PutStatus, ReceivedEvent};
use bascule_tests::producers::SentEvent;

use crate::zones::setup::RULES;

/// The outcomes of all puts.
#[derive(Debug)]
pub struct Puts {
    sent: Vec<SentEvent>,
}

impl Puts {
    /// Wraps the producers' records.
    #[must_use]
    pub const fn of(sent: Vec<SentEvent>) -> Self {
        Self { sent }
    }

    fn count(&self, wanted: impl Fn(&PutStatus) -> bool) -> usize {
        self.sent.iter().filter(|sent| wanted(&sent.put.fate)).count()
    }

    /// How many were acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.count(|fate| matches!(fate, PutStatus::Acknowledged(_)))
    }

    /// Returns the number of puts with an unknown outcome.
    #[must_use]
    pub fn unknown(&self) -> usize {
        self.count(|fate| matches!(fate, PutStatus::Unknown(_)))
    }

    /// How many were refused in the end.
    #[must_use]
    pub fn refused(&self) -> usize {
        self.count(|fate| matches!(fate, PutStatus::Refused(_)))
    }

    /// Ids of the acknowledged events of these detail types.
    #[must_use]
    pub fn owed(&self, detail_types: &[&str]) -> BTreeSet<&str> {
        let of = self.sent.iter().filter(|sent| detail_types.contains(&sent.detail_type.as_str()));
        let ids = of.filter_map(|sent| match &sent.put.fate {
            PutStatus::Acknowledged(id) => Some(id.as_str()),
            _ => None,
        });
        ids.collect()
    }
}

/// One row: one rule with its target.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Row {
    name: String,
    /// Acknowledged events that the rule matches.
    acknowledged: u64,
    /// Of these, how many arrived.
    delivered: u64,
    /// Duplicate deliveries.
    repeated: u64,
    /// Acknowledged, and did not arrive.
    missing: u64,
    /// Puts with an unknown outcome that the rule matches.
    unknown: u64,
    /// Of these, how many arrived.
    stored: u64,
    /// Events that were never put, or arrived with a different id.
    unexpected: u64,
}

/// The result rows and the limit on duplicates.
#[derive(Debug)]
pub struct ZoneResults {
    rows: Vec<Row>,
    repeats_limit: u64,
}

impl ZoneResults {
    /// Builds the rows from the put outcomes and each rule's arrivals.
    #[must_use]
    pub fn of(puts: &Puts, seen: &BTreeMap<&'static str, Vec<ReceivedEvent>>, repeats_limit: u64) -> Self {
        let rows = RULES.iter().map(|rule| {
            let arrived = seen.get(rule.name).map_or(&[][..], Vec::as_slice);
            let matched = puts.sent.iter().filter(|sent| rule.detail_types.contains(&sent.detail_type.as_str()));
            row(rule.name, matched.map(|sent| &sent.put), arrived)
        });
        Self { rows: rows.collect(), repeats_limit }
    }

    fn total(&self) -> Row {
        let mut total = Row { name: "all".to_owned(), ..Row::default() };
        for row in &self.rows {
            total.acknowledged += row.acknowledged;
            total.delivered += row.delivered;
            total.repeated += row.repeated;
            total.missing += row.missing;
            total.unknown += row.unknown;
            total.stored += row.stored;
            total.unexpected += row.unexpected;
        }
        total
    }

    /// Whether some events were acknowledged, none is missing or unexpected, and duplicates are within the limit.
    #[must_use]
    pub fn is_right(&self) -> bool {
        let total = self.total();
        total.acknowledged > 0 && total.missing + total.unexpected == 0 && total.repeated <= self.repeats_limit
    }

    /// Writes the table.
    ///
    /// # Errors
    /// Fails if the output cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let head = ["rule → target", "acknowledged", "delivered", "repeated", "missing", "unknown", "stored"];
        line(out, head.map(str::to_owned), "")?;
        for row in self.rows.iter().chain([&self.total()]) {
            let verdict = if row.missing + row.unexpected > 0 { "  WRONG" } else { "" };
            let unexpected =
                if row.unexpected > 0 { format!(" ({} unexpected)", row.unexpected) } else { String::new() };
            line(out, cells(row), &format!("{verdict}{unexpected}"))?;
        }
        writeln!(
            out,
            "repeated: duplicate deliveries, at most {} allowed. unknown: puts with an unknown outcome, which \
             were not retried.\nstored: unknown puts that arrived. An event counts in every row whose rule \
             matches it.",
            self.repeats_limit
        )
    }
}

fn row<'a>(name: &str, puts: impl IntoIterator<Item = &'a Put>, arrived: &[ReceivedEvent]) -> Row {
    let mut ledger = Ledger::default();
    puts.into_iter().for_each(|put| ledger.put(put, &[name]));
    arrived.iter().for_each(|event| ledger.delivered(name, event));
    let (report, totals) = (ledger.report(), ledger.totals(&[name]));
    let (acknowledged, missing, unexpected) =
        (ledger.acknowledged(), report.absent.len() as u64, report.unexpected.len() as u64);
    let (repeated, unknown, stored) = (totals.repeats, totals.unknown, totals.unknown_delivered);
    Row {
        name: name.to_owned(),
        acknowledged,
        delivered: acknowledged - missing,
        repeated,
        missing,
        unknown,
        stored,
        unexpected,
    }
}

fn cells(row: &Row) -> [String; 7] {
    let numbers = [row.acknowledged, row.delivered, row.repeated, row.missing, row.unknown, row.stored];
    let [a, b, c, d, e, f] = numbers.map(|number| number.to_string());
    [row.name.clone(), a, b, c, d, e, f]
}

fn line(out: &mut dyn Write, cells: [String; 7], verdict: &str) -> io::Result<()> {
    let [name, numbers @ ..] = cells;
    write!(out, "{name:<20}")?;
    for (number, width) in numbers.iter().zip([13, 11, 10, 9, 9, 8]) {
        write!(out, "{number:>width$}")?;
    }
    writeln!(out, "{verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a row for three puts: two acknowledged and one with an unknown outcome.
    fn check(arrived: &[(&str, &str)]) -> Row {
        let arrived: Vec<ReceivedEvent> =
            arrived.iter().map(|(mark, id)| ReceivedEvent { mark: (*mark).to_owned(), id: (*id).to_owned() }).collect();
        let puts = [("1", "a"), ("2", "b"), ("3", "")]
            .map(|(mark, id)| Put { mark: mark.to_owned(), fate: bascule_tests::producers::outcome::of_entry(id, "") });
        row("r", &puts, &arrived)
    }

    fn is_right(row: Row, repeats_limit: u64) -> bool {
        ZoneResults { rows: vec![row], repeats_limit }.is_right()
    }

    #[test]
    fn correct_results_pass_and_injected_errors_are_detected() {
        let all = [("1", "a"), ("2", "b")];
        assert!(is_right(check(&all), 0));
        let lost = check(&all[..1]);
        assert_eq!((lost.delivered, lost.missing), (1, 1));
        assert!(!is_right(lost, 9));
        let twice = check(&[&all[..], &all[..1]].concat());
        assert_eq!(twice.repeated, 1);
        assert!(is_right(twice.clone(), 1) && !is_right(twice, 0), "the bound holds");
        let stored = check(&[&all[..], &[("3", "c")]].concat());
        assert_eq!((stored.unknown, stored.stored), (1, 1));
        assert!(is_right(stored, 0));
        assert!(!is_right(check(&[&all[..], &[("3", "c"), ("3", "d")]].concat()), 9), "one put, two events");
        assert!(!is_right(check(&[&all[..], &[("4", "z")]].concat()), 9), "nobody put it");
        assert!(!is_right(Row::default(), 9), "an account of nothing");
    }

    #[test]
    fn the_table_says_which_row_is_wrong() {
        let account = ZoneResults { rows: vec![check(&[("1", "a"), ("2", "b")]), check(&[])], repeats_limit: 0 };
        let mut text = Vec::new();
        account.write(&mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        assert_eq!(text.lines().filter(|line| line.ends_with("WRONG")).count(), 2, "a row and the sum: {text}");
    }
}
