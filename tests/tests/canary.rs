//! Tests that no user data is stored in plain text, by sending canary values and searching data folders, backups
//! and core dumps for them.
//!
//! In: a daemon without table compression, and a random canary in every field that users control.
//! Out: the fields whose canaries are in the data folder while running, after a graceful stop, and after a kill.
//! Never: trusts an empty search result by itself. As a control, the search must find every stored canary when
//! encryption is disabled.

mod canaries;
mod crash_dumps;
mod plaintext;
mod search;
