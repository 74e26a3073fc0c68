//! On-disk storage: one log for all Raft groups, a RocksDB for their tables, and the `synced` marker.
//!
//! In: records, votes, batches of rows and chunks of snapshots, through the ports of `statemachine`.
//! Out: the stored data, verified on every read; callbacks when writes are durable.
//! Never: interprets rows, uses its own clock or threads, stores a name in plain text, or skips a damaged record
//! that may still be needed.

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
