//! The two texts that are signed: a log's checkpoint (c2sp.org/tlog-checkpoint), and the manifest of all logs.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::tree::{Hash, SIZE_LIMIT_RECORDS, Tree};

/// The manifest's file in an export.
pub const MANIFEST_FILE: &str = "manifest";
/// The checkpoint's file in a log's folder.
pub const CHECKPOINT_FILE: &str = "checkpoint";

/// No origin has spaces, so a manifest cannot pass for a checkpoint.
const HEADER: &str = "bascule audit manifest v1";

/// The size and root of a tree. The default is the empty tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeHead {
    /// The number of records.
    pub size: u64,
    /// The root hash.
    pub root: Hash,
}

impl TreeHead {
    /// Computes the head of `tree`.
    #[must_use]
    pub fn of(tree: &Tree) -> Self {
        Self { size: tree.size(), root: tree.root() }
    }

    fn parse(size: &str, root: &str) -> Option<Self> {
        Some(Self { size: number(size)?, root: STANDARD.decode(root).ok()?.try_into().ok()? })
    }
}

impl Default for TreeHead {
    fn default() -> Self {
        Self::of(&Tree::default())
    }
}

impl fmt::Display for TreeHead {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.size, STANDARD.encode(self.root))
    }
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number: &u64| *number <= SIZE_LIMIT_RECORDS && number.to_string() == text)
}

/// The head of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// Identifies the log among those of all clusters.
    pub origin: String,
    /// Its head.
    pub head: TreeHead,
}

impl Checkpoint {
    /// Parses a note's text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let [origin, size, root] = text.lines().collect::<Vec<_>>()[..] else { return None };
        Some(Self { origin: origin.to_owned(), head: TreeHead::parse(size, root)? })
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}\n{}\n{}", self.origin, self.head.size, STANDARD.encode(self.head.root))
    }
}

/// Whether a log could be exported.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogState {
    /// Its node reported a head.
    #[default]
    Present,
    /// Its node did not answer.
    Unavailable,
    /// Its node is no longer a member.
    Removed,
}

impl LogState {
    /// The word in the manifest.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Present => "present",
            Self::Unavailable => "unavailable",
            Self::Removed => "removed",
        }
    }
}

/// A log's line in the manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedLog {
    /// The result of [`log_name`].
    pub name: String,
    /// Whether it could be exported.
    pub state: LogState,
    /// The number of expired records.
    pub first: u64,
    /// The head that its node reported.
    pub head: TreeHead,
    /// The head that the control group has.
    pub anchor: TreeHead,
    /// The size of the latest anchor that the log did not match, or zero.
    pub mismatch_size: u64,
}

/// Returns the name of a node's data log or management log, which is also its folder in an export.
#[must_use]
pub fn log_name(node: u64, data: bool) -> String {
    format!("node-{node}/{}", if data { "data" } else { "management" })
}

impl ListedLog {
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [name, state, first, size, root, anchor_size, anchor_root, mismatch] = fields[..] else { return None };
        let (node, kind) = name.strip_prefix("node-")?.split_once('/')?;
        let states = [LogState::Present, LogState::Unavailable, LogState::Removed];
        let log = Self {
            name: log_name(node.parse().ok()?, kind == "data"),
            state: states.into_iter().find(|known| known.name() == state)?,
            first: number(first)?,
            head: TreeHead::parse(size, root)?,
            anchor: TreeHead::parse(anchor_size, anchor_root)?,
            mismatch_size: number(mismatch)?,
        };
        (log.name == name && log.first <= log.head.size).then_some(log)
    }
}

/// The heads and anchors of all logs of a cluster at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The start of every log's origin: `bascule/CLUSTER/INCARNATION`.
    pub cluster: String,
    /// When it was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// The logs of all present and former nodes.
    pub logs: Vec<ListedLog>,
}

impl Manifest {
    /// Parses a note's text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.strip_prefix(HEADER)?.strip_prefix('\n')?.lines();
        let (cluster, time_ms) = (lines.next()?.to_owned(), number(lines.next()?)?);
        Some(Self { cluster, time_ms, logs: lines.map(ListedLog::parse).collect::<Option<_>>()? })
    }

    /// Returns the checkpoint of one of its logs.
    #[must_use]
    pub fn checkpoint(&self, log: &ListedLog) -> Checkpoint {
        Checkpoint { origin: format!("{}/{}", self.cluster, log.name), head: log.head }
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{HEADER}\n{}\n{}", self.cluster, self.time_ms)?;
        self.logs.iter().try_for_each(|ListedLog { name, state, first, head, anchor, mismatch_size }| {
            writeln!(out, "{name} {} {first} {head} {anchor} {mismatch_size}", state.name())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_manifests_are_parsed() {
        let head = TreeHead { size: 9, root: [1; 32] };
        let log = ListedLog { name: log_name(1, true), first: 3, head, ..ListedLog::default() };
        let manifest = Manifest { cluster: "bascule/c/1".to_owned(), time_ms: 5, logs: vec![log] };
        let text = manifest.to_string();
        assert_eq!(Manifest::parse(&text), Some(manifest));
        assert_eq!(Checkpoint::parse(&text), None);
        let huge = format!(" {} ", u64::MAX);
        for (from, to) in [("v1", "v2"), ("/data", "/../x"), (" 3 ", " 10 "), (" 9 ", " 09 "), (" 9 ", huge.as_str())] {
            assert_eq!(Manifest::parse(&text.replace(from, to)), None, "{to}");
        }
    }
}
