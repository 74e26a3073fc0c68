//! Stores the Raft logs of all groups on one disk, with shared syncs and in-order acknowledgements.
//!
//! In: records and votes from `replication`, through the port `Log`.
//! Out: stored records and votes, and a callback when each write is durable.
//! Never: parses a log id, vote or entry, or retries a failed sync.

pub mod format;
pub(crate) mod inspection;
mod layout;
mod logs;
pub mod power_loss;
pub mod rocks;
pub mod segments;
pub mod simulated;
pub(crate) mod state;
mod sync;
pub mod term_floors;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::scrub::{Pace, Verdict};

pub use layout::generation_key;
pub use logs::{LogOptions, Logs, SyncMode};

/// One write operation on a [`Disk`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskOp {
    /// Puts a value at a key.
    Put(Vec<u8>, Vec<u8>),
    /// Deletes a key.
    Delete(Vec<u8>),
    /// Deletes the keys from the first (inclusive) to the second (exclusive).
    DeleteRange(Vec<u8>, Vec<u8>),
}

/// A database error message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DiskError(pub String);

/// An ordered map of bytes with a write-ahead log.
pub trait Disk: Send + std::marker::Sync {
    /// Writes all changes or none. They can be read on return and are on disk after the next [`Disk::sync`].
    ///
    /// # Errors
    /// Fails on a disk error.
    fn write(&self, changes: Vec<DiskOp>) -> Result<(), DiskError>;

    /// Returns the last written sequence number, or 0 if the implementation has no sequence numbers.
    fn written(&self) -> u64 {
        0
    }

    /// Hands buffered writes to the operating system, so that they survive a crash of the process.
    ///
    /// # Errors
    /// Fails on a disk error. Do not retry after a failure.
    fn flush(&self) -> Result<(), DiskError> {
        Ok(())
    }

    /// Returns when everything written before the call is on disk.
    ///
    /// # Errors
    /// Fails on a disk error. Do not retry after a failure.
    fn sync(&self) -> Result<(), DiskError>;

    /// Does one short step towards removing old files, and returns whether there was anything to do.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn maintain(&self) -> Result<bool, DiskError> {
        Ok(false)
    }

    /// Writes what a start needs to ignore damage in the data that has been deleted or replaced so far.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn checkpoint(&self) -> Result<(), DiskError> {
        Ok(())
    }

    /// Verifies all files, if the implementation can. [`Disk::maintain`] then removes damage that is harmless.
    fn scrub(&self, _pace: &mut Pace<'_>) -> Verdict {
        Verdict::Incomplete
    }

    /// Sets whether [`Disk::maintain`] should free all the space that it can.
    fn set_space_low(&self, _is_low: bool) {}

    /// Frees the disk space of deleted values, using at most `spare_bytes` of temporary space. This may take minutes.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn reclaim(&self, spare_bytes: u64) -> Result<(), DiskError> {
        let _ = spare_bytes;
        Ok(())
    }

    /// The value at `key`.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError>;

    /// Calls `visit` for each pair with `from <= key < to`, in order, until it returns `false`. It must not use this
    /// disk.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError>;

    /// The pair with the greatest key in `from <= key < to`.
    ///
    /// # Errors
    /// Fails on a disk error.
    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, DiskError>;
}
