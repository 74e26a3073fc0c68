//! The table database: column families per group and generation, containing the rows and the applied state. It uses no
//! write-ahead log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bytes::Bytes;
use parking_lot::RwLock;
use rocksdb::{BoundColumnFamily, ColumnFamilyDescriptor, DBRecoveryMode, Options, WriteBatch, WriteOptions};

use crate::damage::{DamageTracker, open_error};
use crate::encryption::StorageCipher;
use crate::error::Error;
use crate::families::FamilySettings;
use crate::flush::Flushes;
use crate::leftovers::Pauses;
use crate::limits::{BATCH_ROW_OVERHEAD_BYTES, TABLE_MEMTABLES_BYTES, TABLE_WRITE_BYTES};
use crate::raftlog::{Disk, generation_key};
use crate::reader::{FIRST_ROW, GroupReader, Rocks};
use crate::stamp::{self, OwnerStamp};
use crate::{keys, last_files, record, row};

pub use crate::families::{Compression, Family};

/// The rows of every group on this node; implements the ports `Tables` and `Snapshots`.
pub struct Database {
    pub(crate) db: Rocks,
    pub(crate) cipher: Arc<dyn StorageCipher>,
    pub(crate) switch: Arc<dyn Disk>,
    pub(crate) generations: RwLock<BTreeMap<GroupId, u64>>,
    pub(crate) damage: DamageTracker,
    pub(crate) flushes: Flushes,
    pub(crate) leftover_pauses: Pauses,
    pub(crate) last_file_compactions: last_files::Enabled,
    settings: FamilySettings,
    /// The first write that failed.
    failure: OnceLock<String>,
    /// Column families left by an interrupted snapshot installation.
    stale: Vec<String>,
}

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
        // A whole table file that goes to the disk at once delays every sync of the Raft log until it is written.
        let in_pieces = format!("bytes_per_sync={TABLE_WRITE_BYTES};strict_bytes_per_sync=true");
        let mut options =
            Options::default().get_options_from_string(in_pieces).map_err(open_error("table database"))?;
        options.create_if_missing(true);
        options.set_db_write_buffer_size(TABLE_MEMTABLES_BYTES);
        // Without a write-ahead log, only this keeps a group's column families at the same applied state in a crash.
        options.set_atomic_flush(true);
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
        let (current, stale) = sort_generations(folder, &*switch, &names)?;
        let settings = FamilySettings::new(compression).map_err(open_error("table database"))?;
        let families = names.iter().map(|name| {
            let family = Family::parse(name).map_or(Family::Main, |(family, ..)| family);
            ColumnFamilyDescriptor::new(name, settings.options(family))
        });
        let db = match access {
            OpenMode::Write => Rocks::open_cf_descriptors(&options, folder, families),
            OpenMode::Read => Rocks::open_cf_descriptors_read_only(&options, folder, families, false),
        };
        Ok(Self {
            db: db.map_err(open_error("table database"))?,
            cipher,
            switch,
            generations: RwLock::new(current),
            damage: DamageTracker::default(),
            flushes: Flushes::default(),
            leftover_pauses: Pauses::default(),
            last_file_compactions: last_files::Enabled::default(),
            settings,
            failure: OnceLock::new(),
            stale,
        })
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
            self.reader(group)?.visit(FIRST_ROW, &mut |at, value| {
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
            self.reader(group)?.visit(FIRST_ROW, &mut |at, value| {
                is_whole = should_continue();
                row::decode(&*self.cipher, group, at, value).map(|_| is_whole)
            })?;
        }
        Ok(is_whole)
    }

    pub(crate) fn reader(&self, group: GroupId) -> Result<GroupReader<'_>, TableError> {
        let created = self.generation(group)?;
        // The lock keeps the generation from being dropped. The snapshot comes first, so that it has no rows in a
        // family that is created later.
        let generations = self.generations.read();
        let generation = generations.get(&group).copied().unwrap_or(created);
        let view = self.db.snapshot();
        let main = self.handle(group, generation)?;
        let [archive, bodies] = Family::OPTIONAL.map(|family| self.db.cf_handle(&family.name(group, generation)));
        Ok(GroupReader { group, cipher: &*self.cipher, damage: &self.damage, main, archive, bodies, view })
    }

    /// Like [`Tables::view`], but records corruption in `damage`, so that the reader does not stop the node.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub fn inspect<'db>(
        &'db self,
        group: GroupId,
        damage: &'db DamageTracker,
    ) -> Result<Box<dyn Read + 'db>, TableError> {
        Ok(Box::new(GroupReader { damage, ..self.reader(group)? }))
    }

    pub(crate) fn create(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        let options = self.settings.options(Family::Main);
        self.db.create_cf(Family::Main.name(group, generation), &options).map_err(self.damage.written(group))
    }

    /// Creates an optional family unless it exists. No flush of the generation may be running.
    pub(crate) fn create_optional(&self, group: GroupId, generation: u64, family: Family) -> Result<(), TableError> {
        let name = family.name(group, generation);
        if self.db.cf_handle(&name).is_some() {
            return Ok(());
        }
        self.db.create_cf(&name, &self.settings.options(family)).map_err(self.failed(group))
    }

    /// Returns the families to write a generation's rows to, indexed by [`Family`]. An optional family is created if it
    /// is among the `needed` ones; otherwise the main family takes its place.
    pub(crate) fn writable(
        &self,
        group: GroupId,
        generation: u64,
        needed: impl Iterator<Item = Family> + Clone,
    ) -> Result<[Arc<BoundColumnFamily<'_>>; 3], TableError> {
        let main = self.handle(group, generation)?;
        let mut families = Family::ALL.map(|_| Arc::clone(&main));
        for family in Family::OPTIONAL.into_iter().filter(|family| needed.clone().any(|it| it == *family)) {
            self.flushes.gate.require(self, group, generation, family)?;
            let handle = self.db.cf_handle(&family.name(group, generation));
            families[family as usize] = handle.ok_or_else(|| no_generation(group, generation))?;
        }
        Ok(families)
    }

    /// Returns the families that a generation has.
    pub(crate) fn families(
        &self,
        group: GroupId,
        generation: u64,
    ) -> Result<Vec<Arc<BoundColumnFamily<'_>>>, TableError> {
        let optional = Family::OPTIONAL.map(|family| self.db.cf_handle(&family.name(group, generation)));
        Ok(std::iter::once(self.handle(group, generation)?).chain(optional.into_iter().flatten()).collect())
    }

    pub(crate) fn drop_generation(&self, group: GroupId, generation: u64) -> Result<(), rocksdb::Error> {
        // The main family goes last: while it exists, the generation cannot be created again.
        let names = Family::ALL.into_iter().rev().map(|family| family.name(group, generation));
        names.filter(|name| self.db.cf_handle(name).is_some()).try_for_each(|name| self.db.drop_cf(&name))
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

    /// Syncs the Raft log. An entry can be applied before this node has synced it. If a power failure then brought back
    /// the entries that it replaced, openraft would refuse to start on the newer applied state.
    fn sync_log(&self, group: GroupId) -> Result<(), TableError> {
        self.switch.sync().map_err(|error| {
            let error = TableError::Disk { group, verb: "written", why: format!("cannot sync the Raft log: {error}") };
            let _ = self.failure.set(error.to_string());
            error
        })
    }

    /// Returns the group's active generation, creating it for a new group. Installing a snapshot raises it.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub fn generation(&self, group: GroupId) -> Result<u64, TableError> {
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
        self.db.cf_handle(&Family::Main.name(group, generation)).ok_or_else(|| no_generation(group, generation))
    }

    pub(crate) fn current(&self, group: GroupId) -> Result<Arc<BoundColumnFamily<'_>>, TableError> {
        self.handle(group, self.generation(group)?)
    }
}

