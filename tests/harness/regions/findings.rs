//! The table of event counts with which a drill ends.

use std::fmt;

use anyhow::ensure;

use crate::Outcome;

/// Counts of events, some with the value that they must have.
#[derive(Debug, Default)]
pub struct Findings {
    rows: Vec<Row>,
    /// Which events are wrong. It is shown only if a count is.
    pub(super) details: String,
}

#[derive(Debug)]
struct Row {
    what: String,
    count: u64,
    expected: Option<u64>,
}

impl Row {
    fn is_right(&self) -> bool {
        self.expected.is_none_or(|expected| expected == self.count)
    }
}

impl Findings {
    pub(super) fn note(&mut self, what: &str, count: u64) {
        self.rows.push(Row { what: what.to_owned(), count, expected: None });
    }

    pub(super) fn expect(&mut self, what: &str, count: u64, expected: u64) {
        self.rows.push(Row { what: what.to_owned(), count, expected: Some(expected) });
    }

    pub(super) fn append(&mut self, other: Self) {
        self.rows.extend(other.rows);
    }

    /// Whether every count is as expected.
    #[must_use]
    pub fn is_right(&self) -> bool {
        self.rows.iter().all(Row::is_right)
    }

    /// Checks that every count is as expected.
    ///
    /// # Errors
    /// Fails with the table otherwise.
    pub fn ensure_right(&self) -> Outcome {
        ensure!(self.is_right(), "the drill failed:\n{self}");
        Ok(())
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<60}{:>8}{:>10}", "events", "count", "expected")?;
        for row in &self.rows {
            write!(f, "\n{:<60}{:>8}", row.what, row.count)?;
            if let Some(expected) = row.expected {
                write!(f, "{expected:>10}  {}", if row.is_right() { "ok" } else { "WRONG" })?;
            }
        }
        if self.is_right() { Ok(()) } else { write!(f, "\n{}", self.details) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_unexpected_count_fails_the_drill() {
        for (count, is_right) in [(0, true), (1, false)] {
            let mut findings = Findings::default();
            findings.note("put", 7);
            findings.expect("lost", count, 0);
            findings.expect("pending", 3, 3);
            assert_eq!(findings.ensure_right().is_ok(), is_right);
            assert_eq!(findings.to_string().contains("WRONG"), !is_right);
        }
    }
}
