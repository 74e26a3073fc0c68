//! One group's changes in memory, and how they are written to the store while commits and reads continue.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;
use bascule_ports::snapshots::Snapshots;
use bascule_statemachine::ports::tables::{AppliedState, Batch, TableError, Tables};
use bascule_statemachine::table_ids::Table;
use parking_lot::{Mutex, MutexGuard};

use crate::buffered::stored_keys::StoredKeys;
use crate::buffered::view::{BufferedView, Layers};

/// The store below the buffers, and the totals of all groups.
pub(super) struct Store {
    pub(super) tables: Arc<dyn Tables>,
    pub(super) snapshots: Arc<dyn Snapshots>,
    pub(super) used_bytes: AtomicUsize,
    /// Rows and deletions written to the store.
    pub(super) written_rows: AtomicU64,
    /// Writes that a commit had to wait for.
    pub(super) stalls: AtomicU64,
    /// The first failed write. The rows stay readable afterwards, but no longer change.
    failure: OnceLock<TableError>,
}

impl Store {
    pub(super) fn new<T: Tables + Snapshots + 'static>(below: Arc<T>) -> Self {
        Self {
            tables: Arc::clone(&below) as _,
            snapshots: below,
            used_bytes: AtomicUsize::new(0),
            written_rows: AtomicU64::new(0),
            stalls: AtomicU64::new(0),
            failure: OnceLock::new(),
        }
    }

    /// Fails if an earlier write failed.
    pub(super) fn check(&self) -> Result<(), TableError> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    fn fail(&self, error: TableError) -> TableError {
        self.failure.get_or_init(|| error).clone()
    }
}

#[derive(Default)]
struct State {
    /// Shared with views, and copied if it changes while one is open.
    layers: Arc<Layers>,
    /// The applied state of the last commit. `None` if only the store has it.
    applied: Option<AppliedState>,
    is_unwritten: bool,
    is_unflushed: bool,
}

/// The changes of one shard group.
pub(super) struct GroupBuffer {
    group: GroupId,
    /// Never held during a write.
    state: Mutex<State>,
    /// Held while the group's rows in the store change. Taken before `state`.
    writer: Mutex<()>,
    /// Held during a flush, and while a snapshot replaces the rows. Taken before `writer`.
    flusher: Mutex<()>,
}

impl GroupBuffer {
    pub(super) fn open(group: GroupId, store: &Store) -> Result<Self, TableError> {
        let buffer = Self { group, state: Mutex::default(), writer: Mutex::default(), flusher: Mutex::default() };
        buffer.read_stored_keys(store)?;
        Ok(buffer)
    }

    fn read_stored_keys(&self, store: &Store) -> Result<(), TableError> {
        let stored = StoredKeys::default().refreshed(&*store.tables.view(self.group)?, Table::ALL);
        Arc::make_mut(&mut self.state.lock().layers).stored = Arc::new(stored);
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        let state = self.state.lock();
        state.layers.recent.bytes() + state.layers.writing.bytes()
    }

    pub(super) fn applied(&self) -> Option<AppliedState> {
        self.state.lock().applied.clone()
    }

    pub(super) fn is_unflushed(&self) -> bool {
        self.state.lock().is_unflushed
    }

    pub(super) fn view<'store>(&self, store: &'store Store) -> Result<BufferedView<'store>, TableError> {
        // Under the lock, the store can be ahead of `stored` only by the changes in `writing`, which cover it.
        let state = self.state.lock();
        Ok(BufferedView { layers: Arc::clone(&state.layers), below: store.tables.view(self.group)? })
    }

    /// Adds the changes, frees what they do not need of `reserved_bytes`, and returns the size of all changes that are
    /// not being written yet.
    pub(super) fn commit(&self, store: &Store, batch: Batch, reserved_bytes: usize, applied: AppliedState) -> usize {
        let mut state = self.state.lock();
        let layers = Arc::make_mut(&mut state.layers);
        let before = layers.recent.bytes();
        layers.apply(batch);
        let after = layers.recent.bytes();
        store.used_bytes.fetch_sub(before + reserved_bytes - after, Ordering::Relaxed);
        (state.applied, state.is_unwritten, state.is_unflushed) = (Some(applied), true, true);
        after
    }

    /// Writes the changes committed so far to the store, as one batch.
    pub(super) fn write(&self, store: &Store) -> Result<(), TableError> {
        self.write_locked(store, &self.writer.lock())
    }

    /// Makes the changes committed so far durable. The store may first wait for a long compaction, so later changes can
    /// be written meanwhile. Otherwise they would fill the memory and stop apply.
    pub(super) fn flush(&self, store: &Store) -> Result<AppliedState, TableError> {
        let _flusher = self.flusher.lock();
        self.state.lock().is_unflushed = false;
        self.write(store)?;
        store.snapshots.flush(self.group).map_err(|error| store.fail(error))
    }

    /// Runs `switch`, which replaces all of the group's rows in the store. Raft applies no entry meanwhile.
    pub(super) fn replace(
        &self,
        store: &Store,
        switch: impl FnOnce() -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        let _flusher = self.flusher.lock();
        let writer = self.writer.lock();
        // With an empty buffer, views show either the old rows or the new ones, and a failed switch loses nothing.
        self.write_locked(store, &writer)?;
        *self.state.lock() = State::default();
        switch()?;
        self.read_stored_keys(store)
    }

    fn write_locked(&self, store: &Store, _writer: &MutexGuard<'_, ()>) -> Result<(), TableError> {
        store.check()?;
        let (writing, stored, applied) = {
            let mut state = self.state.lock();
            let Some(applied) = state.applied.clone().filter(|_| state.is_unwritten) else { return Ok(()) };
            state.is_unwritten = false;
            let layers = Arc::make_mut(&mut state.layers);
            layers.writing = Arc::new(std::mem::take(&mut layers.recent));
            (Arc::clone(&layers.writing), Arc::clone(&layers.stored), applied)
        };
        let mut changes = Vec::with_capacity(writing.iter().count());
        changes.extend(writing.iter().map(|(key, row)| (key.clone(), row.cloned())));
        let tables: BTreeSet<Table> = changes.iter().map(|(key, _)| key.table).collect();
        store.written_rows.fetch_add(changes.len() as u64, Ordering::Relaxed);
        let written = store.tables.commit(self.group, Batch { changes }, applied);
        let below = written.and_then(|()| store.tables.view(self.group)).map_err(|error| store.fail(error))?;
        let stored = stored.refreshed(&*below, tables);
        debug_assert!(writing.iter().all(|(key, row)| row.is_none() || stored.may_contain(key)), "INVARIANT SH-20");
        let mut state = self.state.lock();
        let layers = Arc::make_mut(&mut state.layers);
        (layers.writing, layers.stored) = (Arc::default(), Arc::new(stored));
        store.used_bytes.fetch_sub(writing.bytes(), Ordering::Relaxed);
        Ok(())
    }
}
