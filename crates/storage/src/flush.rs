//! Flushes and compacts the table database, through the gate that keeps all rows with their applied state.

use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;
use rocksdb::properties::TOTAL_SST_FILES_SIZE;
use rocksdb::{BottommostLevelCompaction, BoundColumnFamily, CompactOptions, FlushOptions};

use crate::families::Family;
use crate::flush_gate::{FamilyStore, FlushGate, Scope};
use crate::tables::Database;

/// The database's requested flushes.
#[derive(Default)]
pub(crate) struct Flushes {
    pub(crate) gate: FlushGate,
    level: OnceLock<fn(&Database) -> u32>,
}

impl FamilyStore for Database {
    fn has_family(&self, group: GroupId, generation: u64, family: Family) -> bool {
        self.db.cf_handle(&family.name(group, generation)).is_some()
    }

    fn allows_empty(&self, family: Family) -> bool {
        self.flushes.level.get().is_some_and(|level| level(self) >= family.level())
    }

    fn create_family(&self, group: GroupId, generation: u64, family: Family) -> Result<(), TableError> {
        self.create_optional(group, generation, family)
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
    /// Tells how to read the stored feature level, so that flushes can create the empty families that it allows.
    /// Otherwise, the first row of such a family waits for running flushes. Only the first call counts.
    pub fn read_level_with(&self, level: fn(&Self) -> u32) {
        let _ = self.flushes.level.set(level);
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
                    self.compact(&family, None, None)?;
                }
            }
        }
        self.switch_last_file_compactions()
    }

    /// Compacts the files of a family from the first key to the last, into the last level.
    pub(crate) fn compact(
        &self,
        family: &Arc<BoundColumnFamily<'_>>,
        first: Option<&[u8]>,
        last: Option<&[u8]>,
    ) -> Result<(), TableError> {
        // RocksDB first flushes the families of all groups.
        let generations = Vec::from_iter(self.generations.read().clone());
        let _running = self.flushes.gate.begin(self, Scope::Database, &generations)?;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_cf_opt(family, first, last, &options);
        Ok(())
    }
}
