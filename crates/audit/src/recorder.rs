//! The port through which listeners write to this node's audit logs.

use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;

use crate::record::{Log, Record};

/// The audit log cannot take records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this node cannot write its audit log: {0}")]
pub struct Unwritable(pub String);

/// How much a call matters when space is short.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Refused when only reserved space is left.
    Normal,
    /// Needed to diagnose or free a full disk, so it may use reserved space.
    Recovery,
}

/// Writes records to this node's logs. No method blocks.
pub trait Recorder: Send + Sync {
    /// Checks, before a call runs, that its record can be written. Called for every put, so it must be cheap.
    ///
    /// # Errors
    /// Fails if the disk is full or failing, or too many records are waiting.
    fn admit(&self, log: Log, priority: Priority) -> Result<(), Unwritable>;

    /// Whether the waiting records of one of `accounts` accounts leave room for those of the others.
    fn has_share(&self, log: Log, account: AccountId, accounts: usize) -> bool;

    /// Queues the record of an admitted call for [`Record::log`]. It is durable within a second. If writing fails, it
    /// is kept and retried.
    fn append(&self, record: &Record<'_>);

    /// Waits until all records appended to this log so far are durable. Concurrent callers share one sync.
    fn sync(&self, log: Log) -> PortFuture<'_, Result<(), Unwritable>>;
}
