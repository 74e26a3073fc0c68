//! Publishes events: envelope → validate → match → encrypt → select a group → propose. Also holds the data keys.
//!
//! In: entries with their permits, and frames to decrypt.
//! Out: acknowledged events and decrypted payloads.
//! Never: listening, invoking targets, accessing storage, or acknowledging a write before it is durable.

pub mod access_keys;
pub mod archiving;
pub mod credentials;
pub mod customer_keys;
pub mod detail;
pub mod envelope;
pub mod error;
pub mod event_tail;
pub mod event_text;
mod key_cache;
pub mod keys;
pub mod limits;
pub mod move_tasks;
pub mod payload_crypto;
pub mod put;
pub mod queue_space;
pub mod quotas;
pub mod rate_limits;
pub mod replay_envelope;
pub mod stamp;
pub mod steps;
pub mod validation;
pub mod view_watch;
