//! Rows in memory over a RocksDB that tests can observe, interrupt and crash.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::{PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::codec;
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::table_ids::Table;
use bytes::Bytes;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::buffered::BufferedTables;
use crate::encryption::toy::FakeCipher;
use crate::raftlog::simulated::SimulatedDisk;
use crate::tables::{Compression, Database};
use crate::tests::Threads;

pub(super) const GROUP: GroupId = GroupId(1);
/// Tables with more rows than this count as too large to list.
const LISTED_LIMIT_ROWS: usize = 8;

pub(super) fn key(table: Table, numbers: &[u64]) -> Key {
    Key::new(table, numbers.iter().copied().map(Part::Number))
}

pub(super) fn meta(next_sequence: u64) -> (Key, Option<Bytes>) {
    (key(Table::Meta, &[]), Some(codec::encode(&codec::shard::MetaRow { next_sequence, ..Default::default() })))
}

pub(super) fn applied(index: u64) -> AppliedState {
    AppliedState { log_id: index.to_string().into(), membership: Bytes::new() }
}

/// Work that runs when the test says so.
#[derive(Default)]
pub(super) struct Jobs(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

impl Jobs {
    pub(super) fn run(&self) {
        let jobs = std::mem::take(&mut *self.0.lock());
        jobs.into_iter().for_each(|job| job());
    }
}

impl Spawn for Jobs {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        self.0.lock().push(work);
    }
}

pub(super) struct ObservedDisk {
    pub(super) database: Arc<Database>,
    pub(super) reads: AtomicUsize,
    pub(super) is_full: AtomicBool,
    /// Work that runs just before and just after the next batch reaches the database.
    pub(super) around_write: [Jobs; 2],
    /// Work that runs before the next flush returns.
    pub(super) during_flush: Jobs,
}

struct ObservedView<'a>(Box<dyn Read + 'a>, &'a AtomicUsize);

impl Read for ObservedView<'_> {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        self.1.fetch_add(1, Relaxed);
        self.0.get(key)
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
        self.1.fetch_add(1, Relaxed);
        self.0.scan_except(range, limit_rows, except)
    }

    fn keys_if_few(&self, table: Table, _: usize) -> Option<Vec<Key>> {
        self.0.keys_if_few(table, LISTED_LIMIT_ROWS)
    }
}

impl Tables for ObservedDisk {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        Ok(Box::new(ObservedView(self.database.view(group)?, &self.reads)))
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.database.applied(group)
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        if self.is_full.load(Relaxed) {
            return Err(TableError::Disk { group, verb: "written", why: "the disk is full".to_owned() });
        }
        self.around_write[0].run();
        self.database.commit(group, batch, applied).inspect(|()| self.around_write[1].run())
    }
}

impl Snapshots for ObservedDisk {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.database.flush(group).inspect(|_| self.during_flush.run())
    }

    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        Arc::clone(&self.database).pin(group, spawn)
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        Arc::clone(&self.database).install(group)
    }
}

pub(super) struct TestNode {
    pub(super) tables: Arc<BufferedTables>,
    pub(super) disk: Arc<ObservedDisk>,
    /// The background writes.
    pub(super) jobs: Arc<Jobs>,
    switch: SimulatedDisk,
    folder: TempDir,
}

impl TestNode {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self::open(tempfile::tempdir().unwrap(), SimulatedDisk::default(), limit_bytes)
    }

    fn open(folder: TempDir, switch: SimulatedDisk, limit_bytes: usize) -> Self {
        let database = Database::open(folder.path(), Arc::new(switch.clone()), Arc::new(FakeCipher), Compression::Off);
        let (reads, is_full, around_write, during_flush) = Default::default();
        let database = Arc::new(database.unwrap());
        let disk = Arc::new(ObservedDisk { database, reads, is_full, around_write, during_flush });
        let jobs = Arc::new(Jobs::default());
        let tables = Arc::new(BufferedTables::new(Arc::clone(&disk), limit_bytes, Arc::clone(&jobs) as _));
        Self { tables, disk, jobs, switch, folder }
    }

    /// Opens a copy of the files as they are now, which lacks the rows in memory and in RocksDB's memtables.
    pub(super) fn crash(&self) -> Self {
        let db = &self.disk.database.db;
        db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        let copy = tempfile::tempdir().unwrap();
        for file in std::fs::read_dir(self.folder.path()).unwrap().map(Result::unwrap) {
            // An obsolete file may be deleted meanwhile.
            let _ = std::fs::copy(file.path(), copy.path().join(file.file_name()));
        }
        Self::open(copy, self.switch.clone(), self.tables.limit_bytes)
    }

    pub(super) fn pin(&self) -> Box<dyn PinnedSnapshot> {
        Arc::clone(&self.tables).pin(GROUP, &Threads).unwrap()
    }

    pub(super) fn install(&self, snapshot: &dyn PinnedSnapshot) {
        let mut sink = Arc::clone(&self.tables).install(GROUP).unwrap();
        while let Some((chunk, _)) = snapshot.chunk(&sink.cursor()).unwrap() {
            sink.chunk(chunk).unwrap();
        }
        sink.finish(snapshot.applied().clone()).unwrap();
    }

    pub(super) fn install_from(&self, source: &Self) {
        self.install(&*source.pin());
    }
}
