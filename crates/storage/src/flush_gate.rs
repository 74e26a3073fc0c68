//! Orders flushes and the creation of archive families, so that no applied state becomes durable without its archived
//! events.
//!
//! A flush that we request, also the one at the start of a manual compaction, lists its column families first, may then
//! wait for as long as a compaction takes, and finally flushes all that the listed families hold by then. A family
//! created during the wait would be left out. So the creation of an archive family waits for such flushes, and they
//! create it beforehand where that is allowed, so that writers need not wait. Only a generation that a snapshot
//! starts during a manual compaction has to wait for its end.
//!
//! The flushes that RocksDB starts itself need no such care: they list all families while no write is running.

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;
use parking_lot::{Condvar, Mutex};

/// A database with column families: RocksDB, or its model in the simulation.
pub trait FamilyStore {
    /// Whether a generation has its archive family.
    fn has_archive(&self, group: GroupId, generation: u64) -> bool;

    /// Whether an archive family may be created before it has rows.
    fn allows_empty_archives(&self) -> bool;

    /// Creates a generation's archive family unless it exists.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn create_archive(&self, group: GroupId, generation: u64) -> Result<(), TableError>;

    /// Lists a generation's families, waits for any length of time, and flushes those that it listed.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn flush_families(&self, group: GroupId, generation: u64) -> Result<(), TableError>;

    /// Blocks until the running flushes of a generation have ended.
    fn wait_for_flushes(&self, group: GroupId, generation: u64);
}

/// The column families that a flush lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Generation(GroupId, u64),
    Database,
}

fn covers(running: &[Scope], group: GroupId, generation: u64) -> bool {
    running.iter().any(|scope| [Scope::Database, Scope::Generation(group, generation)].contains(scope))
}

/// The requested flushes that have not ended yet.
#[derive(Default)]
pub struct FlushGate {
    /// Held while an archive family is created, but never while the store flushes.
    running: Mutex<Vec<Scope>>,
    ended: Condvar,
}

/// Counts a flush as running until it is dropped.
pub(crate) struct RunningFlush<'gate>(&'gate FlushGate, Scope);

impl Drop for RunningFlush<'_> {
    fn drop(&mut self) {
        let mut running = self.0.running.lock();
        if let Some(at) = running.iter().position(|scope| *scope == self.1) {
            running.swap_remove(at);
        }
        self.0.ended.notify_all();
    }
}

impl FlushGate {
    /// Flushes a generation's families together.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn flush(&self, store: &dyn FamilyStore, group: GroupId, generation: u64) -> Result<(), TableError> {
        let _running = self.begin(store, Scope::Generation(group, generation), vec![(group, generation)])?;
        store.flush_families(group, generation)
    }

    /// Makes sure that a generation has its archive family, after waiting for the flushes that would leave it out.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn require_archive(&self, store: &dyn FamilyStore, group: GroupId, generation: u64) -> Result<(), TableError> {
        while !store.has_archive(group, generation) {
            let running = self.running.lock();
            // INVARIANT ST-5
            if !covers(&running, group, generation) {
                return store.create_archive(group, generation);
            }
            drop(running);
            store.wait_for_flushes(group, generation);
        }
        Ok(())
    }

    /// Blocks until no running flush covers a generation.
    pub(crate) fn wait(&self, group: GroupId, generation: u64) {
        self.ended.wait_while(&mut self.running.lock(), |running| covers(running, group, generation));
    }

    /// Call this before the families in `scope`, which has these `generations`, are listed.
    pub(crate) fn begin(
        &self,
        store: &dyn FamilyStore,
        scope: Scope,
        mut generations: Vec<(GroupId, u64)>,
    ) -> Result<RunningFlush<'_>, TableError> {
        generations.retain(|&(group, generation)| group != GroupId::CONTROL && !store.has_archive(group, generation));
        if !generations.is_empty() && !store.allows_empty_archives() {
            generations.clear();
        }
        let mut running = self.running.lock();
        for (group, generation) in generations {
            // INVARIANT ST-5
            if !covers(&running, group, generation) {
                store.create_archive(group, generation)?;
            }
        }
        running.push(scope);
        Ok(RunningFlush(self, scope))
    }
}
