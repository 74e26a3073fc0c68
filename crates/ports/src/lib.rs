//! The interfaces between a node's parts that the state machines do not use themselves.
//!
//! In: the state machines' types.
//! Out: traits for the Raft log, snapshots, audit records, effects, backlogs, views, the cluster's status and
//! questions to all nodes.
//! Never: an implementation, or I/O.

pub mod audit;
pub mod backlogs;
pub mod cluster;
pub mod log;
pub mod node_queries;
pub mod shard_observer;
pub mod snapshots;
pub mod views;
