//! The log database on RocksDB, which clusters use at feature level 0.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use rocksdb::properties::{CUR_SIZE_ALL_MEM_TABLES, PropName, TOTAL_SST_FILES_SIZE};
use rocksdb::{DB, DBCompressionType, DBRecoveryMode, IteratorMode, Options, ReadOptions, WriteBatch};

use crate::damage::{DamageTracker, open_error};
use crate::error::Error;
use crate::files::wal;
use crate::limits::{LOG_MEMTABLE_BYTES, LOG_MEMTABLES_COUNT, LOG_WAL_BYTES};
use crate::raftlog::{Disk, DiskError, DiskOp};

/// A RocksDB database with one column family. Its write-ahead log is synced only by [`Disk::sync`].
pub struct RocksDisk {
    db: DB,
    damage: DamageTracker,
    /// The last sequence number known to be synced.
    synced: AtomicU64,
    sync_failed: OnceLock<String>,
}

impl RocksDisk {
    /// Opens or creates the database in `folder`.
    ///
    /// After a power failure, unsynced writes may be torn, zeroed or missing, and that must not prevent a start. The
    /// write-ahead log is therefore replayed up to the first damaged record, and the rest is discarded.
    /// [`crate::recovery::open`] checks beforehand that none of it was acknowledged.
    ///
    /// # Errors
    /// Fails with [`Error::Open`] or [`Error::Corrupt`].
    pub fn open(folder: &Path) -> Result<Self, Error> {
        Self::with(DB::open(&options(), folder))
    }

    /// Opens the database in `folder` read-only, without modifying any file.
    ///
    /// # Errors
    /// Fails like [`RocksDisk::open`].
    pub fn open_read_only(folder: &Path) -> Result<Self, Error> {
        // Name the column family; otherwise RocksDB may choose a read-only mode that cannot iterate.
        Self::with(DB::open_cf_for_read_only(&options(), folder, ["default"], false))
    }

    fn with(opened: Result<DB, rocksdb::Error>) -> Result<Self, Error> {
        let db = opened.map_err(open_error("log database"))?;
        Ok(Self { db, damage: DamageTracker::default(), synced: AtomicU64::new(0), sync_failed: OnceLock::new() })
    }

    /// Returns the tracker that records the first corruption error.
    #[must_use]
    pub const fn damage(&self) -> &DamageTracker {
        &self.damage
    }

    fn failed(&self) -> impl Fn(rocksdb::Error) -> DiskError {
        move |error| DiskError(self.damage.describe(error))
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_wal_compression_type(DBCompressionType::None);
    options.set_max_total_wal_size(LOG_WAL_BYTES);
    options.set_wal_bytes_per_sync(1024 * 1024);
    options.set_write_buffer_size(LOG_MEMTABLE_BYTES);
    options.set_max_write_buffer_number(LOG_MEMTABLES_COUNT);
    options.set_avoid_unnecessary_blocking_io(true);
    // Payloads are already encrypted or compressed, so compression would gain nothing.
    options.set_compression_type(DBCompressionType::None);
    options.set_paranoid_checks(true);
    options.set_keep_log_file_num(4);
    options
}

impl Disk for RocksDisk {
    fn write(&self, changes: Vec<DiskOp>) -> Result<(), DiskError> {
        let mut batch = WriteBatch::default();
        batch.put_log_data(wal::note(self.synced.load(Ordering::Acquire)));
        for change in changes {
            match change {
                DiskOp::Put(key, value) => batch.put(key, value),
                DiskOp::Delete(key) => batch.delete(key),
                DiskOp::DeleteRange(from, to) => batch.delete_range(from, to),
            }
        }
        self.db.write(batch).map_err(self.failed())
    }

    fn written(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    fn sync(&self) -> Result<(), DiskError> {
        // After a failed fsync the kernel may mark dirty pages clean, so a retry could falsely succeed.
        if let Some(why) = self.sync_failed.get() {
            return Err(DiskError(why.clone()));
        }
        let written = self.written();
        self.db.flush_wal(true).map_err(|error| {
            let why = error.into_string();
            DiskError(self.sync_failed.get_or_init(|| why).clone())
        })?;
        self.synced.fetch_max(written, Ordering::AcqRel);
        Ok(())
    }

    fn reclaim(&self, spare_bytes: u64) -> Result<(), DiskError> {
        let property =
            |name: &PropName| Ok(self.db.property_int_value(name).map_err(self.failed())?.unwrap_or_default());
        // A flush frees the write-ahead log and skips purged entries. Do not attempt it without enough space, because a
        // failed flush stops the node.
        if property(CUR_SIZE_ALL_MEM_TABLES)? > spare_bytes {
            return Ok(());
        }
        self.db.flush().map_err(self.failed())?;
        let sorted_bytes = property(TOTAL_SST_FILES_SIZE)?;
        if (1..=spare_bytes).contains(&sorted_bytes) {
            self.db.compact_range::<&[u8], &[u8]>(None, None);
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.db.get(key).map_err(self.failed())?.map(Bytes::from))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        if from >= to {
            return Ok(());
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        let mut rows = self.db.raw_iterator_opt(options);
        rows.seek(from);
        while let Some((key, value)) = rows.item() {
            if !visit(key, value) {
                return Ok(());
            }
            rows.next();
        }
        rows.status().map_err(self.failed())
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, DiskError> {
        if from >= to {
            return Ok(None);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(from);
        options.set_iterate_upper_bound(to);
        let mut rows = self.db.iterator_opt(IteratorMode::End, options);
        let row = rows.next().transpose().map_err(self.failed())?;
        Ok(row.map(|(key, value)| (Bytes::from(key.into_vec()), Bytes::from(value.into_vec()))))
    }
}
