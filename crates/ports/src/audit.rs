//! The port through which the audit records in Raft entries reach this node's audit logs.

use std::io;

use bascule_model::ambient::PortFuture;
use bascule_model::fault::Fault;
use bascule_model::uid::GroupId;

/// The audit record of a call whose commands were applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedRecord<'a> {
    /// The record, as the serving node encoded it.
    pub bytes: &'a [u8],
    /// Why apply refused the call, if it did.
    pub refusal: Option<Fault>,
}

/// Encrypts and stores the audit records in Raft entries.
pub trait EntryAudit: Send + Sync {
    /// Encrypts an entry's records with a key that every node has.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    fn encrypt(&self, group: GroupId, records: &[u8]) -> io::Result<Vec<u8>>;

    /// Decrypts an entry's records.
    ///
    /// # Errors
    /// Fails if they were changed or belong to another group.
    fn decrypt(&self, group: GroupId, encrypted: &[u8]) -> io::Result<Vec<u8>>;

    /// Queues all records of an entry without blocking. Ignores an entry that is applied again after a restart.
    fn append(&self, group: GroupId, index: u64, records: &[AppliedRecord<'_>]);

    /// Whether so many records are queued that apply must wait for the disk.
    fn is_backlogged(&self) -> bool;

    /// Blocks until the group's queued records are durable, however long the disk is full.
    ///
    /// # Errors
    /// Fails if the node stops first.
    fn sync_blocking(&self, group: GroupId) -> io::Result<()>;

    /// Like [`EntryAudit::sync_blocking`], without blocking the thread.
    fn sync(&self, group: GroupId) -> PortFuture<'_, io::Result<()>>;
}
