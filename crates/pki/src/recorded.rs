//! Lets a listener refuse a certificate that verifies, but that the cluster has no record of.

use std::fmt;
use std::sync::{Arc, OnceLock};

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, OtherError};

use crate::error::HandshakeRejection;
use crate::peer::TlsPeer;

/// Says whether a verified certificate is accepted. It runs for every call, so it must be cheap.
pub type RecordCheck = Box<dyn Fn(&TlsPeer) -> bool + Send + Sync>;

/// The check of a listener, which all its configurations share. Until one is set, it accepts every certificate.
#[derive(Default)]
pub(crate) struct RecordGate(OnceLock<RecordCheck>);

impl RecordGate {
    pub(crate) fn set(&self, check: RecordCheck) {
        self.0.get_or_init(|| check);
    }

    pub(crate) fn accepts(&self, peer: &TlsPeer) -> bool {
        self.0.get().is_none_or(|check| check(peer))
    }

    /// Checks during the handshake, so that the client gets an alert instead of a closed connection.
    pub(crate) fn verify(&self, leaf: &CertificateDer<'_>, above: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let Some(check) = self.0.get() else { return Ok(()) };
        let chain: Vec<_> = std::iter::once(leaf).chain(above).cloned().collect();
        match check(&TlsPeer::from_chain(&chain, 0).map_err(|_| CertificateError::BadEncoding)?) {
            true => Ok(()),
            false => Err(CertificateError::Other(OtherError(Arc::new(HandshakeRejection::NotOnRecord))).into()),
        }
    }
}

impl fmt::Debug for RecordGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordGate").finish_non_exhaustive()
    }
}
