//! The traits through which the state machines and surrounding crates call each other. The daemon wires them together.
//!
//! In: nothing.
//! Out: traits and the plain values that cross them.
//! Never: types from RocksDB, openraft or tonic.

pub mod audit;
pub mod backlogs;
pub mod cluster;
pub mod disk_space;
pub mod log;
pub mod node_queries;
pub mod propose;
pub mod query;
pub mod shard_observer;
pub mod snapshots;
pub mod tables;
pub mod views;
