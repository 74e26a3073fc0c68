//! The traits through which the state machines and surrounding crates call each other. The daemon wires them together.
//!
//! In: nothing.
//! Out: traits and the plain values that cross them.
//! Never: types from RocksDB, openraft or tonic.

pub mod assignment;
pub mod disk_space;
pub mod propose;
pub mod query;
pub mod tables;
