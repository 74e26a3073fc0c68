//! The ports through which the stack and the handlers reach services that live in the daemon or in another feature.
//!
//! In: queries of handlers.
//! Out: the answers of those services.
//! Never: implementing a port.

pub mod backups;
pub mod history;
pub mod metrics;
pub mod recent_events;
pub mod region_status;
pub mod role_certificates;
