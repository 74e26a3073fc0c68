//! Verifies the certificate of an outside service: by its chain, or because it is itself in the bundle of trusted ones.
//!
//! The TLS library refuses a CA's certificate as that of a server, and `openssl req -x509` marks every certificate as one.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::error::Error;
use crate::material::provider;

/// The server's certificate is its own issuer, and is not trusted.
#[derive(Debug, thiserror::Error)]
#[error("the certificate is self-signed")]
pub(super) struct SelfSigned;

#[derive(Debug)]
pub(crate) struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
}

impl Verifier {
    /// `given` are the certificates of `roots` that a user or an operator has supplied.
    pub(crate) fn new(roots: RootCertStore, given: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        Ok(Self { chains: chains.map_err(|_| Error::NoSystemRoots)?, given })
    }
}

/// Checks the dates and the name of a certificate that is trusted as it is.
fn check_given(der: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), rustls::Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (certificate.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    // Without further options, openssl writes only a common name.
    let has_names = !matches!(certificate.subject_alternative_name(), Ok(None));
    let mut common = certificate.subject().iter_common_name().filter_map(|it| it.as_str().ok());
    if !has_names && common.any(|it| it.eq_ignore_ascii_case(&name.to_str())) {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

fn is_own_issuer(der: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, it)| it.subject().as_raw() == it.issuer().as_raw())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.given.iter().any(|given| given[..] == end_entity[..]) {
            return check_given(end_entity, server_name, now).map(|()| ServerCertVerified::assertion());
        }
        self.chains.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now).map_err(|error| {
            match is_own_issuer(end_entity) {
                true => CertificateError::Other(OtherError(Arc::new(SelfSigned))).into(),
                false => error,
            }
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

    use super::*;
    use crate::external::cause_of;

    fn self_signed(common_name: &str, names: &[&str], is_ca: bool) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>()).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(2030, 1, 1));
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn a_self_signed_certificate_is_trusted_only_if_it_was_given_and_fits() {
        let other = self_signed("localhost", &["localhost"], true);
        for (common_name, names, is_given, host, year, expected) in [
            ("x", &["localhost"][..], true, "localhost", 2025, "trusted"),
            ("x", &["127.0.0.1"], true, "127.0.0.1", 2025, "trusted"),
            ("LocalHost", &[], true, "localhost", 2025, "trusted"),
            ("localhost", &["a.test"], true, "localhost", 2025, "not for `localhost`, but for `a.test`"),
            ("other", &[], true, "localhost", 2025, "not for `localhost`"),
            ("x", &["localhost"], true, "localhost", 2031, "has expired"),
            ("x", &["localhost"], true, "localhost", 2019, "is not valid yet"),
            ("localhost", &["localhost"], false, "localhost", 2025, "is self-signed"),
        ] {
            for is_ca in [true, false] {
                let shown = self_signed(common_name, names, is_ca);
                let (given, mut roots) = (if is_given { shown.clone() } else { other.clone() }, RootCertStore::empty());
                roots.add(given.clone()).unwrap();
                let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 366 * 86_400));
                let verifier = Verifier::new(roots, vec![given]).unwrap();
                let result = verifier.verify_server_cert(&shown, &[], &ServerName::try_from(host).unwrap(), &[], now);
                let found = result.map_or_else(|error| cause_of(&error).unwrap(), |_| "trusted".to_owned());
                assert!(found.contains(expected), "{names:?} {host} {year} {is_ca}: {found}");
            }
        }
    }
}
