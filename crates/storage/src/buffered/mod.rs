//! Keeps the changed rows of shard groups in memory until a flush, so that most events never reach the table database.
//!
//! In: the calls of the ports `Tables` and `Snapshots`, and a store that implements the same ports.
//! Out: views of both together; batches of the changes that remain at a flush or at the memory limit.
//! Never: writes rows without their applied state, or buffers the control group, whose keys sort differently on disk.
//!
//! Most events are delivered within milliseconds, and the tables have no write-ahead log anyway. The price is a longer
//! replay of the Raft log after a crash. A deletion is kept only if the row may be on disk. Readers share the changes
//! by copy-on-write, so they never block apply.
//!
//! When memory fills up, the largest group is written in the background. Apply waits only at the limit itself.

mod change_map;
mod group;
mod metrics;
mod stored_keys;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::{Chunk, Cursor, PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use parking_lot::RwLock;

use crate::buffered::group::{GroupBuffer, Store};
use crate::limits::{GROUP_MEMORY_PART, NODE_MEMORY_PART, RESERVE_MEMORY_PART};

/// The rows of every group on this node, with recent changes in memory. Dropping it loses those changes, like a crash;
/// the Raft log replays them.
pub struct BufferedTables {
    store: Arc<Store>,
    groups: RwLock<BTreeMap<GroupId, Arc<GroupBuffer>>>,
    limit_bytes: usize,
    spawn: Arc<dyn Spawn>,
    /// Whether a background write is running. Groups are written one at a time.
    is_writing: Arc<AtomicBool>,
}

impl BufferedTables {
    /// Keeps up to `limit_bytes` of changes to `below` in memory. Nothing else may change its shard rows afterwards.
    #[must_use]
    pub fn new<T: Tables + Snapshots + 'static>(below: Arc<T>, limit_bytes: usize, spawn: Arc<dyn Spawn>) -> Self {
        let store = Arc::new(Store::new(below));
        Self { store, groups: RwLock::default(), limit_bytes, spawn, is_writing: Arc::default() }
    }

    /// Returns the memory that the changed rows of all groups use.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.store.used_bytes.load(Ordering::Relaxed)
    }

    /// Writes all changes to the store, without flushing it.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub fn write_all(&self) -> Result<(), TableError> {
        self.buffers().iter().try_for_each(|buffer| buffer.write(&self.store))
    }

    /// Flushes, one after another, the shard groups that changed since their last flush.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub fn flush_changed(&self) -> Result<(), TableError> {
        let mut changed = self.buffers().into_iter().filter(|buffer| buffer.is_unflushed());
        changed.try_for_each(|buffer| buffer.flush(&self.store).map(drop))
    }

    fn buffers(&self) -> Vec<Arc<GroupBuffer>> {
        self.groups.read().values().cloned().collect()
    }

    fn largest(&self) -> Option<Arc<GroupBuffer>> {
        self.buffers().into_iter().max_by_key(|buffer| buffer.bytes())
    }

    /// Returns a group's buffer, or `None` for the control group.
    fn buffer(&self, group: GroupId) -> Result<Option<Arc<GroupBuffer>>, TableError> {
        if group == GroupId::CONTROL {
            return Ok(None);
        }
        if let Some(buffer) = self.groups.read().get(&group) {
            return Ok(Some(Arc::clone(buffer)));
        }
        let opened = Arc::new(GroupBuffer::open(group, &self.store)?);
        Ok(Some(Arc::clone(self.groups.write().entry(group).or_insert(opened))))
    }

    /// Counts `batch` as used memory, and returns its size. Checking and counting are one step, because groups commit
    /// at the same time. If the background writes do not keep up, this thread writes groups until the batch fits.
    fn reserve(&self, batch: &Batch) -> Result<usize, TableError> {
        let needed: usize = batch.changes.iter().map(|(key, row)| change_map::size(key, row.as_ref())).sum();
        // A batch above the limit is taken once it is alone.
        let add = |used: usize| (used <= self.limit_bytes.saturating_sub(needed)).then_some(used + needed);
        while self.store.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            match self.largest().filter(|buffer| buffer.bytes() > 0) {
                Some(largest) => {
                    self.store.stalls.fetch_add(1, Ordering::Relaxed);
                    largest.write(&self.store)?;
                }
                // Other groups have reserved the memory, and are about to fill it.
                None => std::thread::yield_now(),
            }
        }
        Ok(needed)
    }

    fn write_in_background(&self) {
        if self.is_writing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (largest, store, is_writing) = (self.largest(), Arc::clone(&self.store), Arc::clone(&self.is_writing));
        let work = move || {
            // The next commit reports a failure.
            let _ = largest.map(|buffer| buffer.write(&store));
            is_writing.store(false, Ordering::Release);
        };
        self.spawn.block(TaskKind::Maintenance, Box::new(work));
    }
}

impl Tables for BufferedTables {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        match self.buffer(group)? {
            Some(buffer) => Ok(Box::new(buffer.view(&self.store)?)),
            None => self.store.tables.view(group),
        }
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.buffer(group)?.and_then(|buffer| buffer.applied()).map_or_else(|| self.store.tables.applied(group), Ok)
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        let Some(buffer) = self.buffer(group)? else { return self.store.tables.commit(group, batch, applied) };
        self.store.check()?;
        let reserved_bytes = self.reserve(&batch)?;
        let group_bytes = buffer.commit(&self.store, batch, reserved_bytes, applied);
        if group_bytes > self.limit_bytes / GROUP_MEMORY_PART || self.used_bytes() > self.limit_bytes / NODE_MEMORY_PART
        {
            self.write_in_background();
        }
        Ok(())
    }

    fn is_behind(&self) -> bool {
        let is_behind = self.used_bytes() > self.limit_bytes - self.limit_bytes / RESERVE_MEMORY_PART;
        if is_behind {
            // The caller now holds back the commits that would start the next write.
            self.write_in_background();
        }
        is_behind
    }
}

impl Snapshots for BufferedTables {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        match self.buffer(group)? {
            Some(buffer) => buffer.flush(&self.store),
            None => self.store.snapshots.flush(group),
        }
    }

    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        if let Some(buffer) = self.buffer(group)? {
            buffer.write(&self.store)?;
        }
        Arc::clone(&self.store.snapshots).pin(group, spawn)
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        let sink = Arc::clone(&self.store.snapshots).install(group)?;
        let Some(buffer) = self.buffer(group)? else { return Ok(sink) };
        Ok(Box::new(BufferedSink { sink, buffer, store: Arc::clone(&self.store) }))
    }
}

/// Receives a snapshot into the store, and empties the group's buffer when the snapshot replaces its rows.
struct BufferedSink {
    sink: Box<dyn SnapshotSink>,
    buffer: Arc<GroupBuffer>,
    store: Arc<Store>,
}

impl SnapshotSink for BufferedSink {
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError> {
        self.sink.chunk(chunk)
    }

    fn cursor(&self) -> Cursor {
        self.sink.cursor()
    }

    fn is_complete(&self) -> bool {
        self.sink.is_complete()
    }

    fn finish(self: Box<Self>, applied: AppliedState) -> Result<(), TableError> {
        let Self { sink, buffer, store } = *self;
        buffer.replace(&store, || sink.finish(applied))
    }
}
