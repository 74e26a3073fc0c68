//! Network listeners, which turn bytes into requests.
//!
//! In: connections.
//! Out: requests, each with its connection's client certificate.
//! Never: authorizing or validating a request.

mod connections;
mod cut;
pub mod grpc;
mod pace;
mod request;
mod retire;
mod secured;
mod services;
mod unheard;

pub use connections::Bounds;
pub(crate) use cut::Cut;
pub(crate) use retire::Retire;
