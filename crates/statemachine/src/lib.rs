//! The deterministic control and shard state machines, and the ports around them.
//! `invariants.md` in this crate lists what always holds.
//!
//! In: committed commands with the leader's time, and the rows that a group holds.
//! Out: row changes, replies, and effects for the leader to act on.
//! Never: clocks, randomness, the environment, the network, disks or async code.

pub mod codec;
pub mod control;
pub mod key;
pub mod level;
pub mod limits;
pub mod overlay;
pub mod ports;
mod resource_arn;
pub mod shard;
pub mod table_ids;
