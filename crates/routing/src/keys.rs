//! Rotates and rewraps data keys, and destroys customer-managed keys.
//!
//! In: the view, and the key providers.
//! Out: control commands. The remaining work is derived from the view, so a new leader continues it.
//! Never: deleting a data key, or moving an owner to another key than the one that its user chose.

mod destruction;
pub mod maintenance;
pub mod owners;
pub mod rewrap;
pub mod root_rewrap;
pub mod rotation;
pub mod usage;
