//! Records every call in the audit log.
//!
//! In: what the listener, the middleware stack and the handler learn about a call.
//! Out: records, inside the call's Raft commands or in this node's logs.
//! Never: a secret in a record, or an effect before its record.
//!
//! A listener creates a [`CallAudit`] and makes it the task's current one. The stack adds the caller, parameters and
//! decisions, and the [`RecordingProposer`] attaches the record to each command, so handlers need no audit code.

mod attached;
mod auditor;
mod call;
mod connection;
mod disk_shares;
mod entrances;
mod facts;
mod further_checks;
mod operations;
mod outcome;
mod parameters;
mod proposer;
mod puts;
mod summaries;

pub use auditor::Auditor;
pub use call::CallAudit;
pub(crate) use call::begin;
pub use call::caller_account;
pub(crate) use call::never_summarize;
pub use call::note;
pub use call::note_decision;
pub use call::required;
pub(crate) use call::user_agent;
pub(crate) use connection::{Connection, TlsDetails};
pub use entrances::INTERNAL_LISTENER;
pub use facts::clean;
pub use further_checks::Needs;
pub use operations::is_data;
pub(crate) use outcome::Failure;
pub use outcome::{DISCARDS_DATA, error_code};
pub use parameters::HIDDEN;
pub use parameters::note_parameters;
pub use proposer::RecordingProposer;
pub use puts::record_in_full;
