//! Checks revoked serial numbers in addition to the TLS library's verification.
//!
//! The library needs a signed list for every CA and rejects all clients once a list expires. The cluster knows its own
//! revocations without a signature, so an expired list must not lock clients out.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use crate::delegation::delegate_signature_checks;
use crate::error::Error;
use crate::inventory;
use crate::limits::{PARSED_SERIAL_MAX_CHARS, SERIAL_MAX_BYTES};
use crate::recorded::RecordGate;

/// The serial numbers that a CA, or a CA and its successors, have revoked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevokedSerials {
    /// The CAs' DER-encoded names, as they appear in the issuer field.
    issuers: Vec<Vec<u8>>,
    /// Serial numbers without leading zeros.
    serials: BTreeSet<Vec<u8>>,
}

impl RevokedSerials {
    /// Creates the set for the CAs in a PEM bundle.
    ///
    /// # Errors
    /// Fails if the CA certificate cannot be parsed.
    pub fn by(authority_pem: &str, serials: impl IntoIterator<Item = Vec<u8>>) -> Result<Self, Error> {
        let mut issuers = vec![inventory::subject_der(authority_pem)?];
        let later = crate::pem::blocks(authority_pem).into_iter().skip(1);
        issuers.extend(later.filter_map(|block| inventory::subject_der(block).ok()));
        Ok(Self { issuers, serials: serials.into_iter().map(|serial| normalize_serial(&serial).to_vec()).collect() })
    }

    /// Returns whether the set belongs to the CA with this DER-encoded name.
    pub(crate) fn is_by(&self, issuer: &[u8]) -> bool {
        self.issuers.iter().any(|own| own == issuer)
    }

    /// Returns whether the set contains the certificate with this issuer and serial number.
    pub(crate) fn contains(&self, issuer: &[u8], serial: &[u8]) -> bool {
        self.is_by(issuer) && self.serials.contains(normalize_serial(serial))
    }
}

/// Parses revocation lists without checking their expiry or signature. Use only for trusted files.
///
/// # Errors
/// Fails if a list is malformed or the input contains no list.
pub(crate) fn parse_crls(pem: &str) -> Result<Vec<RevokedSerials>, Error> {
    const WHAT: &str = "revocation list";
    let mut all = Vec::new();
    for item in CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()) {
        let list = item.map_err(|_| Error::BadPem { what: WHAT })?;
        let (_, list) = CertificateRevocationList::from_der(list.as_ref()).map_err(|_| Error::BadPem { what: WHAT })?;
        let serials =
            list.iter_revoked_certificates().map(|revoked| normalize_serial(revoked.raw_serial()).to_vec()).collect();
        all.push(RevokedSerials { issuers: vec![list.issuer().as_raw().to_vec()], serials });
    }
    if all.is_empty() { Err(Error::Empty { what: WHAT }) } else { Ok(all) }
}

/// Parses a hexadecimal serial number, in either case and with optional colons.
#[must_use]
pub fn parse_serial(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.trim().chars().filter(|digit| *digit != ':').collect();
    if digits.is_empty() || digits.len() > PARSED_SERIAL_MAX_CHARS || !digits.bytes().all(|it| it.is_ascii_hexdigit()) {
        return None;
    }
    let even = if digits.len() % 2 == 1 { format!("0{digits}") } else { digits };
    let pairs = even.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).unwrap_or_default());
    let bytes = pairs.map(|pair| u8::from_str_radix(pair, 16)).collect::<Result<Vec<_>, _>>().ok()?;
    let serial = normalize_serial(&bytes).to_vec();
    (1..=SERIAL_MAX_BYTES).contains(&serial.len()).then_some(serial)
}

/// Formats a serial number with two hexadecimal digits per byte.
#[must_use]
pub fn hex(serial: &[u8]) -> String {
    serial.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Strips leading zeros, which depend on the encoding, from a serial number.
#[must_use]
pub fn normalize_serial(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    serial.get(zeros..).unwrap_or_default()
}

/// The revocations that a listener enforces outside the TLS library.
#[derive(Debug, Clone, Default)]
pub(crate) struct DenyList {
    /// Revocations from the source's files.
    pub(crate) listed: Arc<[RevokedSerials]>,
    /// Revocations from the cluster, shared by all configuration generations.
    pub(crate) replicated: Arc<ArcSwap<RevokedSerials>>,
    /// Refuses what is not on record. Shared like `replicated`.
    pub(crate) record: Arc<RecordGate>,
}

impl DenyList {
    pub(crate) fn contains(&self, issuer: &[u8], serial: &[u8]) -> bool {
        self.listed.iter().any(|revoked| revoked.contains(issuer, serial))
            || self.replicated.load().contains(issuer, serial)
    }
}

/// Wraps a verifier and rejects revoked certificates during the handshake, so that the client gets the reason.
pub(crate) struct RevocationVerifier {
    pub(crate) chain: Arc<dyn ClientCertVerifier>,
    pub(crate) denied: DenyList,
}

impl fmt::Debug for RevocationVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for RevocationVerifier {
    fn offer_client_auth(&self) -> bool {
        self.chain.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.chain.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.chain.verify_client_cert(leaf, above, now)?;
        let unreadable = |_| rustls::Error::InvalidCertificate(CertificateError::BadEncoding);
        let (issuer, serial) = inventory::issuer_and_serial(leaf).map_err(unreadable)?;
        if self.denied.contains(&issuer, &serial) {
            return Err(rustls::Error::InvalidCertificate(CertificateError::Revoked));
        }
        self.denied.record.verify(leaf, above)?;
        Ok(verified)
    }

    delegate_signature_checks!(chain);

    fn requires_raw_public_keys(&self) -> bool {
        self.chain.requires_raw_public_keys()
    }
}

#[cfg(test)]
mod tests;
