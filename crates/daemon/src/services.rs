//! Builds the services of a running node, and the tasks that watch it.
//!
//! In: the settings, the open databases and the certificates.
//! Out: running services, with handles that stop them.
//! Never: opening a listener of the API.

pub mod admin;
pub mod admin_access;
pub mod audit_anchors;
pub mod audit_bus;
pub mod audit_losses;
pub mod backup_location;
pub mod base;
pub mod bootstrap;
pub mod cluster_init;
pub mod features;
pub mod file_watch;
pub mod findings;
mod lent_credentials;
pub mod load;
mod log_folder;
mod log_target;
pub mod observers;
pub mod own_audit_logs;
pub mod pipes;
pub mod preflight;
pub mod quotas;
pub mod readiness;
pub mod regions;
pub mod rotation;
pub mod seal_watch;
mod token_issuer;
pub mod wait_for_space;
pub mod watchdog;
