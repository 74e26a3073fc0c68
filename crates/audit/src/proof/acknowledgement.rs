//! The signed list of the losses in a manifest that someone has looked into.
//!
//! It is a note of its own, so that verifiers that do not know it can still read the manifest.

use super::finding::{Finding, FindingKind};
use super::manifest::{Gap, ListedLog, LogState, Manifest};

/// The list's file in an export.
pub const ACKNOWLEDGEMENTS_FILE: &str = "acknowledgements";

const HEADER: &str = "bascule audit acknowledgements v1";

/// The kinds of finding that the cluster itself can cause.
const KINDS: [FindingKind; 3] = [FindingKind::Gap, FindingKind::MissingLog, FindingKind::AnchorMismatch];

/// A place where records were lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// How they were lost.
    pub kind: FindingKind,
    /// The log, and the last record of the finding if it has one: `node-3/management:254`.
    pub name: String,
}

/// What someone has said about a loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The loss.
    pub loss: Loss,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// The ARN of the user or session.
    pub caller: String,
    /// One line of text.
    pub reason: String,
}

impl Loss {
    /// A loss in `log` that ends with the record `last`, if that is known.
    #[must_use]
    pub fn new(kind: FindingKind, log: &str, last: Option<u64>) -> Self {
        Self { kind, name: last.map_or_else(|| log.to_owned(), |last| format!("{log}:{last}")) }
    }
}

impl Finding {
    /// Returns the loss, unless the cluster itself cannot cause this kind of finding.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        KINDS.contains(&self.kind).then(|| Loss::new(self.kind, &self.log, self.records.clone().next_back()))
    }
}

impl ListedLog {
    /// Returns the losses that the cluster reports for this log.
    pub fn losses(&self) -> impl Iterator<Item = Loss> {
        let gaps = self.gaps.iter().map(|gap| match gap {
            Gap::Before(index) => (FindingKind::Gap, Some(*index)),
            Gap::End => (FindingKind::Gap, Some(self.head.size)),
        });
        let mismatch_size = if self.anchor.size > self.head.size { self.anchor.size } else { self.mismatch_size };
        let whole = match self.state {
            LogState::Present => mismatch_size.checked_sub(1).map(|last| (FindingKind::AnchorMismatch, Some(last))),
            LogState::Removed if self.first >= self.anchor.size => None,
            LogState::Removed | LogState::Unavailable => Some((FindingKind::MissingLog, None)),
        };
        gaps.chain(whole).map(|(kind, last)| Loss::new(kind, &self.name, last))
    }
}

/// The first lines tie the list to one manifest, so that it cannot excuse a later loss with the same name.
fn head(manifest: &Manifest) -> String {
    format!("{HEADER}\n{}\n{}\n", manifest.cluster, manifest.time_ms)
}

/// Returns the text to sign.
#[must_use]
pub fn to_text(manifest: &Manifest, all: &[Acknowledgement]) -> String {
    let lines = all.iter().map(|Acknowledgement { loss, time_ms, caller, reason }| {
        format!("{} {} {time_ms} {caller} {reason}\n", loss.kind.name(), loss.name)
    });
    std::iter::once(head(manifest)).chain(lines).collect()
}

/// Parses a note's text. Returns `None` if it is malformed, or belongs to another manifest.
#[must_use]
pub fn parse(manifest: &Manifest, text: &str) -> Option<Vec<Acknowledgement>> {
    let parse_line = |line: &str| {
        let [kind, name, time, caller, reason] = line.splitn(5, ' ').collect::<Vec<_>>()[..] else { return None };
        let [name, caller, reason] = [name, caller, reason].map(str::to_owned);
        let loss = Loss { kind: KINDS.into_iter().find(|known| known.name() == kind)?, name };
        Some(Acknowledgement { loss, time_ms: time.parse().ok()?, caller, reason })
    };
    text.strip_prefix(&head(manifest))?.lines().map(parse_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proof::manifest::TreeHead;

    #[test]
    fn a_list_belongs_to_one_manifest() {
        let manifest = Manifest { cluster: "bascule/c/0".to_owned(), time_ms: 5, logs: Vec::new() };
        let [caller, reason] = ["arn:a", "the disk  broke "].map(str::to_owned);
        let loss = Loss::new(FindingKind::Gap, "node-3/data", Some(7));
        let all = vec![Acknowledgement { loss, time_ms: 4, caller, reason }];
        let text = to_text(&manifest, &all);
        assert_eq!(parse(&manifest, &text), Some(all));
        assert_eq!(parse(&Manifest { time_ms: 55, ..manifest.clone() }, &text), None);
        assert_eq!(parse(&manifest, &format!("{text}changed node-3/data 1 arn:a known\n")), None);
    }

    #[test]
    fn losses_are_named_as_their_findings() {
        let sized = |size| TreeHead { size, ..TreeHead::default() };
        let whole = ListedLog { name: "a".to_owned(), head: sized(9), anchor: sized(8), ..ListedLog::default() };
        for (log, expected) in [
            (whole.clone(), ""),
            (ListedLog { gaps: vec![Gap::Before(3), Gap::End], ..whole.clone() }, "a:3 a:9"),
            (ListedLog { mismatch_size: 5, ..whole.clone() }, "a:4"),
            (ListedLog { mismatch_size: 5, anchor: sized(20), ..whole.clone() }, "a:19"),
            (ListedLog { state: LogState::Unavailable, ..whole.clone() }, "a"),
            (ListedLog { state: LogState::Removed, first: 8, ..whole }, ""),
        ] {
            assert_eq!(log.losses().map(|loss| loss.name).collect::<Vec<_>>().join(" "), expected, "{log:?}");
        }
    }
}
