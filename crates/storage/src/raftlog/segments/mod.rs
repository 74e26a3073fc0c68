//! The segment log: a [`Disk`](crate::raftlog::Disk) that appends the writes of all groups to numbered files.
//!
//! A write becomes one record in a buffer, and a sync writes and syncs the buffer. A segment is synced before the next
//! one is created, so a power failure can tear only the last. Segments are removed oldest first, so a deletion always
//! outlives what it deleted.
//!
//! In: batches of writes, and a folder of segment files.
//! Out: the stored values; the position where the log ends or is damaged.
//! Never: decides whether a damaged end may be removed, or changes a file before it is told to start writing.
//!
//! Raft log libraries do not fit. `raft-engine` 0.4 panics on I/O failures from which it cannot recover, but a node
//! must survive a full disk. It also handles a damaged end by a fixed mode, while Bascule must first compare that end
//! with `synced` and the tables. `raft-log` and `raft-wal` hold one group per log, so each group would need its own
//! sync. `okaywal` and `wal-db` have no index, truncation or purging per group.

mod checkpoint;
mod codec;
mod contents;
mod disk;
mod folder;
mod index;
mod replay;
mod scrub;
mod simulated;
#[cfg(test)]
mod tests;
mod writer;

pub use disk::SegmentDisk;
pub use folder::{FileName, Folder, SystemFolder};
pub use replay::LogEnd;
pub use simulated::SimulatedFolder;
