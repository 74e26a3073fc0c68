//! The port for exporting a group's rows at one applied log id, and installing them as a new generation.

use std::sync::Arc;

use bascule_model::ambient::Spawn;
use bascule_model::uid::GroupId;
use bytes::Bytes;

use bascule_statemachine::ports::tables::{AppliedState, TableError};

/// A piece of a snapshot: rows in storage's own format, with a checksum.
pub type Chunk = Bytes;

/// An opaque position in a snapshot from which to continue. Empty before the first chunk.
pub type Cursor = Bytes;

/// Rows of one group pinned at [`PinnedSnapshot::applied`], until this is dropped.
pub trait PinnedSnapshot: Send + Sync {
    /// Returns the exact applied state of these rows.
    fn applied(&self) -> &AppliedState;

    /// Returns the chunk after `cursor` (at most 1 MiB) and the next cursor, or `None` at the end. The same cursor
    /// always gives the same chunk.
    ///
    /// # Errors
    /// Fails if the rows cannot be read, or with [`TableError::Damaged`] if the cursor is invalid.
    fn chunk(&self, cursor: &Cursor) -> Result<Option<(Chunk, Cursor)>, TableError>;
}

/// Receives a snapshot into a generation that is not yet in use. Dropping it early discards the data.
pub trait SnapshotSink: Send {
    /// Writes the next chunk.
    ///
    /// # Errors
    /// Fails if the write fails, or with [`TableError::Damaged`] if the chunk is corrupt or out of order. The chunk can
    /// then be sent again.
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError>;

    /// Returns the position at which the next chunk must start.
    fn cursor(&self) -> Cursor;

    /// Whether the last chunk has arrived.
    fn is_complete(&self) -> bool;

    /// Flushes the new generation, switches to it with one synced write, and deletes the old one.
    ///
    /// # Errors
    /// Fails with [`TableError`], leaving the old generation in use.
    fn finish(self: Box<Self>, applied: AppliedState) -> Result<(), TableError>;
}

/// The snapshots of every group on this node.
pub trait Snapshots: Send + Sync {
    /// Flushes the group's rows and returns the applied id from before the flush. The log can be purged up to that id.
    ///
    /// # Errors
    /// Fails on a storage error.
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError>;

    /// Pins the group's rows for sending. The store may use a thread from `spawn` to hold them.
    ///
    /// # Errors
    /// Fails on a storage error.
    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError>;

    /// Starts installing a snapshot. Only one per group is allowed at a time, because it becomes the next generation.
    ///
    /// # Errors
    /// Fails on a storage error.
    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError>;
}
