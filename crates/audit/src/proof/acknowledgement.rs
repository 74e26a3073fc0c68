//! The signed list of the losses in a manifest that someone has looked into.
//!
//! It is a note of its own, so that verifiers that do not know it can still read the manifest.

use super::finding::{Finding, FindingKind};
use super::manifest::{Gap, ListedLog, LogState, Manifest};

/// The list's file in an export.
pub const ACKNOWLEDGEMENTS_FILE: &str = "acknowledgements";

const HEADER: &str = "bascule audit acknowledgements v1";

/// What someone has said about a loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The result of [`loss_name`].
    pub loss: String,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// The ARN of the user or session.
    pub caller: String,
    /// One line of text.
    pub reason: String,
}

/// Names a loss by its log, and its last record if that is known.
#[must_use]
pub fn loss_name(log: &str, last: Option<u64>) -> String {
    last.map_or_else(|| log.to_owned(), |last| format!("{log}:{last}"))
}

impl Finding {
    /// Names the loss, unless this is a kind of finding that the cluster itself does not cause.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        let is_loss = matches!(self.kind, FindingKind::Gap | FindingKind::MissingLog | FindingKind::AnchorMismatch);
        is_loss.then(|| loss_name(&self.log, self.records.clone().next_back()))
    }
}

impl ListedLog {
    /// Names the losses that the cluster reports for this log.
    pub fn losses(&self) -> impl Iterator<Item = String> {
        let gaps = self.gaps.iter().map(|gap| match gap {
            Gap::Before(index) => Some(*index),
            Gap::End => Some(self.head.size),
        });
        let whole = match self.state {
            LogState::Present if self.anchor.size > self.head.size => Some(Some(self.anchor.size - 1)),
            LogState::Present => self.mismatch_size.checked_sub(1).map(Some),
            LogState::Removed if self.first >= self.anchor.size => None,
            LogState::Removed | LogState::Unavailable => Some(None),
        };
        gaps.chain(whole).map(|last| loss_name(&self.name, last))
    }
}

/// The first lines tie the list to one manifest, so that it cannot excuse a later loss with the same name.
fn head(manifest: &Manifest) -> String {
    format!("{HEADER}\n{}\n{}\n", manifest.cluster, manifest.time_ms)
}

/// Returns the text to sign.
#[must_use]
pub fn to_text(manifest: &Manifest, all: &[Acknowledgement]) -> String {
    let lines = all.iter().map(|it| format!("{} {} {} {}\n", it.loss, it.time_ms, it.caller, it.reason));
    std::iter::once(head(manifest)).chain(lines).collect()
}

/// Parses a note's text. Returns `None` if it is malformed, or belongs to another manifest.
#[must_use]
pub fn parse(manifest: &Manifest, text: &str) -> Option<Vec<Acknowledgement>> {
    let parse_line = |line: &str| {
        let [loss, time, caller, reason] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
        let [loss, caller, reason] = [loss, caller, reason].map(str::to_owned);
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
        let [loss, caller, reason] = ["node-3/data:7", "arn:a", "the disk  broke "].map(str::to_owned);
        let all = vec![Acknowledgement { loss, time_ms: 4, caller, reason }];
        let text = to_text(&manifest, &all);
        assert_eq!(parse(&manifest, &text), Some(all));
        assert_eq!(parse(&Manifest { time_ms: 55, ..manifest.clone() }, &text), None);
        assert_eq!(parse(&manifest, &format!("{text}node-3/data 1 arn:a\n")), None);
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
            assert_eq!(log.losses().collect::<Vec<_>>().join(" "), expected, "{log:?}");
        }
    }
}
