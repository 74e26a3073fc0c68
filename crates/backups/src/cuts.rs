//! Decides where the rows of a group are cut into parts.
//!
//! A cut depends on the key of the row before it, and not on its position. So rows that are added or deleted change only
//! the parts around them, and the next backup finds all others at the location.
//!
//! So no backup depends on another, none has to be merged, and no table has to track its changes. The price is that
//! each backup reads everything.

use bytes::Bytes;

use bascule_model::id;

use crate::limits::{PART_LIMIT_BYTES, PART_MIN_BYTES, PART_MORE_BYTES};

/// A group, and some of its rows with their keys.
pub type Rows<G, K> = (G, Vec<(K, Bytes)>);

/// Regroups rows into parts.
pub struct Cutter<G, K> {
    encode_key: fn(&K) -> Vec<u8>,
    open: Option<Rows<G, K>>,
    open_bytes: usize,
}

impl<G: Copy + PartialEq, K> Cutter<G, K> {
    /// Starts without rows.
    #[must_use]
    pub const fn new(encode_key: fn(&K) -> Vec<u8>) -> Self {
        Self { encode_key, open: None, open_bytes: 0 }
    }

    /// Takes the next rows, and returns the parts that they finish.
    pub fn add(&mut self, (group, rows): Rows<G, K>) -> Vec<Rows<G, K>> {
        let mut finished = Vec::new();
        if self.open.as_ref().is_some_and(|(open, _)| *open != group) {
            finished.extend(self.cut());
        }
        // A group without rows also gets a part, because a restore creates only the groups that it reads.
        self.open.get_or_insert_with(|| (group, Vec::new()));
        for (key, row) in rows {
            let encoded = (self.encode_key)(&key);
            let row_bytes = encoded.len() + row.len();
            self.open_bytes += row_bytes;
            self.open.get_or_insert_with(|| (group, Vec::new())).1.push((key, row));
            if ends_part(self.open_bytes, &encoded, row_bytes) {
                finished.extend(self.cut());
            }
        }
        finished
    }

    /// Returns the unfinished part.
    pub const fn cut(&mut self) -> Option<Rows<G, K>> {
        self.open_bytes = 0;
        self.open.take()
    }
}

/// Whether a part that has `part_bytes` with this row ends after it.
fn ends_part(part_bytes: usize, key: &[u8], row_bytes: usize) -> bool {
    let draw = || u128::from_be_bytes(id::hash("backup cut", &[key])) % PART_MORE_BYTES as u128;
    part_bytes >= PART_LIMIT_BYTES || (part_bytes >= PART_MIN_BYTES && draw() < row_bytes as u128)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Range;

    use super::*;

    fn parts(rows: Range<usize>, row_bytes: usize) -> BTreeSet<(usize, usize)> {
        let (mut all, mut first) = (BTreeSet::new(), rows.start);
        for row in rows.clone() {
            if ends_part((row + 1 - first) * row_bytes, &row.to_be_bytes(), row_bytes) || row + 1 == rows.end {
                all.insert((std::mem::replace(&mut first, row + 1), row + 1));
            }
        }
        all
    }

    #[test]
    fn every_group_gets_a_part_of_its_own() {
        let (mut cutter, row) = (Cutter::new(|key: &u8| vec![*key]), |key| (key, Bytes::new()));
        let added = [(1, vec![row(1)]), (1, vec![row(2)]), (2, vec![]), (3, vec![row(3)])].map(|rows| cutter.add(rows));
        assert_eq!(added.concat(), [(1, vec![row(1), row(2)]), (2, vec![])]);
        assert_eq!(cutter.cut(), Some((3, vec![row(3)])));
    }

    #[test]
    fn expiring_and_adding_a_hundredth_changes_few_parts() {
        for row_bytes in [4_000, 30_000] {
            let (rows, shift) = (200_000_000 / row_bytes, 2_000_000 / row_bytes);
            let (before, after) = (parts(0..rows, row_bytes), parts(shift..rows + shift, row_bytes));
            let sent: usize = after.difference(&before).map(|(first, end)| end - first).sum();
            assert!((shift..3 * shift).contains(&sent), "{sent} of {rows} rows");
            assert!((300..500).contains(&after.len()), "{} parts", after.len());
        }
    }
}
