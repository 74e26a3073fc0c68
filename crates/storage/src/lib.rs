//! On-disk storage: one log for all Raft groups, a RocksDB for their tables, and the `synced` marker.
//!
//! In: records, votes, batches of rows and chunks of snapshots, through the ports of `statemachine`.
//! Out: the stored data, verified on every read; callbacks when writes are durable.
//! Never: interprets rows, uses its own clock or threads, stores a name in plain text, or skips a damaged record
//! that may still be needed.
//!
//! Invariants:
//!
//! - ST-1: A log or manifest is truncated only after checking that the rest holds everything that the `synced` file and
//!   the tables refer to.
//! - ST-2: At startup, the start counter is written to the log, then to the tables, then to the `synced` file.
//! - ST-3: A log segment is complete and synced before the next one is created.
//! - ST-4: Segments are removed oldest first, and only after everything still needed from them is synced in a later
//!   one.
//! - ST-5: No column family for archived events or bodies is created while a requested flush or compaction that covers
//!   its generation is running.
//! - ST-6: An entry's applied position reaches the table database only after this node has synced the entry in its Raft
//!   log.
//! - ST-7: The empty databases of a repair cannot be opened before their votes and term floors are synced.
//! - ST-8: A damaged log record is skipped only if a later checkpoint confirms that the contents are the same without
//!   it.

pub mod audited;
pub mod buffered;
pub mod damage;
pub mod encryption;
pub mod error;
mod families;
pub mod files;
mod flush;
pub mod flush_gate;
pub mod keys;
mod last_files;
mod leftovers;
pub mod limits;
pub mod marker;
pub mod raftlog;
mod reader;
pub mod record;
pub mod recovery;
pub mod row;
pub mod scrub;
pub mod set_aside;
pub mod snapshots;
pub mod stamp;
mod table_scrub;
pub mod tables;
#[cfg(test)]
mod test_rng;
#[cfg(test)]
mod tests;
