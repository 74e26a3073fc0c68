//! Providers of customer-managed keys: local files, AWS KMS, Vault Transit and PKCS#11.
//!
//! In: the operator's provider file; data keys to wrap or unwrap; key files from other members.
//! Out: the `KeyStores` and `KeyFiles` ports of `bascule_keyring::key_store`; the keys of a node's seal; signatures.
//! Never: uses a key of another account, sends credentials to a server that the operator has not named, caches a key, or
//! accepts a key file again after it was destroyed.
//!
//! Bascule creates every key at a provider itself. If users could name existing keys, the node's credentials would let
//! one account use or destroy another account's key.

mod aws_identity;
mod aws_kms;
mod backend;
pub mod config;
pub mod credentials;
pub mod env;
pub mod folder;
mod https;
mod limits;
mod local;
mod marker;
mod pkcs11;
mod pkcs11_module;
pub mod registry;
mod retry;
pub mod sealing;
pub mod signing;
pub mod transfer;
mod vault;
