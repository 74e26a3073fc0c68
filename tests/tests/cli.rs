//! Tests the `bascule` CLI against real daemons.
//!
//! In: a daemon, configuration and YAML folders, and an isolated environment.
//! Out: the command's output and exit code.
//! Never: the developer's own CLI configuration.

mod cases;
mod contexts;
mod diagnostics;
mod folders;
mod full_export;
mod imports;
mod names;
mod patterns;
mod pins;
mod pipes;
mod plans;
mod round_trips;
mod schedules;
mod schemas;
mod subscribe;
mod terminal;
mod top;
