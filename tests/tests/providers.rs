//! Tests the key providers against Vault, moto's KMS, SoftHSM and fakes, and the transfer of local keys between nodes.
//!
//! In: the programs named in `peers`; a test is skipped if its program is missing.
//! Out: test results, and the figures of the outage test.
//! Never: contacts anything but its own processes on loopback.
//!
//! Single errors, redirects, lag and the sources of role credentials are tested only against the fakes.

mod cluster;
mod contract;
mod fake;
mod faults;
mod missing;
mod outage;
pub mod peers;
mod roles;
pub mod setup;
mod vault_access;
