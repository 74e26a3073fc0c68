//! The table database: one column family per group and generation, containing the rows and the applied state. It uses
//! no write-ahead log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;
use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bytes::Bytes;
use parking_lot::RwLock;
use rocksdb::properties::TOTAL_SST_FILES_SIZE;
use rocksdb::{
    BoundColumnFamily, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode, DBWithThreadMode, MultiThreaded,
    Options, ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};

use crate::damage::{DamageTracker, open_error};
use crate::encryption::StorageCipher;
use crate::error::Error;
use crate::limits::{TABLE_MEMTABLE_BYTES, TABLE_MEMTABLES_BYTES};
use crate::raftlog::{Disk, generation_key};
use crate::stamp::{self, OwnerStamp};
use crate::{keys, record, row};

pub(crate) type Rocks = DBWithThreadMode<MultiThreaded>;
pub(crate) type DbSnapshot<'db> = SnapshotWithThreadMode<'db, Rocks>;

/// Whether SST files are compressed, with zstd in the last level and lz4 in the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compression {
    /// lz4 and zstd.
    #[default]
    On,
    /// No compression.
    Off,
}

/// The rows of every group on this node; implements the ports `Tables` and `Snapshots`.
pub struct Database {
    pub(crate) db: Rocks,
    pub(crate) cipher: Arc<dyn StorageCipher>,
    pub(crate) switch: Arc<dyn Disk>,
    pub(crate) generations: RwLock<BTreeMap<GroupId, u64>>,
    pub(crate) damage: DamageTracker,
    compression: Compression,
    /// The first write that failed.
    failure: OnceLock<String>,
    /// Column families left by an interrupted snapshot installation.
    stale: Vec<String>,
}

/// A callback that receives a row's physical key and record, and returns whether to continue.
type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, TableError> + 'a;

/// Whether a database may be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Read and write.
    Write,
    /// Read-only; no file is modified.
    Read,
}

impl Database {
    /// Opens or creates the database in `folder` and drops generations left by interrupted snapshot installations.
    /// `switch` is the log database, which records each group's active generation.
    ///
    /// # Errors
    /// Fails with [`Error::Open`] or [`Error::Corrupt`], or with [`Error::GenerationMissing`] before dropping anything.
    pub fn open(
        folder: &Path,
        switch: Arc<dyn Disk>,
        cipher: Arc<dyn StorageCipher>,
        compression: Compression,
    ) -> Result<Self, Error> {
        let mut database = Self::open_as_is(folder, switch, cipher, compression, OpenMode::Write)?;
        database.drop_stale()?;
        Ok(database)
    }

    /// Like [`Database::open`], but keeps stale generations.
    ///
    /// # Errors
    /// Fails like [`Database::open`].
    pub fn open_as_is(
        folder: &Path,
        switch: Arc<dyn Disk>,
        cipher: Arc<dyn StorageCipher>,
        compression: Compression,
        access: OpenMode,
    ) -> Result<Self, Error> {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_db_write_buffer_size(TABLE_MEMTABLES_BYTES);
        options.set_paranoid_checks(true);
        options.set_keep_log_file_num(4);
        // The write-ahead log is unused, so damage to it is harmless.
        options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
        // Only a missing `CURRENT` file means a new database. Any other listing failure is an error.
        let names = if folder.join("CURRENT").exists() {
            Rocks::list_cf(&options, folder).map_err(open_error("table database"))?
        } else {
            vec!["default".to_owned()]
        };
        let (current, stale) = sort_generations(&*switch, &names)?;
        let families = names.iter().map(|name| ColumnFamilyDescriptor::new(name, family(compression)));
        let db = match access {
            OpenMode::Write => Rocks::open_cf_descriptors(&options, folder, families),
            OpenMode::Read => Rocks::open_cf_descriptors_read_only(&options, folder, families, false),
        };
        let (db, generations) = (db.map_err(open_error("table database"))?, RwLock::new(current));
        let (damage, failure) = (DamageTracker::default(), OnceLock::new());
        Ok(Self { db, cipher, switch, generations, damage, compression, failure, stale })
    }

    pub(crate) fn drop_stale(&mut self) -> Result<(), Error> {
        for name in std::mem::take(&mut self.stale) {
            tracing::info!(family = %name, "dropping tables left by an interrupted snapshot installation");
            self.db.drop_cf(&name).map_err(open_error("table database"))?;
        }
        Ok(())
    }

    /// Returns the tracker that records the first corruption error.
    #[must_use]
    pub const fn damage(&self) -> &DamageTracker {
        &self.damage
    }

