//! Holds a node's view, authorizes against it, and publishes events: envelope → match → encrypt → select a group →
//! propose.
//!
//! In: control group effects, entries authorized by ingress, and frames to decrypt.
//! Out: atomically swapped views, acknowledged events and decrypted payloads.
//! Never: listening, invoking targets, accessing storage, granting a permission that is not in the view, or
//! acknowledging a write before it is durable.

pub mod access_keys;
pub mod credentials;
mod detail;
pub mod envelope;
pub mod error;
pub mod freshness;
pub mod limits;
pub mod membership;
pub mod persistent;
mod pick;
pub mod put;
pub mod realm;
pub mod revocations;
pub mod rights;
pub mod shipped;
pub mod stamp;
mod stored_fields;
pub mod tap;
pub mod transform;
pub mod vault;
mod verdicts;
pub mod view;
pub mod viewer;
pub mod wanted;
