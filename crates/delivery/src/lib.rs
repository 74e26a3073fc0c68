//! Delivers stored events to their targets, with pacing and retries, and serves queues on group leaders.
//!
//! In: leadership changes and effects of shard groups, their rows, and the view.
//! Out: delivery attempts, commands that record their outcomes, and responses to leader queries.
//! Never: attempts a delivery after its term has ended, mixes scheduling decisions with I/O, or decrypts a payload
//! except for its target.
//!
//! Invariants of `delivery_state`:
//!
//! - DL-1: A lane can hold a full window of events plus all its loaded references. If not, the dispatcher discards its
//!   state before committing more.
//! - DL-2: Running attempts plus uncommitted outcomes never exceed `delivery.max_unconfirmed_deliveries`. Those of
//!   forwarders count towards a fixed limit of their own.
//! - DL-3: The watermark passes an event only when each of its deliveries has finished or has a stored reference.
//! - DL-4: An event is loaded without reading its row only if no reference to it has been reported or read.
//! - DL-5: A lane that is not active has no work before its timer.

mod allowed_targets;
mod attempt;
mod backlog;
pub mod backlog_order;
pub mod context;
mod dead_letter;
pub mod delivery_state;
mod dispatcher;
mod first_due;
mod foreign_letters;
mod last_attempts;
pub mod leader_queries;
pub mod leadership;
pub mod limits;
mod link_rates;
pub mod loader;
pub mod lookup;
mod metrics;
pub mod new_heads;
pub mod pacing;
mod payload_shares;
mod permissions;
mod probe;
mod rates;
pub mod read_ahead;
pub mod recent_events;
mod relay;
mod retention;
mod retry_slots;
mod row_counts;
mod rule_backlogs;
pub mod service;
mod sharing;
mod slot_moves;
mod step_reporter;
mod target_checks;
mod tombstone_sync;
mod unread_events;
pub mod unstored;
