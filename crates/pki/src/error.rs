//! Errors for certificates, keys and handshakes.

use std::io;
use std::path::PathBuf;

/// A certificate, key or handshake error. No variant contains key material.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file could not be read, created or synced.
    #[error("cannot access the file `{}`", path.display())]
    File {
        /// The file, or the folder that had to be synced.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A private key file is accessible to all users.
    #[error("the key file `{}` is open to all users: it has mode `{mode:04o}`; {}", path.display(), bascule_model::file_mode::CLOSE_ADVICE)]
    KeyTooOpen {
        /// The key's file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A PEM file is larger than [`crate::limits::PEM_FILE_MAX_BYTES`].
    #[error("the file `{}` is larger than `{limit_bytes}` bytes", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The size limit.
        limit_bytes: u64,
    },
    /// The input is not valid PEM of the expected type.
    #[error("the {what} cannot be read as PEM")]
    BadPem {
        /// The kind of input, such as "private key".
        what: &'static str,
    },
    /// The PEM input has no usable item of the expected type.
    #[error("the {what} is empty or has no currently valid entry")]
    Empty {
        /// The kind of input, such as "certificate chain".
        what: &'static str,
    },
    /// The machine has no CA certificates for outbound HTTPS, and no others were given.
    #[error("the system's trust store has no usable CA certificate, so no HTTPS server can be verified")]
    NoSystemRoots,
    /// The private key belongs to another certificate.
    #[error("the private key does not belong to the certificate")]
    KeyMismatch,
    /// A certificate has expired.
    #[error("the certificate of `{subject}` expired at Unix time {not_after_unix_s}; the current time is {now_unix_s}")]
    Expired {
        /// The certificate's subject.
        subject: String,
        /// Its last valid second since the Unix epoch.
        not_after_unix_s: i64,
        /// The time of the check.
        now_unix_s: i64,
    },
    /// A certificate is not valid yet.
    #[error(
        "the certificate of `{subject}` is not valid before Unix time {not_before_unix_s}; the current time is \
         {now_unix_s}"
    )]
    NotYetValid {
        /// The certificate's subject.
        subject: String,
        /// Its first valid second since the Unix epoch.
        not_before_unix_s: i64,
        /// The time of the check.
        now_unix_s: i64,
    },
    /// A validity period is out of range or ends before it starts.
    #[error("invalid certificate validity period: Unix time {not_before_unix_s} to {not_after_unix_s}")]
    BadValidity {
        /// The start, in seconds since the Unix epoch.
        not_before_unix_s: i64,
        /// The end, in seconds since the Unix epoch.
        not_after_unix_s: i64,
    },
    /// A certificate was used as a CA but is not one.
    #[error("the certificate of `{subject}` is not a certificate authority")]
    NotAuthority {
        /// The certificate's subject.
        subject: String,
    },
    /// A name is neither a DNS name nor an IP address.
    #[error("`{name}` is neither a DNS name nor an address")]
    BadName {
        /// The invalid name.
        name: String,
    },
    /// A string is not a valid workload SPIFFE ID.
    #[error("`{id}` is not a workload's SPIFFE ID: {reason}")]
    BadSpiffe {
        /// The invalid ID, truncated to 256 characters.
        id: String,
        /// The violated rule.
        reason: &'static str,
    },
    /// A certificate does not contain exactly one URI, so its identity is ambiguous.
    #[error("the certificate contains `{found}` URIs; exactly one is required")]
    NotOneUri {
        /// The number of URIs.
        found: usize,
    },
    /// A certificate has neither a URI nor exactly one DNS name.
    #[error("the certificate contains no URI and `{found}` DNS names; exactly one name is required")]
    NotOneName {
        /// The number of DNS names.
        found: usize,
    },
    /// The name in a certificate is not a valid identity.
    #[error("`{name}` is not a valid identity: {reason}")]
    BadIdentity {
        /// The name, truncated to 256 characters and escaped.
        name: String,
        /// The violated rule.
        reason: &'static str,
    },
    /// An identity does not belong to a node of this cluster.
    #[error("`{id}` is not a node of this cluster: {reason}")]
    NotNode {
        /// The identity, truncated to 256 characters.
        id: String,
        /// The reason.
        reason: &'static str,
    },
    /// A certificate signing request is invalid.
    #[error("invalid certificate request: {reason}")]
    BadRequest {
        /// The reason.
        reason: &'static str,
    },
    /// A join token is malformed. The error never includes the token's text.
    #[error("invalid join token: {reason}")]
    BadToken {
        /// The reason.
        reason: &'static str,
    },
    /// A link token is malformed. The error never includes the token's text.
    #[error("invalid link token: {reason}")]
    BadLinkToken {
        /// The reason.
        reason: &'static str,
    },
    /// A certificate or revocation list could not be generated.
    #[error("cannot issue the certificate or revocation list")]
    Issue(#[source] rcgen::Error),
    /// The provider that holds the CA's key did not sign.
    #[error("{0}")]
    Signer(String),
    /// The TLS library rejected the certificates or key.
    #[error("invalid TLS configuration")]
    Tls(#[source] rustls::Error),
    /// One side rejected the handshake.
    #[error("the handshake was refused: {0}")]
    Refused(HandshakeRejection),
    /// The connection broke during the handshake.
    #[error("the connection broke during the handshake")]
    Handshake(#[source] io::Error),
    /// The handshake timed out.
    #[error("the TLS handshake timed out after {limit_ms} ms")]
    HandshakeTimeout {
        /// The timeout.
        limit_ms: u128,
    },
}

/// The reason why a handshake was rejected. The set is fixed so that it can be a metric label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum HandshakeRejection {
    /// The peer presented no certificate.
    #[error("no certificate was presented")]
    NoCertificate,
    /// The peer's certificate does not chain to a trusted CA.
    #[error("the certificate comes from an unknown authority")]
    UnknownAuthority,
    /// The peer's certificate has expired or is not valid yet.
    #[error("the certificate has expired or is not valid yet")]
    NotValidNow,
    /// The peer's certificate is on a revocation list.
    #[error("the certificate is revoked")]
    Revoked,
    /// The revocation status is unknown, because a list has expired or none covers the certificate.
    #[error("the revocation status is unknown: a revocation list is missing or has expired")]
    UnknownStatus,
    /// The certificate is for another name or another use.
    #[error("the certificate is not valid for this name or purpose")]
    WrongUse,
    /// The certificate is a CA certificate, or may sign certificates or revocation lists.
    #[error("a CA or signing certificate cannot be used as a client certificate: issue a leaf certificate with it")]
    SigningCertificate,
    /// The CA is retired, or its key is exposed and the cluster does not vouch for the certificate.
    #[error(
        "the certificate's CA is retired, or a removed node has that CA's key and the certificate is not on record or \
         was in that node's files: issue a new one (docs/operate/rotation.md#after-a-removal)"
    )]
    NotOnRecord,
    /// The peer rejected the handshake with a TLS alert.
    #[error("the other side sent a TLS alert")]
    ByPeer,
    /// Any other failure, such as no common version or cipher suite, or malformed data.
    #[error("TLS protocol error, such as an unsupported version or non-TLS data")]
    Protocol,
}

