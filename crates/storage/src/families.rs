//! The names and settings of the table database's column families.
//!
//! A group's families are flushed together, atomically. Bodies have a family instead of blob files, so that the scrub
//! needs no second path. `leftovers` compacts the small files that result.

use bascule_model::uid::GroupId;
use bascule_statemachine::level::Feature;
use bascule_statemachine::table_ids::Table;
use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, Options};

use crate::last_files::{DELAY_OPTION, NEVER};
use crate::limits::{
    ARCHIVE_BLOCK_BYTES, BODY_BLOCK_BYTES, BODY_FIRST_LEVEL_BYTES, COMPRESSED_KIB_LIMIT_BYTES, DELETIONS_RUN_ROWS,
    FILTER_KEY_BITS, TABLE_CACHE_BYTES, TABLE_MEMTABLE_BYTES, TABLE_SLOWDOWN_FILES, TABLE_STOP_FILES,
};

/// Whether SST files are compressed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compression {
    /// With lz4. All levels use the same codec, so that a file can move to another level without being rewritten.
    #[default]
    On,
    /// No compression.
    Off,
}

/// The column families of one generation of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// The applied state and all other tables.
    Main,
    /// Archived events, which compactions of the other tables would otherwise rewrite. It is created with its first
    /// row, or by a flush from feature level 1 on, because a build of level 0 cannot open a database that has one.
    Archive,
    /// Shared bodies. Their keys only grow, so a backlog's files move between levels without being rewritten. It is
    /// created like the archive family, from feature level 3 on.
    Bodies,
}

impl Family {
    pub(crate) const ALL: [Self; 3] = [Self::Main, Self::Archive, Self::Bodies];
    /// Those that a generation may lack.
    pub const OPTIONAL: [Self; 2] = [Self::Archive, Self::Bodies];

    /// Returns the family that holds a table.
    #[must_use]
    pub const fn of(table: Table) -> Self {
        match table {
            Table::ArchiveEvents => Self::Archive,
            Table::Bodies => Self::Bodies,
            _ => Self::Main,
        }
    }

    /// The feature level from which every build that may run can open a database with this family.
    #[must_use]
    pub const fn level(self) -> u32 {
        match self {
            Self::Main => Feature::Base.level(),
            Self::Archive => Feature::Archives.level(),
            Self::Bodies => Feature::SharedBodies.level(),
        }
    }

    const fn letter(self) -> char {
        match self {
            Self::Main => 'g',
            Self::Archive => 'a',
            Self::Bodies => 'b',
        }
    }

    pub(crate) fn name(self, group: GroupId, generation: u64) -> String {
        format!("{}{}.{generation}", self.letter(), group.0)
    }

    /// Parses the output of [`Family::name`].
    pub(crate) fn parse(name: &str) -> Option<(Self, GroupId, u64)> {
        Self::ALL.into_iter().find_map(|family| {
            let (group, generation) = name.strip_prefix(family.letter())?.split_once('.')?;
            Some((family, GroupId(group.parse().ok()?), generation.parse().ok()?))
        })
    }
}

/// What the column families of a database have in common.
pub(crate) struct FamilySettings {
    compression: Compression,
    cache: Cache,
    /// What the options of the families with payloads start from.
    for_payloads: Options,
}

impl FamilySettings {
    pub(crate) fn new(compression: Compression) -> Result<Self, rocksdb::Error> {
        let for_payloads = Options::default().get_options_from_string(format!(
            "{DELAY_OPTION}={NEVER};compression_opts={{max_compressed_bytes_per_kb={COMPRESSED_KIB_LIMIT_BYTES}}}"
        ))?;
        Ok(Self { compression, cache: Cache::new_lru_cache(TABLE_CACHE_BYTES), for_payloads })
    }

    pub(crate) fn options(&self, family: Family) -> Options {
        let mut options = if family == Family::Main { Options::default() } else { self.for_payloads.clone() };
        let mut blocks = BlockBasedOptions::default();
        options.set_write_buffer_size(TABLE_MEMTABLE_BYTES);
        options.set_max_write_buffer_number(2);
        options.set_level_zero_slowdown_writes_trigger(TABLE_SLOWDOWN_FILES);
        options.set_level_zero_stop_writes_trigger(TABLE_STOP_FILES);
        blocks.set_block_cache(&self.cache);
        match family {
            Family::Main => {
                // A new token is looked up in every file. The last level has no filter, which saves most of the memory.
                blocks.set_bloom_filter(FILTER_KEY_BITS, false);
                options.set_optimize_filters_for_hits(true);
            }
            Family::Archive => blocks.set_block_size(ARCHIVE_BLOCK_BYTES),
            Family::Bodies => {
                blocks.set_block_size(BODY_BLOCK_BYTES);
                options.set_max_bytes_for_level_base(BODY_FIRST_LEVEL_BYTES);
            }
        }
        if family != Family::Main {
            // Compact files with a run of deletions, so that they free space on an idle node. In an archive, which
            // deletes seldom, a file of mostly deletions is compacted too.
            let share = if family == Family::Archive { 0.9 } else { 0.0 };
            options.add_compact_on_deletion_collector_factory(2 * DELETIONS_RUN_ROWS, DELETIONS_RUN_ROWS, share);
        }
        options.set_block_based_table_factory(&blocks);
        options.set_compression_type(match self.compression {
            Compression::On => DBCompressionType::Lz4,
            Compression::Off => DBCompressionType::None,
        });
        options
    }
}
