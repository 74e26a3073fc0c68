//! Tests compatibility with earlier releases: their data, their programs, and clusters of old and new nodes.
//!
//! In: data that an earlier release wrote, and its programs where `BASCULE_RELEASED` names them.
//! Out: the current build's results, compared with the earlier release's.
//! Never: hand-written expectations; all expected values come from the earlier release.

mod architectures;
mod commands;
mod format_1;
mod mixed_rows;
mod newer_folders;
mod recorded_folders;
mod replay;
pub mod rolling;
mod rust_client;
mod upgrade_check;
