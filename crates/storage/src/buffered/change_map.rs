//! A sorted map of row changes that is cheap to copy.
//!
//! Changes are kept in small chunks that copies share. A chunk is changed in place unless a copy still uses it.

use std::cmp::Ordering;
use std::sync::Arc;
use std::sync::atomic::{self, AtomicU32};

use bascule_statemachine::key::{Key, Part};
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;

/// A chunk with this many changes is split.
const CHUNK_ROWS: usize = 32;
/// An estimate of a value's reference count and allocator overhead.
const VALUE_OVERHEAD_BYTES: usize = 64;

/// The start of a key, which sorts like it. It decides most comparisons without following a pointer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    table: Table,
    /// The first parts. Names and ids sort after numbers, so they become the highest number and end the prefix. An id
    /// adds its start.
    numbers: [u64; 3],
    /// The number of parts if this is the whole key, and otherwise [`PARTIAL`].
    parts: u8,
}

const PARTIAL: u8 = u8::MAX;

impl Prefix {
    fn of(key: &Key) -> Self {
        let mut prefix = Self { table: key.table, numbers: [0; 3], parts: PARTIAL };
        for (at, part) in key.parts.iter().enumerate().take(prefix.numbers.len()) {
            prefix.numbers[at] = if let Part::Number(number) = part { *number } else { u64::MAX };
            if prefix.numbers[at] == u64::MAX {
                if let (Part::Bytes(id), Some(next)) = (part, prefix.numbers.get_mut(at + 1)) {
                    *next = (u128::from_be_bytes(*id) >> 64) as u64;
                }
                return prefix;
            }
        }
        if key.parts.len() <= prefix.numbers.len() {
            prefix.parts = key.parts.len() as u8;
        }
        prefix
    }

    /// Compares two keys by their prefixes, and with `whole_keys` if those do not decide.
    fn order(&self, other: &Self, whole_keys: impl FnOnce() -> Ordering) -> Ordering {
        self.cmp(other).then_with(|| if self.parts == PARTIAL { whole_keys() } else { Ordering::Equal })
    }
}

/// Estimates the memory of one change, in a chunk that is half full.
pub(super) fn size(key: &Key, row: Option<&Bytes>) -> usize {
    2 * size_of::<Change>() + size_of_val(&key.parts[..]) + row.map_or(0, |row| row.len() + VALUE_OVERHEAD_BYTES)
}

#[derive(Clone)]
struct Change {
    prefix: Prefix,
    key: Key,
    /// `None` for a deletion.
    row: Option<Bytes>,
}

/// Consecutive changes; never empty.
#[derive(Clone)]
struct Chunk {
    /// The prefix of the first change.
    prefix: Prefix,
    changes: Arc<Vec<Change>>,
}

/// The chunk that a search last found in a table. Most rows are used in order, so the next is often there too.
#[derive(Default)]
struct LastChunk(AtomicU32);

impl Clone for LastChunk {
    fn clone(&self) -> Self {
        Self(self.0.load(atomic::Ordering::Relaxed).into())
    }
}

/// The new value or the deletion of each changed row.
#[derive(Clone, Default)]
pub(super) struct ChangeMap {
    chunks: Vec<Chunk>,
    bytes: usize,
    /// By table. Tables may share one, because it is only a guess.
    last_chunks: [LastChunk; 32],
}

impl ChangeMap {
    /// Returns the sum of [`size`] over all changes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the chunk for `key`, and where the key is or belongs in it.
    fn find(&self, key: &Key) -> (usize, Result<usize, usize>) {
        let wanted = Prefix::of(key);
        let is_reached = |chunk: &Chunk| chunk.prefix.order(&wanted, || chunk.changes[0].key.cmp(key)).is_le();
        let LastChunk(last) = &self.last_chunks[key.table as usize % self.last_chunks.len()];
        let mut nth = last.load(atomic::Ordering::Relaxed) as usize;
        if !self.chunks.get(nth).is_some_and(is_reached) || self.chunks.get(nth + 1).is_some_and(is_reached) {
            let Some(found) = self.chunks.partition_point(is_reached).checked_sub(1) else { return (0, Err(0)) };
            last.store(found as u32, atomic::Ordering::Relaxed);
            nth = found;
        }
        let order = |change: &Change| change.prefix.order(&wanted, || change.key.cmp(key));
        (nth, self.chunks[nth].changes.binary_search_by(order))
    }

