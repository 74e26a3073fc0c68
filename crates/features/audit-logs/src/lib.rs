//! Lets callers search, follow and verify the audit logs of all nodes.
//!
//! In: validated requests, and the logs of all nodes.
//! Out: the records that the caller may see, signed heads of the logs, and acknowledgements of losses.
//! Never: changing a record.

mod access;
pub mod handlers;

bascule_handlers::feature! {
    LookupEvents TailAuditRecords GetAuditPublicKey GetAuditManifest ReadAuditLog AcknowledgeAuditLoss
}
