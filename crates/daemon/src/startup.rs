//! Starts a node, runs it and stops it.
//!
//! In: the settings.
//! Out: a node that serves until a signal or a failure.
//! Never: reporting ready before it can serve.

mod api_listeners;
pub mod dev;
mod node;
mod node_run;
mod reload;
pub mod run;
mod start_steps;
