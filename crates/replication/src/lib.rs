//! Runs the node's Raft groups on top of the storage ports. This is the only crate that uses openraft.
//!
//! In: the `Log`, `Tables` and `Snapshots` ports, the state machines of `statemachine`, and peer RPCs.
//! Out: the `Propose`, `LeaderQueries` and `Cluster` ports, which forward to leaders as needed, and calls to the `Views` and
//! `ShardObserver` ports.
//! Never: RocksDB, openraft's own serialization, or decisions that belong to a state machine.

pub mod activity;
mod batch_target;
pub mod clocks;
mod command_gate;
pub mod counters;
pub mod encode;
mod entry_records;
pub mod group;
pub mod groups;
mod leader_reach;
pub mod leader_router;
mod leases;
pub mod limits;
mod log_sync;
pub mod logstore;
pub mod machine;
pub mod machines;
pub mod network;
pub mod no_peers;
pub mod peer_codec;
pub mod peer_table;
pub mod peers;
pub mod placement;
mod progress;
mod proposer;
pub mod raft;
mod read_index_batch;
pub mod repair;
pub mod restore;
pub mod row_digest;
pub mod runtime;
mod slot_wait;
pub mod snapshot;
mod stop_gate;
pub mod survivor;
mod time;
mod timestamp;
pub mod transport;
pub mod upgrade;
mod waiting_receives;
mod wire;

#[cfg(test)]
mod tests;
