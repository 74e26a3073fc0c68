//! Serves the API: listeners, the middleware stack, request handlers and error mapping.
//!
//! In: untrusted bytes over mTLS.
//! Out: requests that were authenticated, authorized and validated, in an order that types enforce; responses, or
//! errors with a reason.
//! Never: invoking a target, accessing storage directly, proposing for an unauthorized caller, or serving a unary call
//! without a deadline.

pub mod cert_expiry;
mod errors;
mod handlers;
pub mod limits;
pub mod listener;
pub mod operation;
mod page;
pub mod services;
pub mod signed;
pub mod stack;
mod stored_reasons;
mod warnings;
