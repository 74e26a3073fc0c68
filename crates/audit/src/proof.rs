//! Evidence that an audit log was not changed: its Merkle tree, signed heads, exported tiles and their verification.
//!
//! In: records as bytes, the seeds of signing keys, and the files of an export.
//! Out: hashes, signed notes, files to write, and findings.
//! Never: opens a file, reads a clock, or holds a whole log in memory.

pub mod acknowledgement;
mod comparison;
pub mod finding;
pub mod manifest;
pub mod note;
mod tile_reader;
pub mod tiles;
pub mod tree;
pub mod verify;