    /// Returns `None` for an unchanged row, and `Some(None)` for a deleted one.
    pub(super) fn get(&self, key: &Key) -> Option<Option<&Bytes>> {
        let (nth, position) = self.find(key);
        position.ok().map(|position| self.chunks[nth].changes[position].row.as_ref())
    }

    pub(super) fn insert(&mut self, key: Key, row: Option<Bytes>) {
        let (nth, position) = self.find(&key);
        self.bytes += size(&key, row.as_ref());
        let change = Change { prefix: Prefix::of(&key), key, row };
        let Some(chunk) = self.chunks.get_mut(nth) else {
            return self.chunks.push(Chunk { prefix: change.prefix, changes: Arc::new(vec![change]) });
        };
        let changes = Arc::make_mut(&mut chunk.changes);
        match position {
            Ok(position) => {
                let old = std::mem::replace(&mut changes[position], change);
                self.bytes -= size(&old.key, old.row.as_ref());
            }
            Err(position) => changes.insert(position, change),
        }
        chunk.prefix = changes[0].prefix;
        if changes.len() == CHUNK_ROWS {
            let mut upper = Vec::with_capacity(CHUNK_ROWS);
            upper.extend(changes.drain(CHUNK_ROWS / 2..));
            self.chunks.insert(nth + 1, Chunk { prefix: upper[0].prefix, changes: Arc::new(upper) });
        }
    }

    /// Forgets the change of `key`, if there is one.
    pub(super) fn remove(&mut self, key: &Key) {
        let (nth, Ok(position)) = self.find(key) else { return };
        let chunk = &mut self.chunks[nth];
        let changes = Arc::make_mut(&mut chunk.changes);
        self.bytes -= size(key, changes.remove(position).row.as_ref());
        let Some(first) = changes.first() else {
            self.chunks.remove(nth);
            return;
        };
        chunk.prefix = first.prefix;
        if changes.len() < changes.capacity() / 4 {
            changes.shrink_to_fit();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, Option<&Bytes>)> {
        self.iter_at(0, 0)
    }

    /// Iterates in order over the changes at and after `first`.
    pub(super) fn iter_from(&self, first: &Key) -> impl Iterator<Item = (&Key, Option<&Bytes>)> {
        let (nth, Ok(position) | Err(position)) = self.find(first);
        self.iter_at(nth, position)
    }

    fn iter_at(&self, nth: usize, position: usize) -> impl Iterator<Item = (&Key, Option<&Bytes>)> {
        let changes = self.chunks[nth..].iter().flat_map(|chunk| chunk.changes.iter());
        changes.skip(position).map(|change| (&change.key, change.row.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_sort_like_their_keys() {
        let ids = [[0; 16], [255; 16]].map(Part::Bytes);
        let parts = [&[0, 1, u64::MAX].map(Part::Number)[..], &["name".into()], &ids].concat();
        let mut keys = vec![Key::new(Table::Events, []), Key::new(Table::Refs, [])];
        for _ in 0..4 {
            let longer = |key: &Key, part: &Part| Key::new(key.table, key.parts.iter().chain([part]).cloned());
            keys = keys.iter().flat_map(|key| parts.iter().map(|part| longer(key, part))).chain(keys.clone()).collect();
        }
        keys.sort();
        // Both orders are transitive, so neighbors are enough.
        for (one, other) in keys.iter().zip(&keys[1..]).flat_map(|(one, next)| [(one, one), (one, next), (next, one)]) {
            let order = Prefix::of(one).order(&Prefix::of(other), || one.cmp(other));
            assert_eq!(order, one.cmp(other), "{one:?} and {other:?}");
        }
    }
}
