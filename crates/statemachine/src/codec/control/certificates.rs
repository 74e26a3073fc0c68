//! Wire format of the command that revokes certificates.

use bytes::Bytes;
use prost::Message;

/// A certificate from the cluster's CA that is being revoked.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RevokedCertificate {
    /// The serial number, big-endian, without leading zeros.
    #[prost(bytes = "bytes", tag = "1")]
    pub serial: Bytes,
    /// The certificate's identity, for display. Empty if only the serial number was known.
    #[prost(string, tag = "2")]
    pub identity: String,
    /// The reason, for display. May be empty.
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// Revokes certificates on all nodes. Existing revocations are left unchanged.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RevokeCertificates {
    /// The certificates.
    #[prost(message, repeated, tag = "1")]
    pub certificates: Vec<RevokedCertificate>,
}
