//! The port through which a node's own audit logs are read. It shows only records that are synced to disk.

use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;

use crate::attributes::Attribute;
use crate::proof::tree::{Hash, Tree};
use crate::record::Log;

/// A record's place in the order of look-ups. Copies of a record have the same key on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SortKey {
    /// The time of the call.
    pub time: Millis,
    /// The bytes of `eventID`.
    pub id: [u8; 16],
}

/// A record as it is in a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRecord {
    /// Its leaf's number in the log's Merkle tree.
    pub index: u64,
    /// Its place in the order of look-ups.
    pub key: SortKey,
    /// The leaf: one line of CloudTrail JSON.
    pub json: Vec<u8>,
}

/// Selects records. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// A record must have all of these values.
    pub attributes: Vec<(Attribute, String)>,
    /// The earliest time, inclusive.
    pub start: Option<Millis>,
    /// The latest time, inclusive.
    pub end: Option<Millis>,
}

/// One page of a look-up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// Every match from the page's start down to `next`, inclusive, newest first.
    pub records: Vec<StoredRecord>,
    /// Where the next page starts, or `None` at the end. The work for a page is limited, so even an empty page can
    /// have a next one.
    pub next: Option<SortKey>,
    /// Describes damaged data that was skipped and may hold more matches.
    pub damage: Option<String>,
}

/// Records in the order of their log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    /// The matches before `next`.
    pub records: Vec<StoredRecord>,
    /// The index to continue from.
    pub next: u64,
}

/// The synced part of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogHead {
    /// The index of the oldest record that retention has kept.
    pub first: u64,
    /// The earliest time of a record that is kept, apart from older ones that were carried over for an account's share.
    pub oldest: Option<Millis>,
    /// The number of records ever written.
    pub size: u64,
    /// The RFC 6962 root hash of those records.
    pub root: Hash,
    /// The indexes before which records may have been lost to damage.
    pub gaps: Vec<u64>,
}

/// Why a log could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Retention has deleted the data.
    #[error("audit records before number {first} have expired")]
    Expired {
        /// The index of the oldest record that is left.
        first: u64,
    },
    /// The data lies past the end of the log.
    #[error("the audit log has only {size} records")]
    PastEnd {
        /// The number of records ever written.
        size: u64,
    },
    /// A file is damaged or missing.
    #[error("the audit log is damaged: {reason}")]
    Damaged {
        /// Names the file.
        reason: String,
        /// The first index after the damage.
        next: u64,
    },
    /// An I/O error, or the node is stopping.
    #[error("cannot read the audit log: {0}")]
    Unavailable(String),
}

/// The result of a read.
pub type ReadFuture<'a, T> = PortFuture<'a, Result<T, ReadError>>;

/// Reads this node's logs, without blocking the caller's thread. A page or batch ends after about 2 MiB of records.
pub trait LogReader: Send + Sync {
    /// Returns the log's current head.
    fn head(&self, log: Log) -> LogHead;

    /// Returns when the log has more than `size` records.
    fn wait_for_more(&self, log: Log, size: u64) -> PortFuture<'_, ()>;

    /// Finds the newest `limit` matches whose keys are less than `before`. Without `before`, queued records are synced
    /// first if the disk allows it.
    fn lookup(&self, log: Log, filter: Filter, before: Option<SortKey>, limit: usize) -> ReadFuture<'_, Page>;

    /// Reads at most `limit` matches from index `from` on. `next` exceeds `from` unless that is the end of the log.
    fn read(&self, log: Log, filter: Filter, from: u64, limit: usize) -> ReadFuture<'_, Batch>;

    /// Returns the Merkle tree of the first `size` records, for any size from the head's `first` to its `size`.
    fn tree_at(&self, log: Log, size: u64) -> ReadFuture<'_, Tree>;
}
