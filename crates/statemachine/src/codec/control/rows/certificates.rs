//! Row of a revoked certificate.

use prost::Message;

use crate::codec::control::RevokedCertificate;

/// Row of `RevokedCertificates`. Never deleted, because the certificate could be presented again at any time.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RevokedCertificateRow {
    /// The certificate.
    #[prost(message, optional, tag = "1")]
    pub certificate: Option<RevokedCertificate>,
    /// When the certificate was revoked, in group time.
    #[prost(uint64, tag = "2")]
    pub revoked_ms: u64,
}
