//! Tests that audit records survive kills, full disks, lost nodes and upgrades.
//!
//! In: daemons, calls and faults.
//! Out: a failure if a record is missing or stored twice.
//! Never: reads the audit files itself.

mod cluster;
mod folder;
mod full_disk;
mod one_node;
mod records;
