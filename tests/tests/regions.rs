//! Tests links between regions: trust, rights, what arrives, and what happens when a link or a node fails.
//!
//! In: two clusters with the same account number, and proxies between them.
//! Out: the events that crossed, the refusals, and the status of both sides.
//! Never: an address outside this machine.

mod acceptance;
mod commands;
mod failover;
mod forwarding;
mod growth;
mod policies;
mod producers;
mod resources;
mod restored_sender;
mod trust;
