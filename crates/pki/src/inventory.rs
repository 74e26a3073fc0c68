//! Parses certificate details without verifying them, for expiry metrics and diagnostics.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer, GeneralName, X509Certificate, X509Name};

use crate::error::Error;
use crate::peer::sha256;
use crate::revoked::normalize_serial;

/// The unverified details of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertInfo {
    /// The subject, for display only. Do not use it as an identity.
    pub subject: String,
    /// The raw big-endian serial number.
    pub serial: Vec<u8>,
    /// First valid second since the Unix epoch.
    pub not_before_unix_s: i64,
    /// Last valid second since the Unix epoch.
    pub not_after_unix_s: i64,
    /// The DNS subject alternative names.
    pub dns: Vec<String>,
    /// The URI subject alternative names.
    pub uris: Vec<String>,
}

impl CertInfo {
    /// Checks that the certificate is valid at `now_unix_s`.
    ///
    /// # Errors
    /// Fails with [`Error::Expired`] or [`Error::NotYetValid`].
    pub fn check_valid_at(&self, now_unix_s: i64) -> Result<(), Error> {
        let subject = self.subject.clone();
        if now_unix_s > self.not_after_unix_s {
            return Err(Error::Expired { subject, not_after_unix_s: self.not_after_unix_s, now_unix_s });
        }
        if now_unix_s < self.not_before_unix_s {
            return Err(Error::NotYetValid { subject, not_before_unix_s: self.not_before_unix_s, now_unix_s });
        }
        Ok(())
    }
}

/// Parses every certificate in a PEM string, in order.
///
/// # Errors
/// Fails if a certificate cannot be parsed.
pub fn parse_pem(pem: &str) -> Result<Vec<CertInfo>, Error> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map(|item| parse_der(&item.map_err(|_| Error::BadPem { what: "certificate" })?))
        .collect()
}

/// Returns the SHA-256 fingerprint of the first certificate in a PEM string.
///
/// # Errors
/// Fails if there is no certificate.
pub fn fingerprint_sha256(pem: &str) -> Result<[u8; 32], Error> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| Error::BadPem { what: "certificate" })?;
    sha256(&der)
}

/// The unverified details of a revocation list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrlInfo {
    /// The CRL number, which increases with each list from a CA.
    pub number: u64,
    /// The expiry time, in seconds since the Unix epoch.
    pub until_unix_s: i64,
    /// The revoked serial numbers, big-endian, in list order.
    pub revoked: Vec<Vec<u8>>,
}

/// Parses the first revocation list in a PEM string.
///
/// # Errors
/// Fails if the list is missing, malformed, or lacks a CRL number or next update time.
pub fn parse_crl(pem: &str) -> Result<CrlInfo, Error> {
    let bad = || Error::BadPem { what: "revocation list" };
    let der = CertificateRevocationListDer::from_pem_slice(pem.as_bytes()).map_err(|_| bad())?;
    let (_, list) = CertificateRevocationList::from_der(der.as_ref()).map_err(|_| bad())?;
    let digits = list.crl_number().ok_or_else(bad)?.to_u64_digits();
    let number = match digits.as_slice() {
        [] => 0,
        [number] => *number,
        _ => return Err(bad()),
    };
    let revoked = list.iter_revoked_certificates().map(|revoked| revoked.raw_serial().to_vec()).collect();
    Ok(CrlInfo { number, until_unix_s: list.next_update().ok_or_else(bad)?.timestamp(), revoked })
}

/// Returns when each revocation list in a PEM string was issued and when it expires, in seconds since the Unix epoch.
///
/// # Errors
/// Fails if a list is malformed, or has no next update time.
pub fn crl_periods(pem: &str) -> Result<Vec<(i64, i64)>, Error> {
    let bad = || Error::BadPem { what: "revocation list" };
    let mut periods = Vec::new();
    for der in CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()) {
        let der = der.map_err(|_| bad())?;
        let (_, list) = CertificateRevocationList::from_der(der.as_ref()).map_err(|_| bad())?;
        periods.push((list.last_update().timestamp(), list.next_update().ok_or_else(bad)?.timestamp()));
    }
    Ok(periods)
}

