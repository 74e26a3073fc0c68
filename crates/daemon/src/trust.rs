//! Whom a node trusts, and what it may touch: certificates, key providers, peers, joining nodes and the sandbox.
//!
//! In: the settings, and the files of keys and certificates.
//! Out: TLS configurations, providers, and connections to peers.
//! Never: accepting a certificate that is revoked, or from a CA that the node does not trust.

pub mod admission;
pub mod cert_watcher;
pub mod certificates;
pub mod issued;
mod join_record;
pub mod key_providers;
pub mod listener_certificates;
pub mod node_settings;
pub mod outbound_proxy;
pub mod peer_probe;
pub mod peer_setup;
pub mod recovery_key;
pub mod renewal;
pub mod revocations;
pub mod sandbox;
pub mod seal;
pub mod secret_files;
pub mod signers;
