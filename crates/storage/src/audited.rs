//! Keeps rows out of the table database until the audit records of their entries are durable.
//!
//! The database may flush at any time, and a flushed entry is not applied again. The Raft log is purged only after a
//! flush, so every record is always in the audit log or in an entry that the next start applies.
//!
//! Rows wait for the audit log, but puts do not. Only apply knows whether it refused a command, so a lost record must
//! come from applying the entry again. Control rows are not buffered, so a control change waits for one more sync.

use std::sync::Arc;

use bascule_model::ambient::Spawn;
use bascule_model::uid::GroupId;
use bascule_ports::audit::EntryAudit;
use bascule_ports::snapshots::{PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};

/// Goes between the rows in memory and the table database.
pub struct AuditedTables<T> {
    /// The table database.
    pub below: Arc<T>,
    /// The audit logs.
    pub audit: Arc<dyn EntryAudit>,
}

impl<T: Tables> Tables for AuditedTables<T> {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        self.below.view(group)
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.below.applied(group)
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        // INVARIANT AU-3. The control group commits on a Raft thread, so its apply has already waited without blocking.
        if group != GroupId::CONTROL {
            let synced = self.audit.sync_blocking(group);
            synced.map_err(|error| TableError::Disk { group, verb: "written", why: error.to_string() })?;
        }
        self.below.commit(group, batch, applied)
    }
}

impl<T: Snapshots> Snapshots for AuditedTables<T> {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.below.flush(group)
    }

    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        Arc::clone(&self.below).pin(group, spawn)
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        Arc::clone(&self.below).install(group)
    }
}
