//! A node's two audit logs: append-only segment files with a Merkle tree, an index and a retention.
//!
//! A segment is named after the index of its first record. It holds a header and blocks of records, and once it is
//! closed, an index and a summary. Only the summaries and the open segment's index stay in memory.
//!
//! The same folder holds byte-for-byte copies of other nodes' logs, from which damaged segments are repaired.
//!
//! In: records from listeners and from applied Raft entries; the files of other nodes' logs.
//! Out: synced records by index or by attribute; tree heads; whether more can be recorded.
//! Never: shows a record before it is synced, stores plain text, or hides damage.
//!
//! Invariants:
//!
//! - AU-1: Readers see only synced records.
//! - AU-2: A segment is complete and synced before the next one is created.
//! - AU-3: An entry's rows and applied position reach the table database only after its audit records are synced.
//! - AU-4: A log's synced bytes change only when it is continued with a gap. A copy that contradicts its log is set
//!   aside, not overwritten.

mod audit_folder;
mod block;
mod copy_reader;
mod copying;
mod fields;
mod frame;
mod index;
mod limits;
mod log;
mod log_folder;
mod lookup;
mod metrics;
mod portable;
mod queue;
mod recent_ids;
mod recovery;
mod repair;
mod segment;
mod segment_bytes;
mod snapshot;
mod stopped;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub use audit_folder::{AuditFolder, COPIES_FOLDER};
pub use copy_reader::CopyReader;
pub use log_folder::{Extent, LogFolder, LogId, Part, Place, Source};
pub use portable::PortableSegment;
pub use queue::Health;
pub use stopped::{Inspection, LogState, OwnLog, StoppedLogs, inspect};
pub use store::{AuditStore, Options};
