//! What verification can find, and a bounded list of findings.
//!
//! `prefix-dropped` is also reported if records newer than an earlier head have already expired. `inserted` is also
//! reported for a stray file in a node's folder, if nothing but lost records was found.

use std::ops::Range;

/// Further findings are only counted.
const FINDINGS_LIMIT_COUNT: usize = 1_000;

/// The kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// Other bytes stand in a record's place.
    Changed,
    /// Records are missing.
    Dropped,
    /// The newest records are missing.
    Truncated,
    /// The oldest records are missing.
    PrefixDropped,
    /// An entry or a file does not belong to the log.
    Inserted,
    /// A record is at another place in its log.
    Reordered,
    /// A record or a checkpoint is in another log.
    Swapped,
    /// A whole log is missing.
    MissingLog,
    /// The signed log itself lacks records, or may lack its end.
    Gap,
    /// A head is older than another signed one.
    OldHead,
    /// Two signed heads disagree about the same records.
    Forked,
    /// A log does not continue its anchor.
    AnchorMismatch,
    /// A note is not validly signed.
    BadSignature,
    /// A tile is missing or wrong, or a bundle is malformed.
    BadTile,
}

impl FindingKind {
    /// The name that users see.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Changed => "changed",
            Self::Dropped => "dropped",
            Self::Truncated => "truncated",
            Self::PrefixDropped => "prefix-dropped",
            Self::Inserted => "inserted",
            Self::Reordered => "reordered",
            Self::Swapped => "swapped",
            Self::MissingLog => "missing-log",
            Self::Gap => "gap",
            Self::OldHead => "old-head",
            Self::Forked => "forked",
            Self::AnchorMismatch => "anchor-mismatch",
            Self::BadSignature => "bad-signature",
            Self::BadTile => "bad-tile",
        }
    }
}

/// One difference between an export and what was signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Its kind.
    pub kind: FindingKind,
    /// The log's name, or empty for the export as a whole.
    pub log: String,
    /// The affected records; empty if unknown.
    pub records: Range<u64>,
    /// An explanation.
    pub detail: String,
}

/// The findings of one verification.
#[derive(Debug, Default)]
pub struct Findings {
    /// The first findings. Empty only if the export is intact.
    pub listed: Vec<Finding>,
    /// The number of further findings.
    pub omitted: u64,
}

impl Findings {
    /// Adds a finding, or extends the previous one if it says the same about adjacent records.
    pub(super) fn add(&mut self, kind: FindingKind, log: &str, records: Range<u64>, detail: &str) {
        if let Some(last) = self.listed.last_mut()
            && (last.kind, last.log.as_str(), last.detail.as_str()) == (kind, log, detail)
            && (last.records.start..=last.records.end).contains(&records.start)
        {
            last.records.end = last.records.end.max(records.end);
        } else if self.listed.len() < FINDINGS_LIMIT_COUNT {
            self.listed.push(Finding { kind, log: log.to_owned(), records, detail: detail.to_owned() });
        } else {
            self.omitted += 1;
        }
    }
}