    /// The groups that have rows here.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.generations.read().keys().copied().collect()
    }

    /// Reads the owner stamp, if any.
    pub(crate) fn stamp(&self) -> Result<Option<OwnerStamp>, Error> {
        let row = self.db.get(stamp::KEY).map_err(open_error("table database"))?;
        Ok(row.and_then(|row| OwnerStamp::from_row(&row)))
    }

    /// Writes and flushes the owner stamp.
    pub(crate) fn set_stamp(&self, stamp: OwnerStamp) -> Result<(), Error> {
        let written = self.db.put_opt(stamp::KEY, stamp.to_row(), &no_log());
        written.and_then(|()| self.db.flush()).map_err(open_error("table database"))
    }

    /// Reads a few rows of each group to check that they were encrypted with this cluster's keys.
    pub(crate) fn sample(&self, limit_rows: usize) -> Result<(), TableError> {
        for group in self.groups() {
            let mut left = limit_rows;
            self.visit(group, &mut |at, value| {
                left = left.saturating_sub(1);
                row::decode(&*self.cipher, group, at, value).map(|_| left > 0)
            })?;
        }
        Ok(())
    }

    /// Verifies rows while `should_continue` returns true, and returns whether all were read.
    pub(crate) fn read_through(&self, should_continue: &dyn Fn() -> bool) -> Result<bool, TableError> {
        let mut is_whole = true;
        for group in self.groups() {
            self.visit(group, &mut |at, value| {
                is_whole = should_continue();
                row::decode(&*self.cipher, group, at, value).map(|_| is_whole)
            })?;
        }
        Ok(is_whole)
    }

    /// Calls `visit` for each raw row of a group until it returns `false`.
    fn visit(&self, group: GroupId, visit: &mut RowVisitor<'_>) -> Result<(), TableError> {
        let mut rows = self.db.raw_iterator_cf(&self.current(group)?);
        // Skip the applied state, which sorts before the first row.
        rows.seek([1]);
        while let Some((at, value)) = rows.item() {
            if !visit(at, value)? {
                return Ok(());
            }
            rows.next();
        }
        rows.status().map_err(self.damage.read(group))
    }

    pub(crate) fn create(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        self.db.create_cf(family_name(group, generation), &family(self.compression)).map_err(self.damage.written(group))
    }

    /// Returns the error of the first failed write, which has stopped the affected group.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Returns a function that records and converts a write error.
    pub(crate) fn failed(&self, group: GroupId) -> impl Fn(rocksdb::Error) -> TableError {
        let written = self.damage.written(group);
        move |error| {
            let error = written(error);
            let _ = self.failure.set(error.to_string());
            error
        }
    }

    /// Compacts each group that needs at most `spare_bytes` of temporary space, to free the space of deleted rows. This
    /// may take minutes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn reclaim(&self, spare_bytes: u64) -> Result<(), TableError> {
        let groups: Vec<GroupId> = self.generations.read().keys().copied().collect();
        for group in groups {
            let family = self.current(group)?;
            let sorted_bytes =
                self.db.property_int_value_cf(&family, TOTAL_SST_FILES_SIZE).map_err(self.damage.read(group))?;
            if (1..=spare_bytes).contains(&sorted_bytes.unwrap_or_default()) {
                self.db.compact_range_cf::<&[u8], &[u8]>(&family, None, None);
            }
        }
        Ok(())
    }

    /// Returns the group's active generation, creating it for a new group.
    pub(crate) fn generation(&self, group: GroupId) -> Result<u64, TableError> {
        if let Some(generation) = self.generations.read().get(&group) {
            return Ok(*generation);
        }
        let mut generations = self.generations.write();
        if let Some(generation) = generations.get(&group) {
            return Ok(*generation);
        }
        self.create(group, 1)?;
        generations.insert(group, 1);
        Ok(1)
    }

    pub(crate) fn handle(&self, group: GroupId, generation: u64) -> Result<Arc<BoundColumnFamily<'_>>, TableError> {
        self.db.cf_handle(&family_name(group, generation)).ok_or_else(|| TableError::Disk {
            group,
            verb: "read",
            why: format!("generation `{generation}` does not exist"),
        })
    }

    pub(crate) fn current(&self, group: GroupId) -> Result<Arc<BoundColumnFamily<'_>>, TableError> {
        self.handle(group, self.generation(group)?)
    }
}

