//! The limits of this crate. Each name ends with its unit.

/// Capacity of the sync thread's queue. Writers block when it is full, which bounds memory on a slow disk.
pub const SYNC_QUEUE_JOBS: usize = 4_096;
/// Maximum number of jobs acknowledged by one sync.
pub const SYNC_ROUND_JOBS: usize = 1_024;
/// Maximum delay before the `synced` marker is itself synced. Damage is guaranteed to be detected in writes older than
/// one second; using half of that leaves time for the sync.
pub const MARKER_SYNC_MS: u64 = 500;
/// How long the sync thread waits for work when the marker has no unsynced changes.
pub const SYNC_WAIT_MS: u64 = 1_000;
/// Size of each of the marker file's two slots.
pub const MARKER_SLOT_BYTES: usize = 64 * 1024;
/// Maximum size of a snapshot chunk, including its header. A larger row gets a chunk of its own.
pub const CHUNK_BYTES: usize = 1024 * 1024;
/// A flush or compaction sends this much of a table file to the disk at a time.
pub const TABLE_WRITE_BYTES: usize = 1024 * 1024;
/// The room that a write to the tables reserves for each row's key, checksum and encryption.
pub const BATCH_ROW_OVERHEAD_BYTES: usize = 160;
/// Size at which the log continues in a new segment. A larger record gets a segment of its own.
pub const SEGMENT_BYTES: usize = 16 * 1024 * 1024;
/// Maximum size of one write to the segment log, which keeps offsets within 32 bits.
pub const SEGMENT_RECORD_BYTES: usize = 1024 * 1024 * 1024;
/// Buffered bytes above which a writer writes the buffer itself, which bounds memory on a slow disk.
pub const SEGMENT_BUFFER_BYTES: usize = 8 * 1024 * 1024;
/// Maximum number of zeros written at once ahead of the records in a new segment file.
pub const SEGMENT_GROWTH_BYTES: usize = 1024 * 1024;
/// How much of an old segment is copied between two syncs.
pub const SEGMENT_COPY_BYTES: usize = 512 * 1024;
/// The oldest segment is removed once its remaining entries take at most one in this many of its bytes.
pub const SEGMENT_SPARSE_PART: usize = 32;
/// By how many segments the log may exceed three times the size of its entries.
pub const SEGMENT_SLACK_COUNT: usize = 4;
/// Maximum number of removed segments kept for reuse. Many groups can purge at about the same time.
pub const SEGMENT_SPARE_FILES: usize = 48;
/// Maximum number of segment files kept open.
pub const SEGMENT_OPEN_FILES: usize = 64;
/// Memtable size of the log database. It is large so that entries are usually purged before they are flushed.
pub const LOG_MEMTABLE_BYTES: usize = 64 * 1024 * 1024;
/// Maximum number of memtables in the log database.
pub const LOG_MEMTABLES_COUNT: i32 = 4;
/// Maximum size of the log database's write-ahead log.
pub const LOG_WAL_BYTES: u64 = 512 * 1024 * 1024;
/// Memtable size of each group's column family.
pub const TABLE_MEMTABLE_BYTES: usize = 8 * 1024 * 1024;
/// Total size of all memtables in the table database.
pub const TABLE_MEMTABLES_BYTES: usize = 128 * 1024 * 1024;
/// Writes slow down, and flushes wait, while a column family has this many files in level 0. Each compaction of a growing
/// backlog rewrites the whole next level, so it keeps up only if it takes many files at once. RocksDB's default is 20.
pub const TABLE_SLOWDOWN_FILES: i32 = 128;
/// Writes stop while a column family has this many files in level 0.
pub const TABLE_STOP_FILES: i32 = 192;
/// Size of the block cache that all column families of the table database share.
pub const TABLE_CACHE_BYTES: usize = 64 * 1024 * 1024;
/// Block size for archived events. They are read in order, and large blocks keep the index in memory small.
pub const ARCHIVE_BLOCK_BYTES: usize = 64 * 1024;
/// Block size for bodies. A retry reads a whole block for one body.
pub const BODY_BLOCK_BYTES: usize = 16 * 1024;
/// Size of the level of bodies that flushed files are merged into. A flush with both old deletions and new bodies spans
/// all keys, and so rewrites that whole level.
pub const BODY_FIRST_LEVEL_BYTES: u64 = 16 * 1024 * 1024;
/// A block of archived events or bodies is stored compressed if each KiB shrinks to this size. Only the data around the
/// ciphertext shrinks, which RocksDB's default of 896 seldom accepts.
pub const COMPRESSED_KIB_LIMIT_BYTES: usize = 992;
/// Size of a Bloom filter for each key. It lets about one search in a hundred through.
pub const FILTER_KEY_BITS: f64 = 10.0;
/// A file of archived events or bodies with this many neighbouring deletions is compacted.
pub const DELETIONS_RUN_ROWS: usize = 4_096;
/// A column family that is mostly deleted rows is compacted if at most this much of it remains.
pub const LEFTOVER_KEPT_LIMIT_BYTES: usize = 32 * 1024 * 1024;
/// A smaller column family is not compacted for its deleted rows.
pub const LEFTOVER_SMALLEST_BYTES: usize = 64 * 1024;
/// Nor is a larger one. RocksDB compacts those by itself.
pub const LEFTOVER_LIMIT_BYTES: u64 = 512 * 1024 * 1024;
/// If such a compaction frees less than a quarter, and leaves more than this, the next one waits.
pub const LEFTOVER_PAUSE_BYTES: u64 = 1024 * 1024;
/// How many periodic flushes it waits.
pub const LEFTOVER_PAUSE_CALLS: u32 = 30;
/// A table file counts as small below this size.
pub const SMALL_FILE_BYTES: usize = 4 * 1024 * 1024;
/// This many neighbouring small files of archived events or bodies are merged.
pub const SMALL_FILES_COUNT: usize = 32;
/// A background write starts when one group's rows exceed the memory limit divided by this.
pub const GROUP_MEMORY_PART: usize = 8;
/// A background write starts when the rows of all groups exceed the memory limit divided by this.
pub const NODE_MEMORY_PART: usize = 2;
/// The tables are behind while less than the memory limit divided by this is free.
pub const RESERVE_MEMORY_PART: usize = 4;
/// Maximum rows of a table whose stored keys are listed in memory.
pub const STORED_KEYS_LIMIT_ROWS: usize = 1_024;
/// Maximum bytes read to list a table's keys.
pub const STORED_KEYS_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// Maximum consecutive deleted rows skipped to list a table's keys.
pub const STORED_KEYS_SKIP_LIMIT_ROWS: u64 = 16_384;
/// How much the scrub reads of a column family before it opens the table database anew.
pub const SCRUB_SLICE_BYTES: usize = 64 * 1024 * 1024;
/// Maximum number of table files that the scrub keeps open.
pub const SCRUB_OPEN_FILES: i32 = 32;
/// How often the scrub tries a column family whose files compactions keep deleting.
pub const SCRUB_RETRIES_COUNT: u32 = 5;

const _: () = assert!(SYNC_ROUND_JOBS <= SYNC_QUEUE_JOBS);
const _: () = assert!(TABLE_MEMTABLE_BYTES * 13 <= TABLE_MEMTABLES_BYTES);
