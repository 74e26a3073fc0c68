//! Runs the node's Raft groups on top of the storage ports. This is the only crate that uses openraft.
//!
//! In: the `Log`, `Tables` and `Snapshots` ports, the state machines of `statemachine`, and peer RPCs.
//! Out: the `Propose`, `Ask` and `Cluster` ports, which forward to leaders as needed, and calls to the `Views` and
//! `Follow` ports.
//! Never: RocksDB, openraft's own serialization, or decisions that belong to a state machine.

pub mod alone;
pub mod clocks;
pub mod encode;
pub mod group;
pub mod groups;
pub mod known;
pub mod limits;
pub mod logstore;
pub mod machine;
pub mod machines;
pub mod network;
pub mod peer_codec;
pub mod peers;
pub mod placement;
mod proposer;
pub mod questions;
pub mod raft;
mod rounds;
pub mod row_digest;
pub mod runtime;
pub mod snapshot;
mod stamp;
pub mod tally;
mod time;
pub mod transport;
pub mod upgrade;
mod wire;

#[cfg(test)]
mod tests;
