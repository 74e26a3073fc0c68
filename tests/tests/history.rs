//! Tests the history of events.
//!
//! In: daemons, events that arrive or do not, and the CLI.
//! Out: what the history says about them.
//! Never: a verdict that depends on how long something takes.

mod explain;
mod nodes;
