//! Tests replays through the API and the CLI.
//!
//! In: daemons with an archive. `BASCULE_LONG` replays 100,000 events while leaders are killed.
//! Out: the events that targets get, and the states and counts of replays.
//! Never: asserts a minimum speed.

mod failover;
mod fixture;
mod lifecycle;
mod refusals;
mod selection;
mod targets;
