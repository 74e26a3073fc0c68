//! The names and settings of the table database's column families.

use bascule_model::uid::GroupId;
use bascule_statemachine::table_ids::Table;
use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, Options};

use crate::limits::{
    ARCHIVE_BLOCK_BYTES, ARCHIVE_DELETIONS_ROWS, TABLE_CACHE_BYTES, TABLE_MEMTABLE_BYTES, TABLE_SLOWDOWN_FILES,
    TABLE_STOP_FILES,
};

/// Whether SST files are compressed, with zstd in the last level of archives and lz4 elsewhere.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compression {
    /// lz4 and zstd.
    #[default]
    On,
    /// No compression.
    Off,
}

/// The column families of one generation of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    /// The applied state and all other tables.
    Main,
    /// Archived events, which compactions of the other tables would otherwise rewrite. It is created with its first
    /// row, or by a flush from feature level 1 on, because a build of level 0 cannot open a database that has one.
    Archive,
}

impl Family {
    pub(crate) const ALL: [Self; 2] = [Self::Main, Self::Archive];

    pub(crate) fn of(table: Table) -> Self {
        if table == Table::ArchiveEvents { Self::Archive } else { Self::Main }
    }

    const fn letter(self) -> char {
        match self {
            Self::Main => 'g',
            Self::Archive => 'a',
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
}

impl FamilySettings {
    pub(crate) fn new(compression: Compression) -> Self {
        Self { compression, cache: Cache::new_lru_cache(TABLE_CACHE_BYTES) }
    }

    pub(crate) fn options(&self, family: Family) -> Options {
        let (mut options, mut blocks) = (Options::default(), BlockBasedOptions::default());
        options.set_write_buffer_size(TABLE_MEMTABLE_BYTES);
        options.set_max_write_buffer_number(2);
        options.set_level_zero_slowdown_writes_trigger(TABLE_SLOWDOWN_FILES);
        options.set_level_zero_stop_writes_trigger(TABLE_STOP_FILES);
        blocks.set_block_cache(&self.cache);
        if family == Family::Archive {
            blocks.set_block_size(ARCHIVE_BLOCK_BYTES);
            // Compact files with a run of deletions, or mostly deletions, so that expiry frees space on an idle node.
            options.add_compact_on_deletion_collector_factory(2 * ARCHIVE_DELETIONS_ROWS, ARCHIVE_DELETIONS_ROWS, 0.9);
        }
        options.set_block_based_table_factory(&blocks);
        match self.compression {
            Compression::On => {
                options.set_compression_type(DBCompressionType::Lz4);
                // Other rows are short-lived or small. Each compaction of a backlog would compress all of it again.
                if family == Family::Archive {
                    options.set_bottommost_compression_type(DBCompressionType::Zstd);
                }
            }
            Compression::Off => options.set_compression_type(DBCompressionType::None),
        }
        options
    }
}
