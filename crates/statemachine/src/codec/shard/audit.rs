//! Attaches a call's audit record to its commands.

use bytes::Bytes;

use crate::codec::shard::{Command, Kind};

impl Command {
    /// Wraps a call's audit record. It must follow the call's commands, and gets no reply: the leader moves it to the
    /// encrypted part of their Raft entry. Needs feature level 1.
    #[must_use]
    pub const fn audit_record(record: Bytes) -> Self {
        Self { kind: Some(Kind::AuditRecord(record)) }
    }

    /// Whether this was made by [`Command::audit_record`].
    #[must_use]
    pub const fn is_audit_record(&self) -> bool {
        matches!(self.kind, Some(Kind::AuditRecord(_)))
    }
}