/// Returns each group's active generation and the names of all stale column families.
fn sort_generations(
    folder: &Path,
    switch: &dyn Disk,
    names: &[String],
) -> Result<(BTreeMap<GroupId, u64>, Vec<String>), Error> {
    let mut found: BTreeMap<GroupId, Vec<(Family, u64)>> = BTreeMap::new();
    for name in names.iter().filter(|name| *name != "default") {
        let Some((family, group, generation)) = Family::parse(name) else {
            return Err(Error::NewerFormat {
                file: folder.to_owned(),
                why: format!("it has the unknown column family `{name}`"),
            });
        };
        found.entry(group).or_default().push((family, generation));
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
        if !generations.contains(&(Family::Main, generation)) {
            return Err(Error::GenerationMissing { group, generation });
        }
        current.insert(group, generation);
        let others = generations.into_iter().filter(|(_, other)| *other != generation);
        stale.extend(others.map(|(family, other)| family.name(group, other)));
    }
    Ok((current, stale))
}

fn parse_generation(key: &[u8], value: &[u8]) -> Option<u64> {
    let (_, body) = record::read(key, value).ok()?;
    Some(u64::from_be_bytes(body.try_into().ok()?))
}

fn no_generation(group: GroupId, generation: u64) -> TableError {
    TableError::Disk { group, verb: "read", why: format!("generation `{generation}` does not exist") }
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
        Ok(Box::new(self.reader(group)?))
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        let value = self.db.get_pinned_cf(&self.current(group)?, keys::APPLIED).map_err(self.damage.read(group))?;
        decode_applied(group, value.as_deref()).inspect_err(self.damage.row())
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        // INVARIANT ST-6: RocksDB may flush at any time. The control group commits on a Raft thread, so its apply has
        // already waited for the log without blocking.
        if group != GroupId::CONTROL {
            self.sync_log(group)?;
        }
        let needed = batch.changes.iter().map(|(key, _)| Family::of(key.table));
        let families = self.writable(group, self.generation(group)?, needed)?;
        // A batch has many megabytes, which would be copied each time that it grows.
        let sizes = batch.changes.iter().map(|(_, row)| BATCH_ROW_OVERHEAD_BYTES + row.as_ref().map_or(0, Bytes::len));
        let mut changes = WriteBatch::with_capacity_bytes(sizes.sum());
        for (key, change) in &batch.changes {
            let at = keys::physical(key, &*self.cipher);
            let family = &families[Family::of(key.table) as usize];
            match change {
                None => changes.delete_cf(family, at),
                Some(value) => {
                    let record = row::encode(&*self.cipher, group, key, &at, value);
                    let record =
                        record.map_err(|error| TableError::Disk { group, verb: "written", why: error.to_string() })?;
                    changes.put_cf(family, at, record);
                }
            }
        }
        changes.put_cf(&families[Family::Main as usize], keys::APPLIED, encode_applied(group, &applied));
        self.db.write_opt(changes, &no_log()).map_err(self.failed(group))
    }
}
