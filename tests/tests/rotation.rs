//! Tests the rotation of the root key, the cluster CA and node certificates on running nodes.
//!
//! In: daemons, the CLI, and copies of files from before a rotation.
//! Out: which clients, peers and keys work afterwards, and whether any event was lost.
//! Never: asserts how long a rotation takes.

mod commands;
mod one_node;
mod removal;
mod signers;
mod three_nodes;
