//! Certificates: the cluster CA, hot-reloaded TLS configurations, and client identities.
//!
//! In: PEM strings or files, TCP connections, a clock, serial numbers from the caller.
//! Out: encrypted streams with verified peers, client configurations, certificates, revocation lists, expiry times,
//! join tokens.
//! Never: accepts a connection without a client certificate (except for joining), resumes a session, logs a key, or
//! reads the system clock directly.

pub mod authority;
mod authority_hints;
pub mod authority_key;
pub mod authority_set;
pub mod client;
mod delegation;
pub mod error;
pub mod external;
pub mod identity;
pub mod inventory;
pub mod joining;
mod leaf;
pub mod limits;
pub mod link;
pub mod link_token;
mod material;
pub mod node;
mod optional_client;
pub mod peer;
pub mod peering;
pub mod pem;
pub mod recorded;
pub mod request;
pub mod revoked;
pub mod role;
pub mod secret;
pub mod server;
pub mod server_certificate;
pub mod spiffe;
pub mod stream;
pub mod token;
mod watch;

pub use error::{Error, HandshakeRejection};
pub use material::TlsSource;
pub use revoked::RevokedSerials;

#[cfg(test)]
mod tests;
