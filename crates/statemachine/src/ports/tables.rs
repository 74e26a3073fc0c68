//! The port to a group's rows: point reads, bounded scans and atomic batch writes.

use std::collections::BTreeSet;

use bascule_model::uid::GroupId;
use bytes::Bytes;

use crate::key::{Key, Range};
use crate::table_ids::Table;

/// An error in reading or writing rows. Callers must never treat it as a missing row.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The disk or the database below it failed.
    #[error("the tables of {group} could not be {verb}: {why}")]
    Disk {
        /// The group.
        group: GroupId,
        /// `read` or `written`.
        verb: &'static str,
        /// The database's error message, without row contents.
        why: String,
    },
    /// A row is corrupt: it fails its checksum, decryption or decoding.
    #[error("a row of {group} in table {table} is damaged: {why}")]
    Damaged {
        /// The group.
        group: GroupId,
        /// The table's number.
        table: u8,
        /// The details.
        why: String,
    },
    /// A row has a format that this build does not know.
    #[error("a row of {group} in table {table} has format {format}, which needs a newer build")]
    Newer {
        /// The group.
        group: GroupId,
        /// The table's number.
        table: u8,
        /// The format's number.
        format: u8,
    },
}

/// One group's rows as of one applied index.
pub trait Read: Send + Sync {
    /// The row at `key`.
    ///
    /// # Errors
    /// Fails with [`TableError`]. A damaged row is always an error, never `None`.
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError>;

    /// Returns up to `limit_rows` rows of `range`, sorted by their numeric key parts. The order of names and ids is
    /// stable but arbitrary.
    ///
    /// # Errors
    /// [`TableError`] as for [`Read::get`].
    fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, TableError>;

    /// Like [`Read::scan`], but leaves out the keys in `except`, which must be sorted and contain no names.
    ///
    /// # Errors
    /// [`TableError`] as for [`Read::get`].
    fn scan_except(
        &self,
        range: &Range,
        limit_rows: usize,
        except: &mut dyn Iterator<Item = &Key>,
    ) -> Result<Vec<(Key, Bytes)>, TableError> {
        let except: BTreeSet<&Key> = except.collect();
        let found = self.scan(range, limit_rows.saturating_add(except.len()))?;
        Ok(found.into_iter().filter(|(key, _)| !except.contains(key)).take(limit_rows).collect())
    }

    /// Returns all keys of `table` in the order of a scan. Returns `None` if there are more than `limit_rows`, or if
    /// listing them is slow or fails.
    fn keys_if_few(&self, table: Table, limit_rows: usize) -> Option<Vec<Key>> {
        let found = self.scan(&Range::all(table, []), limit_rows.saturating_add(1)).ok()?;
        (found.len() <= limit_rows).then(|| found.into_iter().map(|(key, _)| key).collect())
    }
}

/// Row changes that are applied atomically, sorted by logical key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    /// New row, or `None` to delete.
    pub changes: Vec<(Key, Option<Bytes>)>,
}

/// A group's last applied log id and membership, encoded by `replication` and opaque here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppliedState {
    /// The last applied log id.
    pub log_id: Bytes,
    /// The last applied membership.
    pub membership: Bytes,
}

/// The rows of every group on this node.
pub trait Tables: Send + Sync {
    /// A consistent view of a group's rows as of now.
    ///
    /// # Errors
    /// Fails on a storage error.
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError>;

    /// Returns the applied state last written by [`Tables::commit`], or the default for a new group.
    ///
    /// # Errors
    /// Fails on a storage error.
    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError>;

    /// Writes `batch` and `applied` atomically. They are readable on return, but durable only after the group's next
    /// flush.
    ///
    /// # Errors
    /// Fails with [`TableError::Disk`], leaving the rows unchanged.
    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError>;

    /// Whether so many committed rows wait for the disk that further commits may soon have to wait too.
    fn is_behind(&self) -> bool {
        false
    }
}
