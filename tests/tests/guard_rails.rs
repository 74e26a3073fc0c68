//! Tests the secret detector, loop warnings, the log's limit and the sandbox with whole daemons.
//!
//! In: API calls, command lines and settings.
//! Out: a failure if a secret is stored or repeated, a loop is missed, or the sandbox is absent or in the way.
//! Never: a file or process that the test did not create.

mod log_flood;
mod loops;
mod sandbox;
mod secrets;
