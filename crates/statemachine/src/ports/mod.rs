//! The traits through which the state machines and surrounding crates call each other. The daemon wires them together.
//!
//! In: nothing.
//! Out: traits and the plain values that cross them.
//! Never: types from RocksDB, openraft or tonic.

pub mod ask;
pub mod cluster;
pub mod follow;
pub mod log;
pub mod propose;
pub mod snapshots;
pub mod space;
pub mod tables;
pub mod views;
