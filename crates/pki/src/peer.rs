//! The verified certificate and identity of the other side of a connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::error::Error;
use crate::identity::{self, PeerIdentity};
use crate::inventory;
use crate::leaf;
use crate::role::RoleNames;
use crate::spiffe::SpiffeId;

/// A verified peer. It keeps the presented chain so that an open connection can be verified again.
#[derive(Debug, Clone)]
pub struct TlsPeer {
    /// SHA-256 of the leaf's DER.
    pub fingerprint_sha256: [u8; 32],
    /// The leaf's serial number, big-endian.
    pub serial: Vec<u8>,
    /// The leaf's first valid second since the Unix epoch.
    pub not_before_unix_s: i64,
    /// The leaf's last valid second since the Unix epoch.
    pub not_after_unix_s: i64,
    /// The DNS names in the leaf, for principals mapped from a name.
    pub dns: Vec<String>,
    /// The names of a role certificate, and the SHA-256 of its public key.
    pub role: Option<Box<(RoleNames, [u8; 32])>>,
    uris: Box<[String]>,
    issuer: Vec<u8>,
    issuers_above: Box<[Vec<u8>]>,
    chain: Arc<[CertificateDer<'static>]>,
    chain_until_unix_s: i64,
    // Shared by all clones, because a successful recheck applies to the whole connection.
    generation: Arc<AtomicU64>,
}

impl TlsPeer {
    /// The peer's SPIFFE ID.
    ///
    /// # Errors
    /// Fails with [`Error::NotOneUri`] unless the leaf has exactly one URI, or [`Error::BadSpiffe`] if that URI is not
    /// a SPIFFE ID.
    pub fn spiffe(&self) -> Result<SpiffeId, Error> {
        match &*self.uris {
            [only] => SpiffeId::parse(only),
            several => Err(Error::NotOneUri { found: several.len() }),
        }
    }

    /// Returns the peer's identity, which is mapped to a principal.
    ///
    /// # Errors
    /// Fails if the certificate has no single valid identity; see [`PeerIdentity`].
    pub fn identities(&self) -> Result<PeerIdentity, Error> {
        identity::of(&self.uris, &self.dns)
    }

    /// Returns the latest listener configuration generation that has verified this peer.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Records that this configuration generation has verified the peer.
    pub(crate) fn accepted_by(&self, generation: u64) {
        self.generation.fetch_max(generation, Ordering::Relaxed);
    }

    pub(crate) fn from_chain(chain: &[CertificateDer<'_>], generation: u64) -> Result<Self, Error> {
        let leaf = chain.first().ok_or(Error::Refused(crate::error::HandshakeRejection::NoCertificate))?;
        leaf::check_client_cert(leaf)?;
        let info = inventory::parse_der(leaf)?;
        let mut until = info.not_after_unix_s;
        let mut issuers_above = Vec::new();
        for above in &chain[1..] {
            until = until.min(inventory::parse_der(above)?.not_after_unix_s);
            // Some clients send every root that they trust. The one that signed is also named further down the chain.
            if !inventory::is_self_issued(above) {
                issuers_above.push(inventory::issuer_and_serial(above)?.0);
            }
        }
        Ok(Self {
            fingerprint_sha256: sha256(leaf)?,
            serial: info.serial,
            not_before_unix_s: info.not_before_unix_s,
            not_after_unix_s: info.not_after_unix_s,
            role: RoleNames::parse(&info.uris)
                .map(|names| key_sha256(leaf).map(|key| Box::new((names, key))))
                .transpose()?,
            dns: info.dns,
            uris: info.uris.into(),
            issuer: inventory::issuer_and_serial(leaf)?.0,
            issuers_above: issuers_above.into(),
            chain: chain.iter().map(|der| der.clone().into_owned()).collect(),
            chain_until_unix_s: until,
            generation: Arc::new(AtomicU64::new(generation)),
        })
    }

    /// Returns the leaf's DER-encoded issuer name.
    pub fn issuer(&self) -> &[u8] {
        &self.issuer
    }

    /// Returns the DER-encoded issuer names of the leaf and the intermediates. The trusted CA is among them, even if
    /// the leaf names an intermediate.
    pub fn issuers(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.issuer).chain(self.issuers_above.iter()).map(Vec::as_slice)
    }

    /// Returns the leaf's issuer, serial number and first name.
    ///
    /// # Errors
    /// Fails if the leaf cannot be parsed.
    pub fn issuance(&self) -> Result<inventory::Issuance, Error> {
        inventory::issuance_of_der(self.chain.first().ok_or(Error::Empty { what: "certificate chain" })?)
    }

    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    pub(crate) fn chain_until_unix_s(&self) -> i64 {
        self.chain_until_unix_s
    }
}

/// Computes SHA-256 through a TLS cipher suite's hash provider, which avoids a second crypto dependency.
pub(crate) fn sha256(bytes: &[u8]) -> Result<[u8; 32], Error> {
    let missing = || Error::Tls(rustls::Error::General("SHA-256 is missing".to_owned()));
    // Fail instead of using a placeholder, which would give different peers the same fingerprint.
    let suite = TLS13_AES_128_GCM_SHA256.tls13().ok_or_else(missing)?;
    suite.common.hash_provider.hash(bytes).as_ref().try_into().map_err(|_| missing())
}

fn key_sha256(certificate: &CertificateDer<'_>) -> Result<[u8; 32], Error> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| Error::BadPem { what: "certificate" })?;
    sha256(&parsed.public_key().subject_public_key.data)
}
