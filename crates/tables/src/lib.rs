//! The tables of a Raft group: their numbers and keys, the port to their rows, and changes on top of those rows.
//! Other crates use all this through `statemachine`.
//!
//! In: keys, and rows as bytes.
//! Out: rows, and batches of changes.
//! Never: what a row means, or I/O.

pub mod key;
pub mod overlay;
pub mod port;
pub mod table_ids;
