//! Flushes and compacts the table database so that no applied state becomes durable without its archived events.
//!
//! A flush that we request, also the one at the start of a manual compaction, lists its column families first, may then
//! wait for as long as a compaction takes, and finally flushes all that the listed families hold by then. A family
//! created during the wait would be left out. So the creation of an archive family waits for such flushes, and they
//! create it beforehand where that is allowed, so that writers need not wait. Only a generation that a snapshot
//! starts during a manual compaction has to wait for its end.
//!
//! The flushes that RocksDB starts itself need no such care: they list all families while no write is running.

use std::sync::OnceLock;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;
use parking_lot::{Condvar, Mutex};
use rocksdb::FlushOptions;
use rocksdb::properties::TOTAL_SST_FILES_SIZE;

use crate::families::Family;
use crate::tables::Database;

/// The column families that a flush lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Generation(GroupId, u64),
    Database,
}

fn covers(running: &[Scope], group: GroupId, generation: u64) -> bool {
    running.iter().any(|scope| [Scope::Database, Scope::Generation(group, generation)].contains(scope))
}

/// The requested flushes that have not ended yet.
#[derive(Default)]
pub(crate) struct Flushes {
    /// Held while an archive family is created, but never while RocksDB flushes.
    running: Mutex<Vec<Scope>>,
    ended: Condvar,
    expects_archives: OnceLock<fn(&Database) -> bool>,
}

/// Counts a flush as running until it is dropped.
struct RunningFlush<'db>(&'db Flushes, Scope);

impl Drop for RunningFlush<'_> {
    fn drop(&mut self) {
        let mut running = self.0.running.lock();
        if let Some(at) = running.iter().position(|scope| *scope == self.1) {
            running.swap_remove(at);
        }
        self.0.ended.notify_all();
    }
}

impl Database {
    /// Lets flushes create empty archive families whenever `is_allowed` returns true, which it must not while a build
    /// without archives can be put back. Otherwise, a group's first archived event waits for running flushes. Only the
    /// first call counts.
    pub fn expect_archives_when(&self, is_allowed: fn(&Self) -> bool) {
        let _ = self.flushes.expects_archives.set(is_allowed);
    }

    /// Creates a generation's archive family, after waiting for the flushes that would leave it out.
    pub(crate) fn create_archive_between_flushes(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        let mut running = self.flushes.running.lock();
        // INVARIANT ST-5
        self.flushes.ended.wait_while(&mut running, |running| covers(running, group, generation));
        self.create_archive(group, generation)
    }

    /// Call this before the families in `scope` are listed.
    fn begin_flush(&self, scope: Scope) -> Result<RunningFlush<'_>, TableError> {
        let mut missing: Vec<(GroupId, u64)> = match scope {
            Scope::Generation(group, generation) => vec![(group, generation)],
            Scope::Database => self.generations.read().clone().into_iter().collect(),
        };
        missing.retain(|&(group, generation)| {
            group != GroupId::CONTROL && self.db.cf_handle(&Family::Archive.name(group, generation)).is_none()
        });
        if !missing.is_empty() && !self.flushes.expects_archives.get().is_some_and(|is_allowed| is_allowed(self)) {
            missing.clear();
        }
        let mut running = self.flushes.running.lock();
        for (group, generation) in missing {
            // INVARIANT ST-5
            if !covers(&running, group, generation) {
                self.create_archive(group, generation)?;
            }
        }
        running.push(scope);
        Ok(RunningFlush(&self.flushes, scope))
    }

    /// Flushes a generation's families together.
    pub(crate) fn flush_generation(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        let _running = self.begin_flush(Scope::Generation(group, generation))?;
        // A snapshot that replaces the generation meanwhile is newer, and is durable before the families are dropped.
        let is_replaced = || self.generations.read().get(&group).is_some_and(|active| *active > generation);
        let families = match self.families(group, generation) {
            Err(_) if is_replaced() => return Ok(()),
            listed => listed?,
        };
        match self.db.flush_cfs_opt(&families.iter().collect::<Vec<_>>(), &FlushOptions::default()) {
            Err(_) if is_replaced() => Ok(()),
            flushed => flushed.map_err(self.failed(group)),
        }
    }

    /// Compacts each group that needs at most `spare_bytes` of temporary space, to free the space of deleted rows. This
    /// may take minutes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn reclaim(&self, spare_bytes: u64) -> Result<(), TableError> {
        for group in self.groups() {
            for family in self.families(group, self.generation(group)?)? {
                let sorted_bytes =
                    self.db.property_int_value_cf(&family, TOTAL_SST_FILES_SIZE).map_err(self.damage.read(group))?;
                if (1..=spare_bytes).contains(&sorted_bytes.unwrap_or_default()) {
                    // RocksDB first flushes the families of all groups.
                    let _running = self.begin_flush(Scope::Database)?;
                    self.db.compact_range_cf::<&[u8], &[u8]>(&family, None, None);
                }
            }
        }
        Ok(())
    }
}
