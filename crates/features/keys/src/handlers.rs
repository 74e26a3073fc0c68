//! Handlers for customer-managed keys and data keys.
//!
//! In: requests for keys, and changes to resources that name a key.
//! Out: calls to key providers, and control commands.
//! Never: key material in a response, or a resource that exists without the key that its request named.

mod aliases;
mod changes;
mod reads;
mod rewrap;
mod root_keys;
mod rotate_data_keys;
mod to_api;
