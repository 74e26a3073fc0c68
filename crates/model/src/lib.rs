//! The domain types shared by all crates: ids, ARNs, buses, rules, targets, principals, events, limits and errors.
//!
//! In: nothing; this crate depends on no other crate in the project.
//! Out: plain values whose types enforce their validity.
//! Never: does I/O, reads a clock or randomness, or defines a wire format.

pub mod ambient;
pub mod arn;
pub mod bus;
pub mod cause;
pub mod connection;
pub mod delivery_log;
pub mod destination;
pub mod event;
pub mod fault;
pub mod file_mode;
pub mod header;
pub mod id;
pub mod identity;
pub mod limits;
pub mod name;
pub mod older_sentences;
pub mod order;
pub mod organization;
pub mod outbox;
pub mod policy;
pub mod principal;
pub mod queue;
pub mod quote;
pub mod rate;
pub mod rule;
pub mod schedule;
pub mod secret_scan;
pub mod shares;
pub mod size;
pub mod tag;
pub mod target;
pub mod text;
pub mod time;
pub mod trace;
pub mod uid;
