//! Audit records, their encodings and their verification.
//!
//! In: the facts of a call.
//! Out: a compact form for Raft entries, CloudTrail JSON, and the attributes by which records are looked up.
//! Never: reads a clock or randomness, or uses the network.

pub mod attributes;
pub mod compact;
pub mod json;
pub mod proof;
pub mod reader;
pub mod record;
pub mod recorder;
pub mod short_text;

#[cfg(test)]
mod tests;
