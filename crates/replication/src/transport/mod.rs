//! The transport between nodes: gRPC over mutual TLS connections, apart for each node pair, direction and purpose.
//!
//! In: a bound socket, the node's certificates, the local `Peers` and `Admission` handlers, peer addresses and
//! membership.
//! Out: incoming calls, attributed to the node in the certificate; `PeerConnections` for outgoing calls.
//! Never: trusts a caller id from a message, mixes member and join calls on a connection, waits for a failed peer, or
//! keeps a connection beyond its certificate or membership.

mod abortable_stream;
pub mod admission;
mod call_slots;
mod cancellable_requests;
mod connection_slots;
pub mod connections;
mod executor;
mod group_connections;
#[cfg(debug_assertions)]
mod injected_stall;
pub mod joining;
pub mod limits;
mod link;
mod outcome;
mod server;
pub mod service;
mod wire;

#[cfg(test)]
mod tests;
