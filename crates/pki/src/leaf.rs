//! Checks client certificates against the X.509 and SPIFFE rules that the TLS library does not enforce.
//!
//! Sources: X.509-SVID, sections 4.1 to 4.4 and 5.2; RFC 5280, sections 4.2.1.3 and 4.2.1.12.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, OtherError};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::delegation::delegate_signature_checks;
use crate::error::{Error, HandshakeRejection};
use crate::identity::{self, PeerIdentity};
use crate::inventory;

/// Rejects a client certificate in any of these cases:
///
/// - It may sign certificates or revocation lists, so its holder could create any identity.
/// - It has a key usage extension without `digitalSignature`.
/// - Its extended key usage lacks client authentication. Only SPIFFE certificates may omit the extension, as their
///   standard allows; a DNS certificate without it is probably a server's.
/// - It has a malformed alternative name, which could hide a second identity.
///
/// # Errors
/// Fails with [`HandshakeRejection::SigningCertificate`] or [`HandshakeRejection::WrongUse`], or with [`Error::BadPem`] if the certificate is
/// malformed.
pub(crate) fn check_client_cert(der: &CertificateDer<'_>) -> Result<(), Error> {
    let bad = || Error::BadPem { what: "certificate" };
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| bad())?;
    let key = certificate.key_usage().map_err(|_| bad())?.map(|usage| usage.value);
    if certificate.is_ca() || key.is_some_and(|key| key.key_cert_sign() || key.crl_sign()) {
        return Err(Error::Refused(HandshakeRejection::SigningCertificate));
    }
    let names = certificate.subject_alternative_name().map_err(|_| bad())?;
    let mut names = names.iter().flat_map(|names| &names.value.general_names);
    if names.any(|name| matches!(name, GeneralName::Invalid(..))) {
        return Err(bad());
    }
    let is_for_clients = match certificate.extended_key_usage().map_err(|_| bad())? {
        Some(usage) => usage.value.client_auth,
        None => is_workload(der)?,
    };
    let signs_handshakes = key.is_none_or(|key| key.digital_signature());
    if is_for_clients && signs_handshakes { Ok(()) } else { Err(Error::Refused(HandshakeRejection::WrongUse)) }
}

fn is_workload(der: &CertificateDer<'_>) -> Result<bool, Error> {
    let info = inventory::parse_der(der)?;
    Ok(matches!(identity::of(&info.uris, &info.dns), Ok(PeerIdentity::Spiffe(_))))
}

/// Adds [`check_client_cert`] to the TLS library's verification, so that a rejected client receives a TLS alert.
#[derive(Debug)]
pub(crate) struct CallerVerifier(pub(crate) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for CallerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let refused = || match check_client_cert(end_entity) {
            Ok(()) => None,
            Err(Error::Refused(why)) => Some(CertificateError::Other(OtherError(Arc::new(why)))),
            Err(_) => Some(CertificateError::BadEncoding),
        };
        match self.0.verify_client_cert(end_entity, intermediates, now) {
            Ok(verified) => refused().map_or(Ok(verified), |why| Err(why.into())),
            // The library has no specific error for a CA certificate used as a leaf.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(other))) => {
                Err(refused().unwrap_or(CertificateError::Other(other)).into())
            }
            Err(other) => Err(other),
        }
    }

    delegate_signature_checks!(0);
}

#[cfg(test)]
mod tests;