/// Returns the revocation list of a CA among several in a PEM string.
#[must_use]
pub fn crl_of<'a>(lists: &'a str, authority_pem: &str) -> Option<&'a str> {
    let name = subject_der(authority_pem).ok()?;
    crate::pem::blocks(lists).into_iter().find(|block| {
        let Ok(der) = CertificateRevocationListDer::from_pem_slice(block.as_bytes()) else { return false };
        CertificateRevocationList::from_der(der.as_ref()).is_ok_and(|(_, list)| list.issuer().as_raw() == name)
    })
}

/// The issuer, serial number and identity of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuance {
    /// The issuer's name.
    pub issuer: String,
    /// The serial number without leading zeros.
    pub serial: Vec<u8>,
    /// The first URI, else the first DNS name, else an empty string.
    pub identity: String,
}

/// Returns the issuer, serial number and identity of the first certificate in a PEM string.
///
/// # Errors
/// Fails if there is no certificate.
pub fn issuance(pem: &str) -> Result<Issuance, Error> {
    let bad = || Error::BadPem { what: "certificate" };
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| bad())?;
    issuance_of_der(&der)
}

pub(crate) fn issuance_of_der(der: &CertificateDer<'_>) -> Result<Issuance, Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| Error::BadPem { what: "certificate" })?;
    let CertInfo { serial, uris, dns, .. } = parse_der(der)?;
    let identity = uris.into_iter().chain(dns).next().unwrap_or_default();
    Ok(Issuance { issuer: certificate.issuer().to_string(), serial: normalize_serial(&serial).to_vec(), identity })
}

/// Returns the DER-encoded subject of the first certificate, which is the issuer name in certificates that it signs.
///
/// # Errors
/// Fails if there is no certificate.
pub fn subject_der(pem: &str) -> Result<Vec<u8>, Error> {
    let bad = || Error::BadPem { what: "certificate" };
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| bad())?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| bad())?;
    Ok(certificate.subject().as_raw().to_vec())
}

/// Returns a DER-encoded name in the format of [`Issuance::issuer`].
#[must_use]
pub fn name_text(der: &[u8]) -> Option<String> {
    X509Name::from_der(der).ok().map(|(_, name)| name.to_string())
}

/// Whether a certificate names itself as its issuer, as a root CA's does.
pub(crate) fn is_self_issued(der: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, it)| it.issuer().as_raw() == it.subject().as_raw())
}

/// Returns the first certificate's raw public key, without the algorithm identifier.
pub(crate) fn public_key(pem: &str) -> Result<Vec<u8>, Error> {
    let bad = || Error::BadPem { what: "certificate" };
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| bad())?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| bad())?;
    Ok(certificate.public_key().subject_public_key.data.to_vec())
}

/// Returns a certificate's DER-encoded issuer and raw serial number.
pub(crate) fn issuer_and_serial(der: &CertificateDer<'_>) -> Result<(Vec<u8>, Vec<u8>), Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| Error::BadPem { what: "certificate" })?;
    Ok((certificate.issuer().as_raw().to_vec(), certificate.raw_serial().to_vec()))
}

pub(crate) fn parse_der(der: &CertificateDer<'_>) -> Result<CertInfo, Error> {
    let bad = || Error::BadPem { what: "certificate" };
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| bad())?;
    let mut info = CertInfo {
        subject: certificate.subject().to_string(),
        serial: certificate.raw_serial().to_vec(),
        not_before_unix_s: certificate.validity().not_before.timestamp(),
        not_after_unix_s: certificate.validity().not_after.timestamp(),
        dns: Vec::new(),
        uris: Vec::new(),
    };
    if let Some(names) = certificate.subject_alternative_name().map_err(|_| bad())? {
        for name in &names.value.general_names {
            match name {
                GeneralName::DNSName(dns) => info.dns.push((*dns).to_owned()),
                GeneralName::URI(uri) => info.uris.push((*uri).to_owned()),
                _ => {}
            }
        }
    }
    Ok(info)
}
