//! Tests basic operator tasks: installing, checking, monitoring, draining and stopping nodes.
//!
//! In: the built programs, the package and the sample configuration.
//! Out: the programs' output, logs and metrics, checked against the scenario that the test set up.
//! Never: a change to the machine outside temporary folders.

mod certificates;
mod deliveries;
mod install;
mod nodes;
pub(crate) mod shell;
