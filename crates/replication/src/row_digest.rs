//! Hashes the row changes made by log entries, so that replicas can detect divergence.
//!
//! Each digest covers one window of entries, so a node that restarted or installed a snapshot can compare again from
//! the next window.

use std::collections::{BTreeMap, VecDeque};

use bascule_model::uid::NodeId;
use bascule_statemachine::ports::tables::Batch;

/// Number of entries per window.
const WINDOW_ENTRIES: u64 = 64;
/// Number of windows kept. Replicas can be this far apart and still compare digests.
const WINDOWS_LIMIT_COUNT: usize = 1_024;

/// A hash of the row changes in one window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowDigest {
    /// The last entry of the window.
    pub index: u64,
    /// The digest.
    pub value: u64,
}

/// A range of entries for which two replicas stored different rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DigestMismatch {
    /// The first index of the range.
    pub from: u64,
    /// The last index of the range.
    pub to: u64,
}

/// A 64-bit hash based on FNV-1a: fast, and identical in every build. It detects mistakes, not attacks.
fn add(mut hash: u64, bytes: &[u8]) -> u64 {
    let (eights, rest) = bytes.as_chunks::<8>();
    for eight in eights {
        let word = u64::from_be_bytes(*eight);
        hash = (hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
    }
    for byte in rest {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash ^ bytes.len() as u64
}

/// The digest of what one entry changed.
fn of(index: u64, changes: &Batch) -> u64 {
    let mut hash = add(0xcbf2_9ce4_8422_2325, &index.to_be_bytes());
    let mut canonical = Vec::with_capacity(64);
    for (key, row) in &changes.changes {
        canonical.clear();
        key.write_canonical(&mut canonical);
        hash = add(hash, &canonical);
        hash = match row {
            Some(row) => add(hash, row),
            None => !hash,
        };
    }
    hash
}

/// The digests of one group's recent log windows on this node.
#[derive(Debug, Default)]
pub struct RowDigests {
    /// Completed windows, oldest first.
    windows: VecDeque<RowDigest>,
    /// The last added index and the running sum. `None` if this node missed the start of the window.
    open: Option<RowDigest>,
    /// Peers' digests of windows that this node has not completed yet.
    waiting: BTreeMap<NodeId, RowDigest>,
    /// The last window compared with each peer. Peers repeat a digest until their next window completes.
    compared: BTreeMap<NodeId, u64>,
    /// Mismatches that have not been reported yet.
    found: Vec<(NodeId, DigestMismatch)>,
}

impl RowDigests {
    /// Adds an entry's changes, in log order. After a gap, hashing resumes at the next window.
    pub fn applied(&mut self, index: u64, changes: &Batch) {
        let begins = index % WINDOW_ENTRIES == 1;
        let sum = match self.open {
            Some(open) if open.index + 1 == index && !begins => open.value,
            _ if begins => 0,
            _ => return self.open = None,
        };
        let open = RowDigest { index, value: sum.wrapping_add(of(index, changes)) };
        self.open = Some(open);
        if index.is_multiple_of(WINDOW_ENTRIES) {
            if self.windows.len() == WINDOWS_LIMIT_COUNT {
                self.windows.pop_front();
            }
            self.windows.push_back(open);
            self.waiting.retain(|node, theirs| {
                self.found.extend(differs(open, *theirs).map(|difference| (*node, difference)));
                theirs.index > index
            });
        }
    }

    /// Returns the digest of the last completed window.
    #[must_use]
    pub fn last(&self) -> Option<RowDigest> {
        self.windows.back().copied()
    }

    /// Compares a peer's digest, now or once this node completes that window.
    pub fn compare(&mut self, node: NodeId, theirs: RowDigest) {
        match self.windows.binary_search_by_key(&theirs.index, |ours| ours.index) {
            Ok(_) if self.compared.insert(node, theirs.index) == Some(theirs.index) => {}
            Ok(place) => {
                self.found.extend(differs(self.windows[place], theirs).map(|difference| (node, difference)));
            }
            Err(place) if place == self.windows.len() => {
                // Keep the oldest digest, or a node that always lags would never compare any.
                self.waiting.entry(node).or_insert(theirs);
            }
            Err(_) => {}
        }
    }

    /// Returns the mismatches found since the last call.
    pub fn take_mismatches(&mut self) -> Vec<(NodeId, DigestMismatch)> {
        std::mem::take(&mut self.found)
    }
}

fn differs(ours: RowDigest, theirs: RowDigest) -> Option<DigestMismatch> {
    let same = ours.index != theirs.index || ours.value == theirs.value;
    (!same).then_some(DigestMismatch { from: ours.index + 1 - WINDOW_ENTRIES, to: ours.index })
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::key::{Key, Part};
    use bascule_statemachine::table_ids::Table;
    use bytes::Bytes;

    use super::*;

    const TWO: NodeId = NodeId(2);

    fn changes(index: u64, row: &'static [u8]) -> Batch {
        Batch { changes: vec![(Key::new(Table::Meta, [Part::Number(index)]), Some(Bytes::from_static(row)))] }
    }

    /// Applies entries. The one at index `other` stores a different row.
    fn applied(entries: std::ops::RangeInclusive<u64>, other: u64) -> RowDigests {
        let mut digests = RowDigests::default();
        for index in entries {
            digests.applied(index, &changes(index, if index == other { b"other" } else { b"row" }));
        }
        digests
    }

    #[test]
    fn identical_replicas_have_equal_digests() {
        let mut ours = applied(1..=200, 0);
        // A node that started later has only the windows that it saw completely.
        let theirs = applied(30..=200, 0);
        assert_eq!(theirs.windows, [ours.windows[1], ours.windows[2]]);
        for digest in &theirs.windows {
            ours.compare(TWO, *digest);
        }
        assert_eq!(ours.take_mismatches(), []);
    }

    #[test]
    fn mismatch_is_found_whichever_replica_is_ahead() {
        let difference = vec![(TWO, DigestMismatch { from: 65, to: 128 })];
        let theirs = applied(1..=130, 100).last().unwrap();
        let mut ahead = applied(1..=300, 0);
        ahead.compare(TWO, theirs);
        assert_eq!(ahead.take_mismatches(), difference);
        // The peer repeats the digest every second.
        ahead.compare(TWO, theirs);
        assert_eq!(ahead.take_mismatches(), []);
        let mut behind = applied(1..=70, 0);
        behind.compare(TWO, theirs);
        assert_eq!(behind.take_mismatches(), []);
        for index in 71..=300 {
            behind.applied(index, &changes(index, b"row"));
        }
        assert_eq!(behind.take_mismatches(), difference);
        assert!(behind.waiting.is_empty());
    }

    #[test]
    fn digest_distinguishes_deletions_empty_rows_and_order() {
        let key = |number| Key::new(Table::Meta, [Part::Number(number)]);
        let batches = [
            vec![(key(1), None)],
            vec![(key(1), Some(Bytes::new()))],
            vec![(key(1), None), (key(2), None)],
            vec![(key(2), None), (key(1), None)],
            vec![],
        ];
        let digests: std::collections::BTreeSet<u64> =
            batches.into_iter().map(|changes| of(1, &Batch { changes })).collect();
        assert_eq!(digests.len(), 5);
        assert_ne!(of(1, &Batch::default()), of(2, &Batch::default()));
    }

    #[test]
    fn gap_invalidates_only_its_own_window() {
        let mut digests = applied(1..=64, 0);
        // Entries up to 99 came as a snapshot.
        for index in 100..=192 {
            digests.applied(index, &changes(index, b"row"));
        }
        let ends: Vec<u64> = digests.windows.iter().map(|window| window.index).collect();
        assert_eq!(ends, [64, 192]);
    }
}
