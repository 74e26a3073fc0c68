//! A node's two audit logs: append-only segment files with a Merkle tree, an index and a retention.
//!
//! A segment is named after the index of its first record. It holds a header and blocks of records, and once it is
//! closed, an index and a summary. Only the summaries and the open segment's index stay in memory.
//!
//! In: records from listeners and from applied Raft entries.
//! Out: synced records by index or by attribute; tree heads; whether more can be recorded.
//! Never: shows a record before it is synced, stores plain text, or hides damage.

mod block;
mod fields;
mod frame;
mod index;
mod limits;
mod log;
mod lookup;
mod metrics;
mod queue;
mod recovery;
mod segment;
mod snapshot;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub use queue::Health;
pub use store::{AuditStore, Options};
