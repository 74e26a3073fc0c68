//! Flushes and compacts the table database, through the gate that keeps archived events with their applied state.

use std::sync::OnceLock;

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;
use rocksdb::FlushOptions;
use rocksdb::properties::TOTAL_SST_FILES_SIZE;

use crate::families::Family;
use crate::flush_gate::{FamilyStore, FlushGate, Scope};
use crate::tables::Database;

/// The database's requested flushes.
#[derive(Default)]
pub(crate) struct Flushes {
    pub(crate) gate: FlushGate,
    expects_archives: OnceLock<fn(&Database) -> bool>,
}

impl FamilyStore for Database {
    fn has_archive(&self, group: GroupId, generation: u64) -> bool {
        self.db.cf_handle(&Family::Archive.name(group, generation)).is_some()
    }

    fn allows_empty_archives(&self) -> bool {
        self.flushes.expects_archives.get().is_some_and(|is_allowed| is_allowed(self))
    }

    fn create_archive(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        self.create_archive_family(group, generation)
    }

    fn flush_families(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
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

    fn wait_for_flushes(&self, group: GroupId, generation: u64) {
        self.flushes.gate.wait(group, generation);
    }
}

impl Database {
    /// Lets flushes create empty archive families whenever `is_allowed` returns true, which it must not while a build
    /// without archives can be put back. Otherwise, a group's first archived event waits for running flushes. Only the
    /// first call counts.
    pub fn expect_archives_when(&self, is_allowed: fn(&Self) -> bool) {
        let _ = self.flushes.expects_archives.set(is_allowed);
    }

    /// Flushes a generation's families together.
    pub(crate) fn flush_generation(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        self.flushes.gate.flush(self, group, generation)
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
                    let generations = self.generations.read().clone().into_iter().collect();
                    let _running = self.flushes.gate.begin(self, Scope::Database, generations)?;
                    self.db.compact_range_cf::<&[u8], &[u8]>(&family, None, None);
                }
            }
        }
        Ok(())
    }
}