impl HandshakeRejection {
    /// Classifies an error from the TLS library.
    pub(crate) fn of(error: &rustls::Error) -> Self {
        use rustls::CertificateError as C;
        match error {
            rustls::Error::NoCertificatesPresented => Self::NoCertificate,
            rustls::Error::AlertReceived(_) => Self::ByPeer,
            rustls::Error::InvalidCertificate(reason) => match reason {
                C::UnknownIssuer | C::BadSignature => Self::UnknownAuthority,
                C::Expired | C::ExpiredContext { .. } | C::NotValidYet | C::NotValidYetContext { .. } => {
                    Self::NotValidNow
                }
                C::Revoked => Self::Revoked,
                C::UnknownRevocationStatus | C::ExpiredRevocationList | C::ExpiredRevocationListContext { .. } => {
                    Self::UnknownStatus
                }
                C::NotValidForName
                | C::NotValidForNameContext { .. }
                | C::InvalidPurpose
                | C::InvalidPurposeContext { .. } => Self::WrongUse,
                // Rejections from this crate's own verifiers are passed through unchanged.
                C::Other(other) => other.0.downcast_ref().copied().unwrap_or(Self::Protocol),
                _ => Self::Protocol,
            },
            _ => Self::Protocol,
        }
    }
}

/// Classifies a handshake I/O error as a TLS rejection or a broken connection.
pub(crate) fn handshake(error: io::Error) -> Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => Error::Refused(HandshakeRejection::of(inner)),
        None => Error::Handshake(error),
    }
}
