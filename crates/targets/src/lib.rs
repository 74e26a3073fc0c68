//! Defines the target kinds: their validation, required permissions and delivery.
//!
//! In: a rule's target; for a delivery, the decrypted event and the view.
//! Out: the target's required action, validation errors and attempt outcomes.
//! Never: retrying, putting a secret in a message, connecting to a forbidden address, or kind-specific logic outside
//! that kind's module.

pub mod adapter;
pub mod authorization;
pub mod batcher;
pub mod code;
pub mod forwarders;
pub mod http;
pub mod invokers;
pub mod key_template;
pub mod kind;
pub mod kinds;
pub mod limits;
pub mod log;
pub mod message_key;
pub mod outcome;
pub mod plain_http;
pub mod probe;
pub mod recorder;
pub mod region_only;
pub mod role_tokens;
pub mod route;
pub mod service;
mod sinks;
pub mod tokens;
