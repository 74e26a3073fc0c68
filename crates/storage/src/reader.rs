//! Reads one group's rows from a RocksDB snapshot.

use std::sync::Arc;

use bascule_model::uid::GroupId;
use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::ports::tables::{Read, TableError};
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;
use rocksdb::{BoundColumnFamily, DBWithThreadMode, MultiThreaded, ReadOptions, SnapshotWithThreadMode};

use crate::damage::DamageTracker;
use crate::encryption::StorageCipher;
use crate::families::Family;
use crate::limits::{STORED_KEYS_LIMIT_BYTES, STORED_KEYS_SKIP_LIMIT_ROWS};
use crate::{keys, row};

pub(crate) type Rocks = DBWithThreadMode<MultiThreaded>;

/// The first key of table rows. The applied state sorts before it.
pub(crate) const FIRST_ROW: &[u8] = &[1];

/// A callback that receives a row's physical key and record, and returns whether to continue.
pub(crate) type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, TableError> + 'a;

/// A read snapshot of a group. It keeps the column families alive even if a new generation replaces them.
pub(crate) struct GroupReader<'db> {
    pub(crate) group: GroupId,
    pub(crate) cipher: &'db dyn StorageCipher,
    pub(crate) damage: &'db DamageTracker,
    pub(crate) main: Arc<BoundColumnFamily<'db>>,
    pub(crate) archive: Option<Arc<BoundColumnFamily<'db>>>,
    pub(crate) bodies: Option<Arc<BoundColumnFamily<'db>>>,
    pub(crate) view: SnapshotWithThreadMode<'db, Rocks>,
}

impl<'db> GroupReader<'db> {
    /// Without an optional family, reads go to the main one, which has no such rows either.
    fn family(&self, table: Table) -> &Arc<BoundColumnFamily<'db>> {
        let optional = match Family::of(table) {
            Family::Main => None,
            Family::Archive => self.archive.as_ref(),
            Family::Bodies => self.bodies.as_ref(),
        };
        optional.unwrap_or(&self.main)
    }

    /// Calls `visit` for the raw rows of all families in key order, starting at `first`, until it returns `false`.
    pub(crate) fn visit(&self, first: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), TableError> {
        let families = std::iter::once(&self.main).chain(&self.archive).chain(&self.bodies);
        let mut cursors: Vec<_> = families.map(|family| self.view.raw_iterator_cf(family)).collect();
        for cursor in &mut cursors {
            cursor.seek(first);
            cursor.status().map_err(self.damage.read(self.group))?;
        }
        while let Some(cursor) = cursors.iter_mut().filter(|it| it.valid()).min_by(|a, b| a.key().cmp(&b.key()))
            && let Some((at, value)) = cursor.item()
            && visit(at, value)?
        {
            cursor.next();
            cursor.status().map_err(self.damage.read(self.group))?;
        }
        Ok(())
    }
}

impl Read for GroupReader<'_> {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        let at = keys::physical(key, self.cipher);
        let Some(value) = self.view.get_cf(self.family(key.table), &at).map_err(self.damage.read(self.group))? else {
            return Ok(None);
        };
        let (held, value) = row::decode(self.cipher, self.group, &at, &value).inspect_err(self.damage.row())?;
        if held != *key {
            let why = "the row is stored under the wrong key".into();
            return Err(TableError::Damaged { group: self.group, table: key.table as u8, why });
        }
        Ok(Some(value))
    }

    fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, TableError> {
        self.scan_except(range, limit_rows, &mut std::iter::empty())
    }

    fn scan_except(
        &self,
        range: &Range,
        limit_rows: usize,
        except: &mut dyn Iterator<Item = &Key>,
    ) -> Result<Vec<(Key, Bytes)>, TableError> {
        let (first, end) = keys::bounds(range);
        let mut found = Vec::new();
        if first >= end {
            return Ok(found);
        }
        let mut except = except.map(|key| keys::physical(key, self.cipher)).peekable();
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end);
        let mut rows = self.view.raw_iterator_cf_opt(self.family(range.table), options);
        rows.seek(first);
        while found.len() < limit_rows
            && let Some((at, value)) = rows.item()
        {
            while except.next_if(|skipped| skipped.as_slice() < at).is_some() {}
            if except.peek().is_none_or(|skipped| skipped != at) {
                let (key, value) = row::decode(self.cipher, self.group, at, value).inspect_err(self.damage.row())?;
                if range.contains(&key) {
                    found.push((key, value));
                }
            }
            rows.next();
        }
        rows.status().map_err(self.damage.read(self.group))?;
        Ok(found)
    }

    fn keys_if_few(&self, table: Table, limit_rows: usize) -> Option<Vec<Key>> {
        let (first, end) = keys::bounds(&Range::all(table, []));
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end);
        options.set_max_skippable_internal_keys(STORED_KEYS_SKIP_LIMIT_ROWS);
        let mut rows = self.view.raw_iterator_cf_opt(self.family(table), options);
        rows.seek(first);
        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Some((at, value)) = rows.item() {
            bytes += value.len();
            if found.len() == limit_rows || bytes > STORED_KEYS_LIMIT_BYTES {
                return None;
            }
            found.push(row::decode(self.cipher, self.group, at, value).ok()?.0);
            rows.next();
        }
        rows.status().is_ok().then_some(found)
    }
}
