//! Tests sealed key files and the recovery key.
//!
//! In: nodes with each kind of seal, and copies of their files.
//! Out: what starts, what a copy reveals, and what a restore brings back.
//! Never: decrypts a file with the product's own libraries.

mod changes;
mod kinds;
mod node;
mod three_nodes;
mod watch;