/// Returns each group's active generation and the names of all stale column families.
fn sort_generations(switch: &dyn Disk, names: &[String]) -> Result<(BTreeMap<GroupId, u64>, Vec<String>), Error> {
    let mut found: BTreeMap<GroupId, Vec<u64>> = BTreeMap::new();
    for name in names.iter().filter(|name| *name != "default") {
        let parsed = name.strip_prefix('g').and_then(|name| name.split_once('.'));
        let parsed = parsed.and_then(|(group, generation)| Some((group.parse().ok()?, generation.parse().ok()?)));
        let Some((group, generation)) = parsed else {
            return Err(Error::Open { what: "table database", why: format!("unexpected column family `{name}`") });
        };
        found.entry(GroupId(group)).or_default().push(generation);
    }
    let mut current = BTreeMap::new();
    let mut stale = Vec::new();
    for (group, generations) in found {
        let key = generation_key(group);
        let value = switch.get(&key).map_err(|error| Error::Open { what: "log database", why: error.to_string() })?;
        let generation = match &value {
            None => 1,
            Some(value) => parse_generation(&key, value).ok_or_else(|| Error::Open {
                what: "log database",
                why: format!("the generation record of {group} is damaged"),
            })?,
        };
        if !generations.contains(&generation) {
            return Err(Error::GenerationMissing { group, generation });
        }
        current.insert(group, generation);
        let others = generations.into_iter().filter(|other| *other != generation);
        stale.extend(others.map(|other| family_name(group, other)));
    }
    Ok((current, stale))
}

fn parse_generation(key: &[u8], value: &[u8]) -> Option<u64> {
    let (_, body) = record::read(key, value).ok()?;
    Some(u64::from_be_bytes(body.try_into().ok()?))
}

pub(crate) fn family_name(group: GroupId, generation: u64) -> String {
    format!("g{}.{generation}", group.0)
}

fn family(compression: Compression) -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(TABLE_MEMTABLE_BYTES);
    options.set_max_write_buffer_number(2);
    match compression {
        Compression::On => {
            options.set_compression_type(DBCompressionType::Lz4);
            options.set_bottommost_compression_type(DBCompressionType::Zstd);
        }
        Compression::Off => options.set_compression_type(DBCompressionType::None),
    }
    options
}

pub(crate) fn no_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

pub(crate) fn encode_applied(group: GroupId, applied: &AppliedState) -> Vec<u8> {
    record::write(&keys::binding(group, keys::APPLIED), 0, &[&record::field(&applied.log_id), &applied.membership])
}

pub(crate) fn decode_applied(group: GroupId, value: Option<&[u8]>) -> Result<AppliedState, TableError> {
    let Some(value) = value else {
        return Ok(AppliedState::default());
    };
    let fault = |fault| row::in_table(group, 0, fault);
    let (_, body) = record::read(&keys::binding(group, keys::APPLIED), value).map_err(fault)?;
    let (log_id, membership) = record::take_field(body).map_err(fault)?;
    Ok(AppliedState { log_id: Bytes::copy_from_slice(log_id), membership: Bytes::copy_from_slice(membership) })
}

impl Tables for Database {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        let family = self.current(group)?;
        Ok(Box::new(GroupReader {
            group,
            cipher: &*self.cipher,
            damage: &self.damage,
            family,
            view: self.db.snapshot(),
        }))
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        let value = self.db.get_pinned_cf(&self.current(group)?, keys::APPLIED).map_err(self.damage.read(group))?;
        decode_applied(group, value.as_deref()).inspect_err(self.damage.row())
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        let family = self.current(group)?;
        let mut changes = WriteBatch::default();
        for (key, change) in &batch.changes {
            let at = keys::physical(key, &*self.cipher);
            match change {
                None => changes.delete_cf(&family, at),
                Some(value) => {
                    let record = row::encode(&*self.cipher, group, key, &at, value);
                    let record =
                        record.map_err(|error| TableError::Disk { group, verb: "written", why: error.to_string() })?;
                    changes.put_cf(&family, at, record);
                }
            }
        }
        changes.put_cf(&family, keys::APPLIED, encode_applied(group, &applied));
        self.db.write_opt(changes, &no_log()).map_err(self.failed(group))
    }
}

/// A read snapshot of a group. It keeps the column family alive even if a new generation replaces it.
struct GroupReader<'db> {
    group: GroupId,
    cipher: &'db dyn StorageCipher,
    damage: &'db DamageTracker,
    family: Arc<BoundColumnFamily<'db>>,
    view: DbSnapshot<'db>,
}

impl Read for GroupReader<'_> {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        let at = keys::physical(key, self.cipher);
        let Some(value) = self.view.get_cf(&self.family, &at).map_err(self.damage.read(self.group))? else {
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
        let (first, end) = keys::bounds(range);
        let mut found = Vec::new();
        if first >= end {
            return Ok(found);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end);
        let mut rows = self.view.raw_iterator_cf_opt(&self.family, options);
        rows.seek(first);
        while found.len() < limit_rows
            && let Some((at, value)) = rows.item()
        {
            let (key, value) = row::decode(self.cipher, self.group, at, value).inspect_err(self.damage.row())?;
            if range.contains(&key) {
                found.push((key, value));
            }
            rows.next();
        }
        rows.status().map_err(self.damage.read(self.group))?;
        Ok(found)
    }
}
