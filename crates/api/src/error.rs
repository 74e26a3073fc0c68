//! The errors of API calls.

use bascule_model::ambient::NoEntropy;
use tonic::Code;

use crate::status::Refusal;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster refused the call with a known reason.
    #[error("{0}")]
    Refused(Box<Refusal>),
    /// A status without a known reason, from a proxy, the transport or a newer server.
    #[error("the call failed with gRPC code `{code:?}`: {message}")]
    Foreign {
        /// The gRPC code.
        code: Code,
        /// The status message.
        message: String,
    },
    /// The endpoint does not have the form `https://host:port`.
    #[error("invalid endpoint `{endpoint}`: expected `https://host:port`")]
    Endpoint {
        /// The endpoint.
        endpoint: String,
    },
    /// The certificate, key or CA is invalid, or they do not match.
    #[error("cannot use the certificate, key or CA configured for `{endpoint}`")]
    Credentials {
        /// The endpoint.
        endpoint: String,
        /// The transport error.
        source: tonic::transport::Error,
    },
    /// Connecting failed.
    #[error("cannot connect to `{endpoint}`")]
    Unreachable {
        /// The endpoint.
        endpoint: String,
        /// The transport error.
        source: tonic::transport::Error,
    },
    /// Connecting timed out; nothing was sent.
    #[error("connecting to `{endpoint}` timed out after {deadline_ms} ms")]
    Silent {
        /// The endpoint.
        endpoint: String,
        /// The timeout, in milliseconds.
        deadline_ms: u64,
    },
    /// The session token is not a valid header value. The error omits the token.
    #[error("the session token contains invalid characters")]
    Token,
    /// The deadline passed; a write may have happened.
    #[error("no response within {deadline_ms} ms")]
    Deadline {
        /// The deadline that passed, in milliseconds.
        deadline_ms: u64,
    },
    /// No randomness is available for retry jitter.
    #[error("cannot retry: no randomness is available for the backoff")]
    Entropy(#[from] NoEntropy),
}
