//! Makes a TLS client name the CAs that it trusts (RFC 8446, section 4.2.4), so that the server can choose a certificate.

use std::sync::Arc;

use rustls::DistinguishedName;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::delegation::delegate_signature_checks;

/// Verifies exactly like `verifier`.
#[derive(Debug)]
pub(crate) struct HintingVerifier {
    pub(crate) verifier: Arc<WebPkiServerVerifier>,
    pub(crate) authorities: Vec<DistinguishedName>,
}

impl ServerCertVerifier for HintingVerifier {
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        Some(&self.authorities)
    }

    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verifier.verify_server_cert(leaf, above, name, ocsp_response, now)
    }

    delegate_signature_checks!(verifier);
}
