//! Orders flushes and the creation of optional families, so that no applied state becomes durable without its archived
//! events and bodies.
//!
//! A flush that we request, also the one at the start of a manual compaction, lists its column families first, may then
//! wait for as long as a compaction takes, and finally flushes all that the listed families hold by then. A family
//! created during the wait would be left out. So the creation of such a family waits for such flushes, and they
//! create it beforehand where that is allowed, so that writers need not wait. Only a generation that a snapshot
//! starts during a manual compaction has to wait for its end.
//!
//! The flushes that RocksDB starts itself need no such care: they list all families while no write is running.

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;
use parking_lot::{Condvar, Mutex};

use crate::families::Family;

/// A database with column families: RocksDB, or its model in the simulation.
pub trait FamilyStore {
    /// Whether a generation has an optional family.
    fn has_family(&self, group: GroupId, generation: u64, family: Family) -> bool;

    /// Whether such a family may be created before it has rows.
    fn allows_empty(&self, family: Family) -> bool;

    /// Creates an optional family unless it exists.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn create_family(&self, group: GroupId, generation: u64, family: Family) -> Result<(), TableError>;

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
    /// Held while a family is created, but never while the store flushes.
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
        let _running = self.begin(store, Scope::Generation(group, generation), &[(group, generation)])?;
        store.flush_families(group, generation)
    }

    /// Makes sure that a generation has an optional family, after waiting for the flushes that would leave it out.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn require(
        &self,
        store: &dyn FamilyStore,
        group: GroupId,
        generation: u64,
        family: Family,
    ) -> Result<(), TableError> {
        while !store.has_family(group, generation, family) {
            let running = self.running.lock();
            // INVARIANT ST-5
            if !covers(&running, group, generation) {
                return store.create_family(group, generation, family);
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
        generations: &[(GroupId, u64)],
    ) -> Result<RunningFlush<'_>, TableError> {
        let mut missing = Vec::new();
        for family in Family::OPTIONAL {
            let shards = generations.iter().copied().filter(|(group, _)| *group != GroupId::CONTROL);
            let mut lacking =
                shards.filter(|&(group, generation)| !store.has_family(group, generation, family)).peekable();
            if lacking.peek().is_some() && store.allows_empty(family) {
                missing.extend(lacking.map(|(group, generation)| (group, generation, family)));
            }
        }
        let mut running = self.running.lock();
        for (group, generation, family) in missing {
            // INVARIANT ST-5
            if !covers(&running, group, generation) {
                store.create_family(group, generation, family)?;
            }
        }
        running.push(scope);
        Ok(RunningFlush(self, scope))
    }
}
