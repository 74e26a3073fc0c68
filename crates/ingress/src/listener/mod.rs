//! Network listeners, which turn bytes into requests.
//!
//! In: connections.
//! Out: requests, each with its connection's client certificate.
//! Never: authorizing or validating a request.

mod abort;
pub mod accept;
mod accept_loop;
pub mod anonymous;
mod audited;
pub mod browsers;
pub(crate) mod codec;
mod connection_shares;
mod connections;
mod drain;
mod frame_monitor;
pub mod grpc;
pub mod http1;
pub mod https;
mod proxy_protocol;
pub(crate) mod request;
mod routes;
mod tls_connection;
mod transport_errors;
mod write_delay;

pub(crate) use abort::AbortSignal;
pub(crate) use connection_shares::ConnectionShare;
pub use connections::{ConnectionLimits, network};
pub(crate) use drain::DrainSignal;
pub use proxy_protocol::TrustedProxies;
