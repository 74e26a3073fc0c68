//! The port to Raft log storage: one append-only log per group, with a shared sync.

use bascule_model::uid::GroupId;
use bytes::Bytes;

/// An error in reading or writing a log. After a failed sync all later calls fail, because the page cache can no longer
/// be trusted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// The disk or the database below it failed.
    #[error("the log of {group} failed: {why}")]
    Disk {
        /// The group.
        group: GroupId,
        /// The database's error message.
        why: String,
    },
    /// A record is corrupt.
    #[error("record {index} in the log of {group} is damaged: {why}")]
    Damaged {
        /// The group.
        group: GroupId,
        /// The record's index.
        index: u64,
        /// The details.
        why: String,
    },
    /// A sync failed earlier, so nothing more is written or acknowledged.
    #[error("the Raft logs accept no more writes because a disk sync failed: {why}")]
    Poisoned {
        /// The first failure.
        why: String,
    },
}

/// One log entry. `id` and `payload` are opaque to storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The position in the log. Indexes have no gaps.
    pub index: u64,
    /// The encoded log id, stored unencrypted.
    pub id: Bytes,
    /// The encoded entry.
    pub payload: Bytes,
    /// Whether the payload contains only uids, integers, MACs and encrypted frames. If not, storage encrypts it.
    pub clear: bool,
}

/// A log's persistent metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// The encoded vote that was last saved.
    pub vote: Option<Bytes>,
    /// The encoded id up to which the log was purged.
    pub purged: Option<(u64, Bytes)>,
    /// Index and encoded id of the last record.
    pub last: Option<(u64, Bytes)>,
    /// The encoded committed id, a hint that needs no sync.
    pub committed: Option<Bytes>,
}

/// Called once when a write is on disk or has failed. Callbacks run in submission order.
pub type SyncCallback = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// The logs of all groups of this node.
pub trait Log: Send + Sync {
    /// Returns the metadata of a group's log.
    ///
    /// # Errors
    /// Fails if the log is unreadable or corrupt.
    fn state(&self, group: GroupId) -> Result<State, LogError>;

    /// Reads records with `from <= index < to` in order, up to `limit_bytes`. The first record is returned regardless
    /// of its size.
    ///
    /// # Errors
    /// Fails if the log is unreadable or corrupt.
    fn read(&self, group: GroupId, from: u64, to: u64, limit_bytes: usize) -> Result<Vec<Record>, LogError>;

    /// Appends records. They are readable on return, and `synced` is called once they are on disk.
    ///
    /// # Errors
    /// Fails if the log cannot be written. The callback is then not called.
    fn append(&self, group: GroupId, records: Vec<Record>, synced: SyncCallback) -> Result<(), LogError>;

    /// Saves the vote, ordered with appends. `synced` is called once it is on disk.
    ///
    /// # Errors
    /// Fails if the log cannot be written. The callback is then not called.
    fn save_vote(&self, group: GroupId, vote: Bytes, synced: SyncCallback) -> Result<(), LogError>;

    /// Saves the committed id without waiting for the disk.
    ///
    /// # Errors
    /// Fails if the log cannot be written.
    fn save_committed(&self, group: GroupId, committed: Option<Bytes>) -> Result<(), LogError>;

    /// Deletes all records with `index >= from`, after first lowering the `synced` marker on disk.
    ///
    /// # Errors
    /// Fails if the log cannot be written.
    fn truncate(&self, group: GroupId, from: u64) -> Result<(), LogError>;

    /// Drops every record with `index <= through`; `id` is the encoded id of that record.
    ///
    /// # Errors
    /// Fails if the log cannot be written.
    fn purge(&self, group: GroupId, through: u64, id: Bytes) -> Result<(), LogError>;
}
