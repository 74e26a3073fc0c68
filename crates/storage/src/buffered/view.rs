//! Reads a group's changes in memory and its stored rows as one set of rows.

use std::cmp::Ordering;
use std::sync::Arc;

use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::ports::tables::{Batch, Read, TableError};
use bytes::Bytes;

use crate::buffered::change_map::ChangeMap;
use crate::buffered::stored_keys::StoredKeys;
use crate::keys;

/// What memory holds of a group, newest first.
#[derive(Clone, Default)]
pub(super) struct Layers {
    /// The changes since the last write began.
    pub(super) recent: ChangeMap,
    /// The changes that are being written.
    pub(super) writing: Arc<ChangeMap>,
    /// The keys in the store before that write.
    pub(super) stored: Arc<StoredKeys>,
}

impl Layers {
    pub(super) fn apply(&mut self, batch: Batch) {
        for (key, row) in batch.changes {
            debug_assert!(!keys::contains_name(&key), "names sort differently on disk, so scans cannot be merged");
            // A deletion is kept only if it may have a row to hide.
            if row.is_some() || self.writing.get(&key).is_some() || self.stored.may_contain(&key) {
                self.recent.insert(key, row);
            } else {
                self.recent.remove(&key);
            }
        }
    }

    fn change(&self, key: &Key) -> Option<Option<&Bytes>> {
        self.recent.get(key).or_else(|| self.writing.get(key))
    }

    /// Returns the newest change of each key in `range`, in order. `first` is the start of the range.
    fn changes<'a>(
        &'a self,
        range: &'a Range,
        first: &'a Key,
    ) -> impl Iterator<Item = (&'a Key, Option<&'a Bytes>)> + 'a {
        let mut recent = self.recent.iter_from(first).peekable();
        let mut writing = self.writing.iter_from(first).peekable();
        let merged = std::iter::from_fn(move || {
            let (Some((newer, _)), Some((older, _))) = (recent.peek(), writing.peek()) else {
                return recent.next().or_else(|| writing.next());
            };
            match newer.cmp(older) {
                Ordering::Less => recent.next(),
                Ordering::Equal => writing.next().and(recent.next()),
                Ordering::Greater => writing.next(),
            }
        });
        merged.take_while(move |(key, _)| range.contains(key))
    }
}

/// A group's rows as of one commit. It holds no lock.
pub(super) struct BufferedView<'store> {
    pub(super) layers: Arc<Layers>,
    pub(super) below: Box<dyn Read + 'store>,
}

impl Read for BufferedView<'_> {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        match self.layers.change(key) {
            Some(row) => Ok(row.cloned()),
            None if self.layers.stored.may_contain(key) => self.below.get(key),
            None => Ok(None),
        }
    }

    fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, TableError> {
        let (layers, first) = (&self.layers, range.first());
        let mut found = Vec::new();
        if layers.stored.may_contain_any(range, &first, |key| layers.change(key).is_none()) {
            let mut changed = layers.changes(range, &first).map(|(key, _)| key);
            found = self.below.scan_except(range, limit_rows, &mut changed)?;
        }
        let stored_rows = found.len();
        // If the store has filled the limit, later keys cannot be part of the result.
        let end = found.last().filter(|_| stored_rows == limit_rows).map(|(key, _)| key.clone());
        let changes = layers.changes(range, &first).take_while(|(key, _)| end.as_ref().is_none_or(|end| *key < end));
        found.extend(changes.filter_map(|(key, row)| row.map(|row| (key.clone(), row.clone()))).take(limit_rows));
        if stored_rows > 0 {
            found.sort_by(|(one, _), (other, _)| one.cmp(other));
            found.truncate(limit_rows);
        }
        Ok(found)
    }
}
