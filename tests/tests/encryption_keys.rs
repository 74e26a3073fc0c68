//! Tests customer-managed keys and the rotation of data keys, with the local provider.
//!
//! In: daemons, the CLI, and copies of the daemons' files.
//! Out: what callers can read in each state of a key, and what someone with the files can read.
//! Never: taking the daemon's word that data is gone.

mod aliases;
mod destruction;
mod lifecycle;
mod policies;
mod reader;
mod rewrap;
mod rotation;
mod setup;
mod usage;
