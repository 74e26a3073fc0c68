//! Envelope encryption: encrypted frames, per-bus data keys, and the at-rest, index and handle keys.
//!
//! In: payloads, rows and names with their context; wrapped keys; randomness from `bascule_model::ambient::Entropy`.
//! Out: frames, encrypted rows, MACs and wrapped keys; plaintext only for the matching context and key.
//! Never: reuses a nonce, puts a secret in a message or `Debug` output, stores an unwrapped key in the data folder, or
//! falls back to another key.

pub mod at_rest;
pub mod audit_seeds;
pub mod backup;
mod cipher;
mod compression;
pub mod context;
pub mod data_keys;
pub mod encryptor;
pub mod erase;
pub mod error;
pub mod frame;
pub mod key_store;
pub mod limits;
pub mod live_keys;
pub mod mac;
pub mod node_keys;
mod nonce;
pub mod ordering;
pub mod provider;
pub mod recovery;
pub mod root_keys;
pub mod scram;
pub mod seal;
pub mod secret;
pub mod session;
pub mod signature;
pub mod signer;
mod subkeys;
#[cfg(test)]
mod testing;
pub mod token_key;
pub mod webhook;
