//! Serves the API: listeners, the middleware stack, the routes to the features' handlers, and error mapping.
//!
//! In: untrusted bytes over mTLS.
//! Out: responses, or errors with a reason. The type system ensures that each request is authenticated, authorized and
//! validated, in that order.
//! Never: invoking a target, accessing storage directly, proposing for an unauthorized caller, or serving a unary call
//! without a deadline.

pub mod analysis_threads;
pub mod audit;
pub mod audit_logs;
pub mod cert_expiry;
pub mod errors;
pub mod key_status;
pub mod limits;
pub mod listener;
pub mod logins;
pub mod partner_keys;
mod policy_review;
pub mod ports;
pub mod routes;
pub mod services;
mod session_record;
pub mod sessions;
pub mod signed;
pub mod stack;
pub mod suspension;
mod warnings;
