//! Tests that no user data is stored in plain text, by sending canary values and searching the data folder for them.
//!
//! In: a daemon without table compression, and a random canary in every field that users control.
//! Out: the fields whose canaries are in the data folder while running, after a graceful stop, and after a kill.
//! Never: trusting an empty result without a control: with encryption disabled by fault injection, the search must find
//! every stored canary.

mod canary {
    mod canaries;
    mod plaintext;
    mod search;
}
