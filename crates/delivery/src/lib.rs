//! Delivers stored events to their targets, with pacing and retries, and serves queues on group leaders.
//!
//! In: leadership changes and effects of shard groups, their rows, and the view.
//! Out: delivery attempts, commands that record their outcomes, and responses to leader queries.
//! Never: attempts a delivery after its term has ended, mixes scheduling decisions with I/O, or decrypts a payload
//! except for its target.

mod attempt;
mod backlog;
pub mod book;
mod burial;
mod clock;
mod context;
pub mod desk;
mod follower;
mod last_attempts;
pub mod leads;
mod letter;
pub mod limits;
mod lookup;
mod meters;
pub mod pacing;
pub mod reading;
mod retention;
mod rights;
pub mod service;
