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
    /// Its node or a copy reported a head.
    #[default]
    Present,
    /// Its node did not answer; or it is no longer a member, and no copy was found.
    Unavailable,
    /// Its node is no longer a member, and none of its records is kept.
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

/// Where a log may lack records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// Before the record with this index, because a damaged file had no copy.
    Before(u64),
    /// After its last record, because its node was lost.
    End,
}

/// A log's lines in the manifest. Each gap is a further line with the state `unavailable`, so that a verifier that
/// knows nothing of gaps reports them too.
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
    /// Where a present log may lack records.
    pub gaps: Vec<Gap>,
}

/// A restore renumbers the logs of the original's nodes, because the new cluster uses the same ids again.
const RESTORED_NODES_STEP: u64 = 1_000_000;

/// Returns the number under which a restored cluster lists the logs of a node of the given incarnation.
#[must_use]
pub const fn restored_node(incarnation: u16, node: u64) -> u64 {
    node.wrapping_add(incarnation as u64 * RESTORED_NODES_STEP)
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
            gaps: Vec::new(),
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
        let mut logs: Vec<ListedLog> = Vec::new();
        for line in lines.map(ListedLog::parse) {
            let line = line?;
            match logs.last_mut().filter(|log| log.name == line.name && line.state == LogState::Unavailable) {
                Some(log) => {
                    log.gaps.push(if line.head.size > line.first { Gap::Before(line.first) } else { Gap::End })
                }
                None => logs.push(line),
            }
        }
        Some(Self { cluster, time_ms, logs })
    }

    /// Returns the origin that a log of an earlier incarnation has here, if a restore has brought it back.
    #[must_use]
    pub fn restored_origin(&self, origin: &str) -> Option<String> {
        let (cluster, _) =
            self.cluster.rsplit_once('/').filter(|_| !origin.starts_with(&format!("{}/", self.cluster)))?;
        let (incarnation, name) = origin.strip_prefix(cluster)?.strip_prefix('/')?.split_once('/')?;
        let (node, kind) = name.strip_prefix("node-")?.split_once('/')?;
        let (node, incarnation) = (node.parse().ok()?, incarnation.parse().ok()?);
        let node = if node < RESTORED_NODES_STEP { restored_node(incarnation, node) } else { node };
        let name = log_name(node, kind == "data");
        self.logs.iter().any(|log| log.name == name).then(|| format!("{}/{name}", self.cluster))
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
        let empty = TreeHead::default();
        self.logs.iter().try_for_each(|ListedLog { name, state, first, head, anchor, mismatch_size, gaps }| {
            writeln!(out, "{name} {} {first} {head} {anchor} {mismatch_size}", state.name())?;
            gaps.iter().try_for_each(|gap| {
                let (first, size) = if let Gap::Before(index) = *gap { (index, index + 1) } else { (0, 0) };
                writeln!(
                    out,
                    "{name} {} {first} {} {empty} 0",
                    LogState::Unavailable.name(),
                    TreeHead { size, ..empty }
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_manifests_are_parsed() {
        let head = TreeHead { size: 9, root: [1; 32] };
        let log = ListedLog {
            name: log_name(1, true),
            first: 3,
            head,
            gaps: vec![Gap::Before(0), Gap::Before(5), Gap::End],
            ..ListedLog::default()
        };
        let manifest = Manifest { cluster: "bascule/c/1".to_owned(), time_ms: 5, logs: vec![log] };
        let text = manifest.to_string();
        assert_eq!(Manifest::parse(&text), Some(manifest));
        assert_eq!(Checkpoint::parse(&text), None);
        let huge = format!(" {} ", u64::MAX);
        for (from, to) in [("v1", "v2"), ("/data", "/../x"), (" 3 ", " 10 "), (" 9 ", " 09 "), (" 9 ", huge.as_str())] {
            assert_eq!(Manifest::parse(&text.replace(from, to)), None, "{to}");
        }
    }

    #[test]
    fn logs_of_an_earlier_incarnation_are_found_under_their_restored_names() {
        let logs =
            [1, 1_000_001, 2_000_001].map(|node| ListedLog { name: log_name(node, true), ..ListedLog::default() });
        let manifest = Manifest { cluster: "bascule/c/3".to_owned(), time_ms: 5, logs: logs.to_vec() };
        for (origin, expected) in [
            ("bascule/c/1/node-1/data", Some("bascule/c/3/node-1000001/data")),
            ("bascule/c/2/node-1/data", Some("bascule/c/3/node-2000001/data")),
            ("bascule/c/2/node-1000001/data", Some("bascule/c/3/node-1000001/data")),
            ("bascule/c/3/node-1/data", None),
            ("bascule/c/1/node-2/data", None),
            ("bascule/other/1/node-1/data", None),
        ] {
            assert_eq!(manifest.restored_origin(origin).as_deref(), expected, "{origin}");
        }
    }
}
